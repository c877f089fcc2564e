//! Combines the pushes or acknowledgments of several clients into one transaction, because a commit costs more than
//! storing a message.
//!
//! If no call to PostgreSQL is running, a request is sent immediately. Requests that arrive during a database call are
//! sent together in the next one, without a fixed delay.
//!
//! - Requests for the same partition go to PostgreSQL in order, and never in two concurrent calls. A request that waits
//!   for a partition's lock in PostgreSQL does not block later requests for other partitions.
//! - A second batch is sent concurrently only if the first has run longer than [`SLOW_CALL`], or if at least
//!   [`MIN_ITEMS_OF_SECOND_CALL`] messages or acks are waiting.
//! - A batch has one tenant, and the role of at most one service.
//! - If PostgreSQL refuses a batch, each request is retried alone, so that only the invalid one fails. If it meets a
//!   locked partition, it is divided by partitions, so that only the locked ones wait.
//! - A batch is not retried if PostgreSQL may have committed it.

mod ack;
mod push;
mod send;

pub use ack::Ack;
pub use push::{Push, Pushed};

use crate::database::lock_waits::LockWaits;
use crate::database::{Database, Statement};
use crate::error::CallError;
use crate::http::scope::Scope;
use crate::json;
use crate::memory::MemoryPermit;
use crate::metrics::{Metrics, Operation};
use send::Retry;
use std::collections::{HashMap, HashSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::Instant;

/// Maximum number of messages or acknowledgments in one call to PostgreSQL, unless a single request has more.
const MAX_ITEMS: usize = 2000;
const MAX_BYTES: usize = 8 << 20;

const MIN_ITEMS_OF_SECOND_CALL: usize = 64;
const SLOW_CALL: Duration = Duration::from_millis(250);
/// Maximum number of waiting requests that are considered for the next call to PostgreSQL.
const MAX_LOOKAHEAD: usize = 4096;

/// The kind of requests in a batch: pushes or acknowledgments.
pub trait Kind: Send + 'static {
    type Answer: Send + 'static;
    /// The SQL statement that handles a batch of requests, passed as a JSON array.
    const STATEMENT: Statement;
    const OPERATION: Operation;

    /// Splits the result of a call to PostgreSQL into one result for each request, in order.
    fn split(result: &str, requests: &[&Request]) -> serde_json::Result<Vec<Self::Answer>>;
}

/// A request that can share a transaction with other requests.
pub struct Request {
    scope: Scope,
    /// Hashes that identify the partitions to which the request pushes, or whose messages it acknowledges. Requests for
    /// the same partition never run in concurrent database calls.
    conflict_keys: Vec<u64>,
    items: usize,
    /// The messages or acknowledgments of the request as JSON values, separated by commas.
    json: String,
    /// The memory that is reserved for the request until the call to PostgreSQL has ended.
    _memory: Option<Arc<MemoryPermit>>,
}

impl Request {
    pub fn json_array(&self) -> String {
        json::array(std::iter::once(self.json.as_str()))
    }
}

struct WaitingRequest<K: Kind> {
    request: Request,
    reply: oneshot::Sender<Result<K::Answer, CallError>>,
}

pub struct Batcher<K: Kind> {
    requests: mpsc::UnboundedSender<WaitingRequest<K>>,
}

impl<K: Kind> Batcher<K> {
    /// Starts a task that sends batches of requests to PostgreSQL, in at most `max_calls` concurrent calls. Up to
    /// `max_slow_calls` database calls that have run longer than [`SLOW_CALL`] are exempt from the limit `max_calls`.
    pub fn new(database: Database, metrics: Arc<Metrics>, max_calls: usize, max_slow_calls: usize) -> Batcher<K> {
        let (requests, receiver) = mpsc::unbounded_channel();
        let dispatcher = Dispatcher::<K> {
            lock_waits: Arc::new(LockWaits::new(database, max_slow_calls)),
            metrics,
            max_calls,
            max_slow_calls,
            slow_from: HashMap::new(),
            busy_keys: HashSet::new(),
            keys_of_task: HashMap::new(),
            retries: Vec::new(),
            tasks: JoinSet::new(),
            waiting: VecDeque::new(),
            waiting_items: 0,
        };
        tokio::spawn(dispatcher.run(receiver));
        Batcher { requests }
    }

    /// Sends a request to PostgreSQL together with other requests. Dropping the returned future cancels the request,
    /// unless it was already sent to PostgreSQL.
    pub async fn submit(&self, request: Request) -> Result<K::Answer, CallError> {
        let (reply, answer) = oneshot::channel();
        self.requests.send(WaitingRequest { request, reply }).map_err(|_| CallError::NoConnection)?;
        // The reply channel closes without a result only if the database call panicked.
        answer.await.unwrap_or(Err(CallError::Lost))
    }
}

struct Dispatcher<K: Kind> {
    lock_waits: Arc<LockWaits>,
    metrics: Arc<Metrics>,
    max_calls: usize,
    max_slow_calls: usize,
    /// For each running batch, the time from which it counts as slow.
    slow_from: HashMap<Id, Instant>,
    /// The partitions of running batches and retries.
    busy_keys: HashSet<u64>,
    keys_of_task: HashMap<Id, Vec<u64>>,
    tasks: JoinSet<Vec<Retry<K>>>,
    /// In each partition, these are older than all of `waiting`.
    retries: Vec<Retry<K>>,
    waiting: VecDeque<WaitingRequest<K>>,
    waiting_items: usize,
}

