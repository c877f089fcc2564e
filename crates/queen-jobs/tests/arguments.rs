//! A handler gets all the arguments that were enqueued, as they were.

#![allow(clippy::unwrap_used)]

mod random_jobs;

use queen_jobs::{
    Error, Job, JobError, KeepResult, MemoryBackend, Options, PublishOptions, PushStatement, Subscriber, Worker,
    enqueue, enqueue_many, open_flow, publish,
};
use random_jobs::Way;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::future::pending;
use std::time::Duration;

const QUEUE: &str = "shop";

/// A job whose payload is that of `T`.
#[derive(Serialize, Deserialize)]
struct As<T>(T);

impl<T: Serialize + DeserializeOwned + Send + 'static> Job for As<T> {
    const NAME: &'static str = "refund";
    const QUEUE: &'static str = QUEUE;
}

#[derive(Serialize, Deserialize)]
struct Field<T> {
    amount: T,
}

#[derive(Serialize, Deserialize)]
struct Refund {
    order: u32,
    #[serde(alias = "remark", skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    address: Option<Address>,
}

#[derive(Serialize, Deserialize)]
struct Address {
    city: String,
}

#[derive(Serialize, Deserialize)]
struct Flat<T, U = Nothing> {
    #[serde(flatten)]
    first: T,
    #[serde(flatten)]
    second: U,
}

#[derive(Serialize, Deserialize)]
struct Nothing {}

async fn drain(worker: Worker, backend: &MemoryBackend) {
    worker.unknown_jobs_wait(Duration::ZERO).until_empty().run_until(backend.clone(), pending::<()>()).await.unwrap();
}

/// Returns why a worker for `T` does not run the payload.
async fn unfit<T: Serialize + DeserializeOwned + Send + 'static>(payload: &Value) -> Option<String> {
    let backend = MemoryBackend::new();
    backend.publish_raw(QUEUE, &json!({"job_type": "refund", "payload": payload}).to_string()).unwrap();
    drain(Worker::new().handle(async |_: As<T>| Ok(())), &backend).await;
    backend.dead_letters(QUEUE).pop().map(|(_, reason)| reason.replace("decode error: ", ""))
}

fn vectors() -> Vec<Value> {
    serde_json::from_str(include_str!("../vectors/arguments.json")).unwrap()
}

fn with(mut object: Value, name: &str, value: &str) -> Value {
    object[name] = value.into();
    object
}

#[tokio::test(start_paused = true)]
async fn a_job_of_any_form_does_not_run_without_one_of_its_arguments() {
    #[derive(Serialize, Deserialize)]
    enum External {
        Refund(Refund),
    }
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Internal {
        Refund(Refund),
    }
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type", content = "data")]
    enum Adjacent {
        Refund(Refund),
    }
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Refund(Refund),
    }
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type", rename = "Refund")]
    struct Tagged {
        order: u32,
        note: Option<String>,
        address: Option<Address>,
    }
    let mut vectors = vectors();
    vectors.push(json!({"payload": {"order": 7, "remark": "an alias"}}));
    for vector in vectors {
        let (payload, expected) = (&vector["payload"], vector["unknown"].as_str());
        let tagged = with(payload.clone(), "type", "Refund");
        let mut found = vec![
            unfit::<Refund>(payload).await,
            unfit::<Option<Box<Refund>>>(payload).await,
            unfit::<Flat<Refund>>(payload).await,
            unfit::<Untagged>(payload).await,
            unfit::<External>(&json!({"Refund": payload})).await,
            unfit::<Internal>(&tagged).await,
            unfit::<Adjacent>(&json!({"type": "Refund", "data": payload})).await,
        ];
        if payload.get("remark").is_none() {
            found.push(unfit::<Tagged>(&tagged).await);
        }
        assert_eq!(found, vec![expected.map(|name| format!("unknown field `{name}`")); found.len()], "{vector}");
        assert_eq!(unfit::<Flat<Refund, HashMap<String, Value>>>(payload).await, None, "{vector}");
        assert_eq!((unfit::<Value>(payload).await, unfit::<Box<RawValue>>(payload).await), (None, None));
    }
}

