//! Enqueues random values of many types, and compares what the handler gets. The tests with PostgreSQL include this file, too.

use fastrand::Rng;
use queen_jobs::AttemptResult::{Dead, Done};
use queen_jobs::{Connection, Database, Error, Job, JobError, Worker, enqueue, open_flow, seal_flow};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Carry {
    n: usize,
    value: Node,
}

impl Job for Carry {
    const NAME: &'static str = "carry";
    const QUEUE: &'static str = "tasks";
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Node {
    Nothing,
    Units((), Marker, bool, char),
    Signed(i8, i16, i32, i64, i128),
    Unsigned(u8, u16, u32, u64, u128),
    Floats { single: f32, double: f64, maybe: Option<f64> },
    Text(String),
    Bytes(std::ffi::CString),
    Standard(Duration, uuid::Uuid, std::net::Ipv4Addr, [u8; 2]),
    Json(Value),
    Set(HashSet<u8>),
    Options(Option<Option<u8>>, Option<()>, Option<Value>),
    Number(Number),
    Keys(BTreeMap<Key, u8>),
    Odd(Odd),
    List(Vec<Node>),
    Pair(Pair),
    ByText(HashMap<String, Node>),
    ByNumber(HashMap<i64, Node>),
    Maybe(Option<Box<Node>>),
    Flat(Flat),
    Internal(Internal),
    Adjacent(Adjacent),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Marker;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Pair(Box<Node>, Box<Node>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Number {
    Small(u8),
    Large(u64),
    Float(f64),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(untagged)]
enum Key {
    Number(u8),
    Text(String),
}

/// Only zeros, an empty `escaped` and a full `sparse` survive.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Odd {
    #[serde(skip_deserializing)]
    unread: u8,
    #[serde(default, rename(serialize = "written", deserialize = "read"))]
    renamed: u8,
    #[serde(deserialize_with = "escape")]
    escaped: String,
    price: Cents,
    #[serde(default = "one", skip_serializing_if = "Option::is_none")]
    sparse: Option<u8>,
}

fn escape<'de, D: Deserializer<'de>>(json: D) -> Result<String, D::Error> {
    Ok(String::deserialize(json)?.replace('&', "&amp;"))
}

fn one() -> Option<u8> {
    Some(1)
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "u32")]
struct Cents(u32);

impl From<u32> for Cents {
    fn from(euros: u32) -> Self {
        Self(100 * euros)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Flat {
    id: u8,
    #[serde(flatten)]
    rest: HashMap<String, Node>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Internal {
    Empty,
    Full { inner: Box<Node> },
}

/// `jsonb` puts the content before the tag.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "t", content = "c")]
enum Adjacent {
    Full(Box<Node>),
}

struct Random {
    rng: Rng,
    /// Whether to include values that cannot arrive.
    is_hostile: bool,
}

impl Random {
    fn is_odd(&mut self) -> bool {
        self.is_hostile && self.rng.u8(..4) == 0
    }

    fn pick<T: Clone>(&mut self, ordinary: &[T], odd: &[T]) -> T {
        let values = if self.is_odd() { odd } else { ordinary };
        values[self.rng.usize(..values.len())].clone()
    }

    fn float(&mut self) -> f64 {
        let any = Some(f64::from_bits(self.rng.u64(..))).filter(|any| any.is_finite()).unwrap_or(0.1);
        self.pick(&[any, any, 1.0, -0.0, 1e16, 5e-324, f64::MAX], &[f64::NAN, f64::INFINITY, f64::NEG_INFINITY])
    }

    fn text(&mut self) -> String {
        self.pick(&["", "1", "Zoë 😀", "a\"b\\u0000\n", "null"], &["id", "a\0"]).to_owned()
    }

    fn some<T, C: FromIterator<T>>(&mut self, mut item: impl FnMut(&mut Self) -> T) -> C {
        (0..self.rng.u8(..4)).map(|_| item(self)).collect()
    }

    /// serde buffers the content of some types, and its buffer holds neither 128 bits nor keys that are numbers.
    fn node(&mut self, depth: u8, is_buffered: bool) -> Node {
        let inner = |random: &mut Self| random.node(depth - 1, is_buffered);
        let buffered = |random: &mut Self| random.node(depth - 1, true);
        let kind = self.rng.u8(if depth == 0 { 0..14 } else { 7..22 });
        if is_buffered && matches!(kind, 2 | 3 | 17) && !self.is_odd() {
            return Node::Nothing;
        }
        let rng = &mut self.rng;
        match kind {
            0 => Node::Nothing,
            1 => Node::Units((), Marker, rng.bool(), rng.char('\u{1}'..)),
            2 => Node::Signed(rng.i8(..), rng.i16(..), rng.i32(..), rng.i64(..), rng.i128(..)),
            3 => Node::Unsigned(rng.u8(..), rng.u16(..), rng.u32(..), rng.u64(..), rng.u128(..)),
            4 => {
                let any = Some(f32::from_bits(rng.u32(..))).filter(|any| any.is_finite()).unwrap_or(0.1);
                let single = self.pick(&[any, 0.1, 1e13, f32::MAX], &[f32::NAN, f32::INFINITY]);
                Node::Floats { single, double: self.float(), maybe: self.rng.bool().then(|| self.float()) }
            }
            5 => Node::Text(self.text()),
            6 => Node::Bytes(std::ffi::CString::new([rng.u8(1..)]).unwrap()),
            7 => {
                let (time, id) = (Duration::from_nanos(rng.u64(..)), uuid::Uuid::from_u128(rng.u128(..)));
                Node::Standard(time, id, rng.u32(..).into(), [rng.u8(..), 0])
            }
            8 => Node::Json(json!({"n": rng.i64(..), "list": [self.float(), self.text(), null]})),
            9 => Node::Set(self.some(|random| random.rng.u8(..))),
            10 => Node::Options(
                self.pick(&[None, Some(Some(1))], &[Some(None)]),
                self.pick(&[None], &[Some(())]),
                self.pick(&[None, Some(json!([]))], &[Some(Value::Null)]),
            ),
            11 => {
                let float = Number::Float(self.float());
                Node::Number(self.pick(&[Number::Small(7), Number::Large(u64::MAX), float], &[Number::Large(7)]))
            }
            12 => Node::Keys(self.some(|random| {
                let text = Key::Text(random.text());
                (random.pick(&[text], &[Key::Number(1)]), random.rng.u8(..))
            })),
            13 => Node::Odd(Odd {
                unread: self.pick(&[0], &[1]),
                renamed: self.pick(&[0], &[1]),
                escaped: self.pick(&["salt"], &["salt & pepper"]).to_owned(),
                price: Cents(self.pick(&[0], &[500])),
                sparse: self.pick(&[Some(2)], &[None]),
            }),
            14 => Node::List(self.some(inner)),
            15 => Node::Pair(Pair(inner(self).into(), inner(self).into())),
            16 => Node::ByText(self.some(|random| (random.text(), inner(random)))),
            17 => Node::ByNumber(self.some(|random| (random.rng.i64(..), inner(random)))),
            18 => Node::Maybe(rng.bool().then(|| inner(self).into())),
            19 => Node::Flat(Flat { id: rng.u8(..), rest: self.some(|random| (random.text(), buffered(random))) }),
            20 if rng.u8(..4) == 0 => Node::Internal(Internal::Empty),
            20 => Node::Internal(Internal::Full { inner: buffered(self).into() }),
            _ => Node::Adjacent(Adjacent::Full(buffered(self).into())),
        }
    }
}

/// How a job is enqueued.
#[derive(Clone, Copy, PartialEq)]
pub enum Way {
    Enqueue,
    /// The broker takes the last job of a flow as `jsonb`, which rewrites numbers and sorts keys.
    LastJob,
}

fn survives_json(job: &Carry) -> bool {
    let json = serde_json::to_string(job).unwrap();
    let has_nul = json.replace(r"\\", "").contains(r"\u0000");
    !has_nul && serde_json::from_str::<Carry>(&json).is_ok_and(|read| read == *job)
}

/// Every second job has only ordinary values.
pub async fn check<D>(database: &D, way: Way, jobs: usize)
where
    D: Clone + Into<Database>,
    for<'a> &'a D: Connection,
{
    let seed = std::env::var("QUEEN_TEST_SEED").map_or(24, |seed| seed.parse().unwrap());
    let (mut random, mut sent) = (Random { rng: Rng::with_seed(seed), is_hostile: false }, BTreeMap::new());
    for n in 0..jobs {
        random.is_hostile = n % 2 == 1;
        let job = Carry { n, value: random.node((n / 2 % 4) as u8, false) };
        let result = match way {
            Way::Enqueue => enqueue(database, &job).await.map(drop),
            Way::LastJob => async { seal_flow(database, open_flow(database, &job).await?).await.map(drop) }.await,
        };
        match result {
            Ok(()) => drop(sent.insert(n, job)),
            Err(error) => {
                assert!(matches!(error, Error::Encode(_)) && error.to_string().contains("`value"), "{error}: {job:?}");
                assert!(random.is_hostile && (way == Way::LastJob || !survives_json(&job)), "{error}: {job:?}");
            }
        }
    }
    let (sender, received) = std::sync::mpsc::channel();
    let handler = move |job: Carry| std::future::ready(sender.send(job).map_err(JobError::from));
    let worker = Worker::new().concurrency(100).handle(handler).unknown_jobs_wait(Duration::ZERO);
    let stats = worker.stats();
    let all_have_ended = async {
        while stats.ended(Done) + stats.ended(Dead) < sent.len() as u64 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    worker.run_until(database.clone(), tokio::time::timeout(Duration::from_secs(60), all_have_ended)).await.unwrap();
    let received: BTreeMap<_, _> = received.try_iter().map(|job| (job.n, job)).collect();
    let wrong: Vec<_> = sent.values().filter(|job| received.get(&job.n) != Some(job)).collect();
    println!("{jobs} jobs: {} refused, {} changed or lost", jobs - sent.len(), wrong.len());
    assert!(wrong.is_empty(), "seed {seed}: {:?} has arrived as {:?}", wrong[0], received.get(&wrong[0].n));
    assert!(sent.len() < jobs, "some jobs must be hostile");
}
