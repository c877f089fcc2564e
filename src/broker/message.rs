//! A pushed message, and the result of its push.

use crate::pg::clock;
use queen_core::id::IdGenerator;
use queen_core::options::Interface;
use std::borrow::Cow;
use std::cell::RefCell;

thread_local! {
    static IDS: RefCell<IdGenerator> = RefCell::new(IdGenerator::new());
}

/// Reserves `n` consecutive message ids, and returns the first one. The ids contain the time `at` (in microseconds
/// since 2000-01-01 UTC), but never an earlier time than this backend's previous id.
pub fn new_message_ids(at: i64, n: u64) -> u128 {
    IDS.with_borrow_mut(|ids| ids.reserve(clock::to_unix(at), n))
}

/// Returns the id for a scheduled message that will be stored at the time `at`. The id contains the time `at`, because
/// searches find a message by the time in its id.
pub fn new_message_id_at(at: i64) -> u128 {
    // Do not use the session's id generator: it never goes backwards, so after one id with a future time, its later ids
    // would have that time, too.
    IdGenerator::new().reserve(clock::to_unix(at), 1)
}

pub struct Push<'a> {
    pub tenant: u128,
    pub queue: Cow<'a, str>,
    pub partition: Cow<'a, str>,
    pub payload: Cow<'a, str>,
    /// The producer's name for the message, by which queen recognises a repeated push. Defaults to the message id.
    pub transaction_id: Option<Cow<'a, str>>,
    /// How long a repeated push counts as a duplicate, or `None` to use the queue's deduplication window.
    pub unique_until: Option<UniqueUntil>,
    pub trace_id: Option<u128>,
    pub headers: Option<Cow<'a, str>>,
    pub producer: Option<Cow<'a, str>>,
    /// Whether the broker itself pushes the message, because it replays a dead letter or copies it to another queue.
    pub by_broker: bool,
    /// The interface (SQL or the HTTP API) that determines the default options if this push creates the queue.
    pub interface: Interface,
    /// The message id, or `None` to assign one when the message is stored, so that ids ascend with offsets.
    pub id: Option<u128>,
}

impl<'a> Push<'a> {
    /// Creates a push whose interface is SQL, and whose optional fields are empty.
    pub fn new(
        tenant: u128,
        queue: impl Into<Cow<'a, str>>,
        partition: impl Into<Cow<'a, str>>,
        payload: &'a str,
    ) -> Push<'a> {
        Push {
            tenant,
            queue: queue.into(),
            partition: partition.into(),
            payload: Cow::Borrowed(payload),
            transaction_id: None,
            unique_until: None,
            trace_id: None,
            headers: None,
            producer: None,
            by_broker: false,
            interface: Interface::Sql,
            id: None,
        }
    }

    /// Returns tenant, queue and partition of the message. Messages with the same tenant, queue and partition are
    /// stored together.
    pub fn destination(&self) -> (u128, &str, &str) {
        (self.tenant, &self.queue, &self.partition)
    }
}

/// How long a repeated push of a message counts as a duplicate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum UniqueUntil {
    /// A repeated push is a duplicate until each consumer group has processed the original or made it a dead letter.
    Settled,
    /// A repeated push is a duplicate until a consumer has got the original message.
    Started,
}

/// Whether the appending transaction is running, preparing or committing. A transaction can also store the messages of
/// sessions that are waiting to push to the same partition. It does this work for other sessions only while committing,
/// because they must wait until it ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TransactionPhase {
    /// The transaction is running, and may continue for a long time.
    Running,
    Committing,
    /// The transaction is being prepared for a two-phase commit, and may stay prepared for a long time.
    Preparing,
}

#[derive(Clone, Copy, Debug)]
pub struct Pushed {
    /// The id of the stored message or, for a duplicate, of the original message.
    pub message_id: u128,
    pub partition_id: u128,
    pub offset: i64,
    pub duplicate: bool,
}