#[tokio::test(start_paused = true)]
async fn an_argument_counts_as_known_only_if_the_type_reads_it() {
    #[derive(Serialize, Deserialize)]
    struct Unit;
    #[derive(Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Strict {}
    #[derive(Serialize, Deserialize)]
    struct Unread {
        #[serde(skip_deserializing)]
        cents: u32,
    }
    #[derive(Serialize, Deserialize)]
    struct Fresh {
        #[serde(default = "random")]
        key: u64,
    }
    #[derive(Serialize, Deserialize)]
    struct Unwritten {
        #[serde(default, skip_serializing, rename = "cents")]
        _cents: Value,
    }
    fn random() -> u64 {
        fastrand::u64(..)
    }
    for (cents, expected) in [(json!(500), Some("unknown field `cents`")), (Value::Null, None)] {
        let payload = &json!({"cents": cents});
        for found in [
            unfit::<Unit>(payload).await,
            unfit::<Strict>(payload).await,
            unfit::<Unread>(payload).await,
            unfit::<Flat<Unread>>(payload).await,
            unfit::<Flat<Fresh>>(payload).await,
        ] {
            assert_eq!(found.is_some(), expected.is_some(), "{found:?}");
            assert!(found.iter().all(|reason| reason.contains(expected.unwrap())), "{found:?}");
        }
        assert_eq!(unfit::<Flat<Unwritten>>(payload).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_can_have_new_fields() {
    let (backend, vectors) = (MemoryBackend::new(), vectors());
    for vector in &vectors {
        publish(&backend, QUEUE, &vector["payload"], "k").await.unwrap();
    }
    drain(Subscriber::new(QUEUE, "g").on("*", async |_: Refund| Ok(())).worker(), &backend).await;
    assert_eq!(backend.acked(QUEUE).len(), vectors.len());
}

#[tokio::test(start_paused = true)]
async fn random_values_arrive_equal_or_are_refused() {
    random_jobs::check(&MemoryBackend::new(), Way::Enqueue, 2000).await;
    random_jobs::check(&MemoryBackend::new(), Way::LastJob, 400).await;
}

/// Returns the error, which all ways to enqueue must share.
async fn refusal<J: Job + Sync>(job: J) -> Option<String> {
    let backend = MemoryBackend::new();
    let errors = [
        enqueue(&backend, &job).await.err(),
        enqueue_many(&backend, std::slice::from_ref(&job), Options::default()).await.err(),
        open_flow(&backend, &job).await.err(),
        PushStatement::job(&job, Options::default()).err(),
    ];
    assert!(errors.iter().flatten().all(|error| matches!(error, Error::Encode(_))));
    let [first, others @ ..] = errors.map(|error| error.map(|error| error.to_string()));
    assert!(others.iter().all(|other| *other == first), "{first:?}, {others:?}");
    assert_eq!(backend.pending(QUEUE), if first.is_some() { 0 } else { 2 });
    first
}

async fn refusal_of<T: Serialize + DeserializeOwned + Send + Sync + 'static>(amount: T) -> Option<String> {
    refusal(As(Field { amount })).await
}

fn colliding(first: u32, second: u32) -> Flat<Field<u32>, Field<u32>> {
    Flat { first: Field { amount: first }, second: Field { amount: second } }
}

#[tokio::test]
async fn a_refusal_names_the_field_but_no_value() {
    #[derive(Serialize, Deserialize)]
    struct Unwritten {
        #[serde(skip_serializing, rename = "cents")]
        _cents: u32,
    }
    #[derive(Serialize, Deserialize)]
    struct Unread {
        #[serde(skip_deserializing)]
        cents: u32,
    }
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Recipient {
        Name(String),
        Email(String),
    }
    impl Job for Recipient {
        const NAME: &'static str = "greet";
        const QUEUE: &'static str = QUEUE;
    }
    let secret = || "secret".to_owned();
    for (found, expected) in [
        (refusal_of(vec![1.0, f64::NAN]).await, "field `amount[1]` is NaN or infinite"),
        (refusal_of(HashMap::from([(secret(), Some(f32::INFINITY))])).await, "field `amount.*` is NaN or infinite"),
        (refusal_of(Some(None::<u8>)).await, "field `amount` would arrive as None"),
        (refusal(As(Flat { first: Field { amount: Some(()) }, second: Nothing {} })).await, "field `amount` would"),
        (refusal_of(format!("{}\0", secret())).await, "field `amount` has the character NUL"),
        (refusal_of(BTreeMap::from([((4711, 1), 1)])).await, "field `amount` has a key that JSON cannot write"),
        (refusal_of(colliding(4711, 1)).await, "field `amount.amount` occurs twice"),
        (refusal_of(Unwritten { _cents: 4711 }).await, "could not read it: field `amount`: missing field `cents`"),
        (refusal_of(Unread { cents: 4711 }).await, "field `amount.cents` would arrive as another value"),
        (refusal(As(Unread { cents: 4711 })).await, "could not read it: unknown field `cents`"),
        (refusal(Recipient::Email(secret())).await, "the payload would arrive as another value"),
    ] {
        let found = found.unwrap_or_default();
        assert!(found.contains(expected), "{expected}: {found}");
        assert!(!found.contains("secret") && !found.contains("4711"), "{found}");
    }
}

/// Is written with another nonce each time, as by an encryption.
#[derive(Deserialize)]
#[serde(from = "(u64, u8)")]
struct Sealed(u8);

impl From<(u64, u8)> for Sealed {
    fn from((_, value): (u64, u8)) -> Self {
        Self(value)
    }
}

impl Serialize for Sealed {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        (fastrand::u64(..), self.0).serialize(json)
    }
}

#[tokio::test]
async fn unusual_values_that_arrive_are_not_refused() {
    #[derive(Serialize, Deserialize)]
    struct Nullable(#[serde(deserialize_with = "null_as_nan")] f64);
    fn null_as_nan<'de, D: Deserializer<'de>>(json: D) -> Result<f64, D::Error> {
        Ok(Option::deserialize(json)?.unwrap_or(f64::NAN))
    }
    #[derive(Clone, Serialize, Deserialize)]
    #[serde(from = "String", into = "String")]
    struct Tags(HashSet<String>);
    impl From<String> for Tags {
        fn from(text: String) -> Self {
            Self(text.split(',').map(str::to_owned).collect())
        }
    }
    impl From<Tags> for String {
        fn from(tags: Tags) -> Self {
            Vec::from_iter(tags.0).join(",")
        }
    }
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Paid {
        #[serde(skip)]
        _cache: u8,
    }
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum TaggedTwice {
        Paid(Paid),
    }
    let sets: Vec<HashSet<u32>> = (0..9).map(|size| (0..size).collect()).collect();
    let found = [
        refusal_of(sets).await,
        refusal_of(Tags::from("a,b,c,d,e,f".to_owned())).await,
        refusal_of(Sealed(1)).await,
        refusal_of(Nullable(f64::NAN)).await,
        refusal_of(RawValue::from_string(r#"{"bb": 1e3, "a": [ 0e5 ]}"#.to_owned()).unwrap()).await,
        refusal(As(Paid { _cache: 1 })).await,
        refusal(As(TaggedTwice::Paid(Paid { _cache: 1 }))).await,
    ];
    assert!(found.iter().all(Option::is_none), "{found:?}");
}

#[tokio::test]
async fn an_event_is_refused_only_for_what_json_loses() {
    fn refusal(event: impl Serialize) -> String {
        let result = PushStatement::event(QUEUE, &event, PublishOptions::default());
        result.err().map(|error| error.to_string()).unwrap_or_default()
    }
    assert!(refusal(Field { amount: f64::NAN }).contains("field `amount` is NaN"));
    assert!(refusal(colliding(1, 2)).contains("field `amount` occurs twice"));
    assert_eq!([refusal(colliding(1, 1)), refusal(Field { amount: Some(()) })], ["", ""]);
}

#[tokio::test(start_paused = true)]
async fn a_result_that_json_would_lose_is_an_error_only_for_its_reader() {
    #[derive(Serialize, Deserialize)]
    struct Mean;
    impl Job for Mean {
        const NAME: &'static str = "mean";
        const QUEUE: &'static str = QUEUE;
    }
    impl KeepResult for Mean {
        type Output = Field<Option<f64>>;
    }
    let backend = MemoryBackend::new();
    let id = enqueue(&backend, &Mean).await.unwrap();
    let mean = async |_: Mean, context: queen_jobs::Context| {
        context.progress(f64::NAN).await?;
        Ok::<_, JobError>(Field { amount: Some(f64::NAN) })
    };
    drain(Worker::new().handle_with_result(mean), &backend).await;
    assert_eq!(backend.acked(QUEUE).len(), 1);
    let error = Mean::result_of(id).read(&backend).await.unwrap().into_value().err().unwrap();
    assert!(error.to_string().contains("field `amount` is NaN"), "{error}");
}