impl<K: Kind> Dispatcher<K> {
    async fn run(mut self, mut requests: mpsc::UnboundedReceiver<WaitingRequest<K>>) {
        loop {
            let now = Instant::now();
            let next_slow = self.slow_from.values().copied().filter(|time| *time > now).min();
            tokio::select! {
                request = requests.recv() => match request {
                    Some(request) => self.add(request),
                    None => break,
                },
                Some(ended) = self.tasks.join_next_with_id() => self.remove(ended),
                () = tokio::time::sleep_until(next_slow.unwrap_or(now)), if next_slow.is_some() => {}
            }
            // Collect all finished database calls and new requests first, to make the next batch as full as possible.
            while let Some(ended) = self.tasks.try_join_next_with_id() {
                self.remove(ended);
            }
            while let Ok(request) = requests.try_recv() {
                self.add(request);
            }
            let keys_of_retries = self.start_retries();
            while let Some(batch) = self.next_batch(&keys_of_retries) {
                self.start(batch);
            }
        }
        self.tasks.detach_all();
    }

    fn add(&mut self, waiting: WaitingRequest<K>) {
        self.waiting_items += waiting.request.items;
        self.waiting.push_back(waiting);
    }

    fn remove(&mut self, ended: Result<(Id, Vec<Retry<K>>), JoinError>) {
        let (task, retries) = ended.unwrap_or_else(|error| (error.id(), Vec::new()));
        self.slow_from.remove(&task);
        for key in self.keys_of_task.remove(&task).unwrap_or_default() {
            self.busy_keys.remove(&key);
        }
        self.retries.extend(retries);
    }

    /// Returns the requests for the next database call, or `None` if no call may start now.
    fn next_batch(&mut self, keys_of_retries: &HashSet<u64>) -> Option<Vec<WaitingRequest<K>>> {
        let slow = self.slow_from.values().filter(|time| **time <= Instant::now()).count();
        let calls = self.slow_from.len() - slow.min(self.max_slow_calls);
        if calls >= self.max_calls || (calls > 0 && self.waiting_items < MIN_ITEMS_OF_SECOND_CALL) {
            return None;
        }
        let mut batch: Vec<WaitingRequest<K>> = Vec::new();
        let (mut items, mut bytes, mut position) = (0, 0, 0);
        // If a request has to wait for a later batch, its partitions go into the set `blocked`, so that newer requests
        // for these partitions cannot overtake it.
        let mut blocked = keys_of_retries.clone();
        while let Some(WaitingRequest { request, reply }) = self.waiting.get(position) {
            if reply.is_closed() {
                self.waiting_items -= request.items;
                self.waiting.remove(position);
                continue;
            }
            let fits = items + request.items <= MAX_ITEMS && bytes + request.json.len() <= MAX_BYTES;
            if position >= MAX_LOOKAHEAD || !(fits || batch.is_empty()) {
                break;
            }
            let must_separate = batch.first().is_some_and(|first| first.request.scope != request.scope);
            let is_locked = |key: &u64| blocked.contains(key) || self.busy_keys.contains(key);
            if must_separate || request.conflict_keys.iter().any(is_locked) {
                blocked.extend(&request.conflict_keys);
                position += 1;
                continue;
            }
            items += request.items;
            bytes += request.json.len();
            batch.extend(self.waiting.remove(position));
        }
        self.waiting_items -= items;
        (!batch.is_empty()).then_some(batch)
    }

    fn start(&mut self, batch: Vec<WaitingRequest<K>>) {
        let keys = batch.iter().flat_map(|waiting| waiting.request.conflict_keys.iter().copied()).collect();
        let task = self.tasks.spawn(send::together(self.lock_waits.clone(), self.metrics.clone(), batch));
        self.slow_from.insert(task.id(), Instant::now() + SLOW_CALL);
        self.occupy(task.id(), keys);
    }

    /// Starts each retry that has no older request before it in its partitions. [`LockWaits`] limits their connections.
    /// Returns the partitions of the other retries.
    fn start_retries(&mut self) -> HashSet<u64> {
        let mut blocked = HashSet::new();
        for mut retry in std::mem::take(&mut self.retries) {
            retry.batch.retain(|waiting| !waiting.reply.is_closed());
            if retry.batch.is_empty() {
                continue;
            }
            let keys = &retry.conflict_keys;
            if keys.iter().any(|key| blocked.contains(key) || self.busy_keys.contains(key)) {
                blocked.extend(keys.iter().copied());
                self.retries.push(retry);
            } else {
                let keys = keys.clone();
                let (lock_waits, metrics) = (self.lock_waits.clone(), self.metrics.clone());
                let task = self.tasks.spawn(async move {
                    send::again(&lock_waits, &metrics, retry).await;
                    Vec::new()
                });
                self.occupy(task.id(), keys);
            }
        }
        blocked
    }

    fn occupy(&mut self, task: Id, keys: Vec<u64>) {
        self.busy_keys.extend(&keys);
        self.keys_of_task.insert(task, keys);
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Returns one hash for each distinct partition to which a request pushes, or whose messages it acknowledges.
fn conflict_keys(partitions: impl Iterator<Item = impl Hash>) -> Vec<u64> {
    let mut keys: Vec<u64> = partitions.map(hash).collect();
    // Remove duplicate conflict keys by sorting, which is fast even for a request with 100,000 partitions.
    keys.sort_unstable();
    keys.dedup();
    keys
}
