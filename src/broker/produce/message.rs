//! A pushed message, and the result of its push.

use queen_core::types::{Id, MessageId, Offset, PartitionId, TenantId, Timestamp, TraceId};

use crate::tables::storage::partition;
use queen_core::id::{self, IdGenerator};
use queen_core::options::Interface;
use queen_core::segment::NewFrame;
use std::borrow::Cow;
use std::cell::RefCell;

thread_local! {
    static IDS: RefCell<IdGenerator> = RefCell::new(IdGenerator::new());
}

/// Returns an id for something that is not a message. It contains the time `at`, or that of this backend's previous id if
/// that is later.
pub fn new_id<Of>(at: Timestamp) -> Id<Of> {
    IDS.with_borrow_mut(|ids| ids.other_id(id::unix_time(at)))
}

/// Reserves `n` consecutive message ids, and returns the first. They contain a time like [`new_id`], and a tag of the partition.
pub fn new_message_ids_in(partition: &str, at: Timestamp, n: u64) -> MessageId {
    IDS.with_borrow_mut(|ids| ids.reserve_tagged(id::unix_time(at), n, partition::tag(partition)))
}

#[derive(Clone)]
pub struct Push<'a> {
    pub tenant: TenantId,
    pub queue: Cow<'a, str>,
    pub partition: Cow<'a, str>,
    pub payload: Cow<'a, str>,
    /// The deduplication key, by which queen recognises a repeated push, or `None` to use the message id as the key.
    pub transaction_id: Option<Cow<'a, str>>,
    /// How long a repeated push counts as a duplicate, or `None` to use the queue's deduplication window.
    pub unique_until: Option<UniqueUntil>,
    pub trace_id: Option<TraceId>,
    pub headers: Option<Cow<'a, str>>,
    pub producer: Option<Cow<'a, str>>,
    /// Whether the broker itself pushes the message, because it replays a dead letter or copies it to another queue.
    pub by_broker: bool,
    /// The interface (SQL or the HTTP API) that determines the default options if this push creates the queue.
    pub interface: Interface,
    /// The message id, or `None` to assign one when the message is stored, so that ids ascend with offsets.
    pub id: Option<MessageId>,
}

impl<'a> Push<'a> {
    /// Creates a push that counts as made through SQL rather than HTTP, with all optional fields set to `None`.
    pub fn new(
        tenant: TenantId,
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

    /// Returns the message as it is stored. `sealed` is its encrypted payload.
    pub fn frame<'f>(&'f self, id: MessageId, sealed: Option<&'f str>) -> NewFrame<'f> {
        NewFrame {
            id,
            transaction_id: self.transaction_id.as_deref().filter(|key| id::parse_canonical(key) != Some(id)),
            payload: sealed.unwrap_or(&self.payload).as_bytes(),
            headers: self.headers.as_deref().map(str::as_bytes),
            trace_id: self.trace_id,
            producer: self.producer.as_deref(),
            encrypted: sealed.is_some(),
            by_broker: self.by_broker,
        }
    }

    /// Returns tenant, queue and partition of the message. Messages with the same tenant, queue and partition are
    /// stored together.
    pub fn destination(&self) -> (TenantId, &str, &str) {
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
    /// The message of a timer that was pushed with one of the two. It is a duplicate only if the newest message with its
    /// key still waits, and has the same payload and headers. So the last of many changes always runs.
    Due,
}

/// Whether the transaction that appends messages is still running, committing, or preparing a two-phase commit. A
/// committing transaction can also append the messages of other sessions that wait for the same partition. Unless a
/// transaction is about to commit, it does not store the messages of concurrent pushes along with its own, because
/// these pushes would have to wait until it ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TransactionPhase {
    /// The transaction that appends messages is running, and may continue for a long time.
    Running,
    Committing,
    /// The transaction is being prepared for a two-phase commit, and may stay prepared for a long time.
    Preparing,
}

#[derive(Clone, Copy, Debug)]
pub struct Pushed {
    /// The id of the stored message or, for a duplicate, of the original message.
    pub message_id: MessageId,
    pub partition_id: PartitionId,
    pub offset: Offset,
    pub duplicate: bool,
}
