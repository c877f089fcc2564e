//! A handler gets the values, keys and ids that were published.

use crate::support::{Database, Task};
use queen_jobs::testing::run_all;
use queen_jobs::{Context, JobError, Options, State, Subscriber, Worker, enqueue_many_with, enqueue_with, publish};
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::HashMap;
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, UNIX_EPOCH};
use uuid::Uuid;

#[path = "../../crates/queen-jobs/tests/random_jobs/mod.rs"]
mod random_jobs;

#[tokio::test]
async fn random_values_arrive_equal_or_are_refused() {
    random_jobs::check(&Database::new().await.pool, random_jobs::Way::Enqueue, 400).await;
}

#[tokio::test]
async fn random_values_of_last_jobs_arrive_equal_or_are_refused() {
    random_jobs::check(&Database::new().await.pool, random_jobs::Way::LastJob, 200).await;
}

#[tokio::test]
async fn values_arrive_as_in_the_vectors() {
    let vectors: HashMap<String, Vec<Value>> =
        serde_json::from_str(include_str!("../../crates/queen-jobs/vectors/values.json")).unwrap();
    let db = Database::new().await;
    let deliver = async |vector: &Value| {
        let payload = RawValue::from_string(vector["payload"].as_str().unwrap().to_owned()).unwrap();
        publish(&db.pool, "shop", &payload, "k").await.unwrap();
        let (sender, received) = channel();
        let handler = move |event: Box<RawValue>| std::future::ready(sender.send(event).map_err(JobError::from));
        run_all(&db.pool, Subscriber::new("shop", "g").on("*", handler).worker()).await.unwrap();
        received.try_recv().unwrap().get().to_owned()
    };
    for vector in &vectors["integers"] {
        let event: Value = deliver(vector).await.parse().unwrap();
        let steps = vector["path"].as_array().unwrap().iter().map(|step| format!("/{step}").replace('"', ""));
        assert_eq!(event.pointer(&steps.collect::<String>()).unwrap().to_string(), vector["digits"]);
    }
    for vector in &vectors["decimals"] {
        let event: HashMap<String, Box<RawValue>> = serde_json::from_str(&deliver(vector).await).unwrap();
        assert_eq!(event["amount"].get(), vector["digits"]);
    }
    for vector in &vectors["unchanged"] {
        let expected: Value = vector["payload"].as_str().unwrap().parse().unwrap();
        assert_eq!(deliver(vector).await.parse::<Value>().unwrap(), expected);
    }
}

#[tokio::test]
async fn each_of_many_jobs_has_its_own_key_as_in_the_vectors() {
    let mut vectors: Vec<Value> =
        serde_json::from_str(include_str!("../../crates/queen-jobs/vectors/keys.json")).unwrap();
    vectors.retain(|vector| vector["stored"].is_string());
    let key = |vector: &Value| match (vector["kind"].as_str().unwrap(), vector["given"].as_str().unwrap()) {
        ("uuid", given) => Options::default().key(given.parse::<Uuid>().unwrap()),
        ("integer", given) => Options::default().key(given.parse::<i64>().unwrap().to_string()),
        (_, given) => Options::default().key(given),
    };
    let db = Database::new().await;
    let jobs: Vec<_> = (0..vectors.len() as u32).map(|n| Task { n }).collect();
    let ids = enqueue_many_with(&db.pool, &jobs, |job| key(&vectors[job.n as usize])).await.unwrap();
    assert_eq!(ids.len(), vectors.len());
    for (id, vector) in ids.iter().zip(&vectors) {
        let stored = format!("SELECT partition FROM queen.messages('tasks') WHERE message_id = '{id}'");
        assert_eq!(db.session.one(&stored).await, vector["stored"]);
    }
}

async fn show_and_die(_: Task, State(sender): State<Sender<Context>>, context: Context) -> Result<(), JobError> {
    sender.send(context).unwrap();
    Err(JobError::fatal("no"))
}

#[tokio::test]
async fn replays_keep_idempotency_key_and_scheduled_time_and_only_the_broker_makes_them() {
    let db = Database::new().await;
    let (sender, contexts) = channel::<Context>();
    let run = async || {
        run_all(&db.pool, Worker::new().state(sender.clone()).handle(show_and_die)).await.unwrap();
        let context = contexts.try_recv().unwrap();
        (context.idempotency_key(), context.scheduled_for())
    };
    let options = Options::default().transaction_id("cron:bill:1970-01-02T00:00:00Z");
    let first = enqueue_with(&db.pool, &Task { n: 1 }, options).await.unwrap().to_string();
    for _ in 0..3 {
        db.session.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq('tasks')").await;
        assert_eq!(run().await, (first.clone(), Some(UNIX_EPOCH + Duration::from_secs(86_400))));
    }
    let options = Options::default().transaction_id("repair:42").header("x-causation-id", first);
    let lookalike = enqueue_with(&db.pool, &Task { n: 2 }, options).await.unwrap();
    assert_eq!(run().await, (lookalike.to_string(), None));
}

#[tokio::test]
async fn a_decode_error_stores_no_value() {
    let db = Database::new().await;
    db.session.run(r#"SELECT queen.push('tasks', '{"job_type": "task", "payload": {"n": "Ada"}}')"#).await;
    db.session.run(r#"SELECT queen.push('shop', '{"type": "a", "n": "Ada"}')"#).await;
    run_all(&db.pool, Worker::new().handle(async |_: Task| Ok(())).unknown_jobs_wait(Duration::ZERO)).await.unwrap();
    let subscriber = Subscriber::new("shop", "g").on("a", async |_: Task| Ok(()));
    run_all(&db.pool, subscriber.worker().unknown_jobs_wait(Duration::ZERO)).await.unwrap();
    let named = "SELECT count(*) FROM queen.dlq() WHERE reason LIKE 'decode error: field `n`: invalid type: string, expected u32%'";
    assert_eq!(db.session.number(named).await, 2);
}

#[tokio::test]
async fn computed_floats_arrive_unchanged() {
    let db = Database::new().await;
    let sent: Vec<f64> = (1..=1000).map(|n| f64::from(n).sqrt() * 3.1).collect();
    publish(&db.pool, "shop", &sent, "k").await.unwrap();
    let (sender, received) = channel();
    let handler = move |event: Vec<f64>| std::future::ready(sender.send(event).map_err(JobError::from));
    run_all(&db.pool, Subscriber::new("shop", "g").on("*", handler).worker()).await.unwrap();
    assert_eq!(received.try_recv().unwrap(), sent);
}

#[tokio::test]
async fn a_number_beyond_an_f32_arrives_as_infinity() {
    let db = Database::new().await;
    publish(&db.pool, "shop", &[1e39, 0.1], "k").await.unwrap();
    let (sender, received) = channel();
    let handler = move |event: Vec<f32>| std::future::ready(sender.send(event).map_err(JobError::from));
    run_all(&db.pool, Subscriber::new("shop", "g").on("*", handler).worker()).await.unwrap();
    assert_eq!(received.try_recv().unwrap(), [f32::INFINITY, 0.1]);
}
