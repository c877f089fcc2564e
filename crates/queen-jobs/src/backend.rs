//! The connection between the worker and the broker. [`crate::MemoryBackend`] implements it in memory, and
//! `crate::sql` with SQL statements.

use crate::Error;
use crate::enqueue::Statement;
use crate::policy::Settlement;
use futures_util::future::BoxFuture;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use uuid::Uuid;

/// The headers of a message.
pub type Headers = BTreeMap<String, serde_json::Value>;

/// A place where jobs are stored: a connection pool, or a [`MemoryBackend`](crate::MemoryBackend). The worker converts
/// both with [`Into`].
pub struct Database(pub(crate) Arc<dyn Backend>);

impl Database {
    /// Returns another handle with the same connections. Two workers must not share their connections, because one of
    /// them would wait for the other.
    pub(crate) fn share(&self) -> Self {
        Self(self.0.clone())
    }
}

/// What a worker needs from the broker.
pub(crate) trait Backend: Send + Sync {
    /// Takes the next messages of a queue.
    fn take<'a>(&'a self, request: &'a Take<'a>) -> BoxFuture<'a, Result<Vec<Delivered>, Error>>;
    /// Settles messages. Returns the indexes of those that the broker has refused, because their lease had ended.
    fn settle<'a>(&'a self, settling: &'a Settling<'a>) -> BoxFuture<'a, Result<Vec<usize>, Error>>;
    /// Waits until one of the queues may have a message, or until some time has passed. Must not run at the same time as
    /// [`Self::take`].
    fn wait<'a>(&'a self, queues: &'a [String], group: &'a str) -> BoxFuture<'a, Result<(), Error>>;
    /// Extends leases. Returns the messages that they still contain.
    fn renew<'a>(&'a self, leases: &'a [Uuid], lease: Duration) -> BoxFuture<'a, Result<Vec<Leased>, Error>>;
    /// Ends leases, so that other workers get their messages at once.
    fn release<'a>(&'a self, leases: &'a [Uuid]) -> BoxFuture<'a, Result<(), Error>>;
    /// Creates the queue if it does not exist, and sets its options.
    fn declare<'a>(&'a self, queue: &'a QueueSetup) -> BoxFuture<'a, Result<(), Error>>;
    /// Runs a [`Statement::Push`].
    fn push(&self, push: Statement) -> BoxFuture<'_, Result<String, Error>>;
    /// Returns the time at the broker.
    fn now(&self) -> BoxFuture<'_, Result<Timestamp, Error>>;
    /// Stores a note about a message.
    fn note<'a>(&'a self, message: &'a MessageKey, group: &'a str, note: String) -> BoxFuture<'a, Result<(), Error>>;
}

/// A request to take messages.
pub(crate) struct Take<'a> {
    pub queue: &'a str,
    pub group: &'a str,
    /// The largest number of messages.
    pub places: usize,
    pub lease: Duration,
    /// Whether each message gets a lease of its own. Otherwise, a transaction that completes a message makes the other
    /// messages of its lease wait. In an ordered partition, it even completes the earlier ones, so this must be true
    /// unless [`Backend::declare`] has succeeded for the queue.
    pub has_own_leases: bool,
}

/// Messages whose jobs have ended, with the settlement of each.
pub(crate) struct Settling<'a> {
    pub group: &'a str,
    pub settlements: &'a [(MessageKey, Settlement)],
    /// Leases whose remaining messages are all in `settlements`, and all completed. The broker can complete such a lease
    /// as a whole, which costs less.
    pub completed_leases: &'a [Uuid],
}

/// The ids by which a worker settles a message, and whether the handler has done so.
#[derive(Clone, Debug, Default)]
pub(crate) struct MessageKey {
    pub message_id: Uuid,
    pub partition_id: Uuid,
    pub transaction_id: String,
    pub lease: Uuid,
    pub offset: i64,
    /// Whether the handler has called [`Context::complete`](crate::Context::complete). All clones of the key share it.
    pub is_completed: Arc<AtomicBool>,
}

/// Consecutive messages of a lease.
#[derive(Deserialize)]
pub(crate) struct Leased {
    pub lease: Uuid,
    partition_id: Uuid,
    first: i64,
    last: i64,
}

impl Leased {
    /// Returns the lease of a single message.
    pub fn one(message: &MessageKey) -> Self {
        let MessageKey { lease, partition_id, offset, .. } = *message;
        Self { lease, partition_id, first: offset, last: offset }
    }

    pub fn contains(&self, message: &MessageKey) -> bool {
        (self.lease, self.partition_id) == (message.lease, message.partition_id)
            && (self.first..=self.last).contains(&message.offset)
    }
}

/// A message that the worker has taken.
#[derive(Debug)]
pub(crate) struct Delivered {
    pub key: MessageKey,
    pub queue: String,
    pub body: Box<RawValue>,
    pub headers: Option<Headers>,
    pub failures: u32,
    pub deferrals: u32,
    /// How often the message was delivered, including this time. Deliveries after which it was deferred do not count.
    pub deliveries: u32,
    /// When the message was stored, in milliseconds since 1970.
    pub stored_at_ms: u64,
    /// The time at the database, in milliseconds since 1970.
    pub now_ms: u64,
}

/// How a worker sets up a queue.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct QueueSetup {
    pub queue: String,
    /// After this many deliveries, a job that has always lost its worker becomes a dead letter.
    pub max_deliveries: u32,
    /// The queue for copies of dead letters. `None` keeps the present option, which is `.dead` in a new queue. An empty
    /// text means no copies.
    pub dead_letter_to: Option<String>,
}
