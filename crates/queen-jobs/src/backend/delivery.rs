//! A message that a worker has taken, and what the worker shares with its handler.

use crate::common::lock;
use crate::common::log::may_show_key;
use crate::errors::Error;
use crate::values::envelope::Origin;
use crate::values::headers::{Headers, deserialize_headers};
use crate::values::returned::Returned;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;
use uuid::Uuid;

/// The ids by which a worker settles a message, and what it shares with the handler.
#[derive(Clone, Debug, Default)]
pub(crate) struct MessageKey {
    pub queue: Arc<str>,
    pub message_id: Uuid,
    pub partition_id: Uuid,
    /// The name of a job's partition, unless that is the default one.
    pub partition: Option<String>,
    pub transaction_id: String,
    pub lease: Uuid,
    pub offset: i64,
    pub progress: Arc<Progress>,
    /// In a subscriber, the key stands for all events of its lease, and names the first.
    pub event: Option<Arc<EventLease>>,
    /// Only for a job that looks like a replay.
    pub original: Option<Box<Original>>,
}

/// The result of `queen.original_message`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Original {
    message_id: Uuid,
    transaction_id: Option<String>,
}

impl MessageKey {
    /// Returns the members by which an acknowledgment names the message.
    pub fn ids(&self) -> serde_json::Value {
        json!({"transactionId": self.transaction_id, "partitionId": self.partition_id, "leaseId": self.lease})
    }

    pub fn looks_like_replay(&self) -> bool {
        ["dlq:", "repair:"].iter().any(|prefix| self.transaction_id.starts_with(prefix))
    }

    pub fn first_transaction_id(&self) -> &str {
        self.original.as_ref().and_then(|first| first.transaction_id.as_deref()).unwrap_or(&self.transaction_id)
    }

    /// Returns the id of the job's first message. If the broker cannot say, the header of a replay has it.
    pub fn first_id(&self, headers: &Headers) -> Uuid {
        if let Some(original) = &self.original {
            return original.message_id;
        }
        if let Some(id) = self.event.as_ref().and_then(|event| event.ids.first()) {
            return *id;
        }
        headers
            .get("x-causation-id")
            .filter(|_| self.looks_like_replay())
            .and_then(|id| id.as_str()?.parse().ok())
            .unwrap_or(self.message_id)
    }

    /// Returns the key, if a log may show it. A batch can have several, so it has none here.
    pub fn key_for_log(&self) -> Option<&str> {
        let key = self.event.as_ref().map(|event| &event.key).or(self.partition.as_ref())?;
        (self.others().is_empty() && may_show_key(key)).then_some(key)
    }

    /// Returns the events that the handler of a batch gets.
    pub fn batch(&self) -> &[LeasedEvent] {
        self.event.as_ref().map_or(&[], |event| &event.events)
    }

    /// Returns whether a further event waits behind the lease.
    pub fn has_more(&self) -> bool {
        self.event.as_ref().is_some_and(|event| event.more)
    }

    /// Returns the other events of a batch.
    pub fn others(&self) -> &[OtherEvent] {
        self.event.as_ref().map_or(&[], |event| &event.others)
    }
}

/// The column `event` of `queen.pop_events`, which explains it.
#[derive(Debug, Deserialize)]
pub(crate) struct EventLease {
    #[serde(rename = "type")]
    pub event_type: Option<String>,
    pub key: String,
    pub problem: Option<String>,
    pub ids: Vec<Uuid>,
    pub others: Vec<OtherEvent>,
    /// Only for the handler of a batch.
    #[serde(default)]
    pub events: Vec<LeasedEvent>,
    #[serde(default)]
    pub more: bool,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LeasedEvent {
    pub message_id: Uuid,
    pub key: String,
    #[serde(rename = "type")]
    pub event_type: Option<String>,
    #[serde(deserialize_with = "deserialize_headers")]
    pub headers: Headers,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct OtherEvent {
    pub partition_id: Uuid,
    pub transaction_id: String,
}

/// Where an attempt stands. It moves only down this list, except that `once` can take a completion back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AttemptState {
    #[default]
    Running,
    TimedOut,
    /// The lease is lost, the job is cancelled, or the worker gives it back.
    Interrupted,
    /// A transaction of the handler has the completion, and may or may not commit.
    Completed,
    /// The broker has shown that it did not.
    Undone,
    /// `once` has committed the work with the completion.
    Committed,
    /// The handler has ended the transaction of `once` itself.
    CommittedEarly,
}

/// What a worker and a handler tell each other about one delivery.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    state: Mutex<AttemptState>,
    /// Whether `Context::complete` has begun its statement, and has got no answer.
    is_completing: AtomicBool,
    is_lost: AtomicBool,
    was_dropped: AtomicBool,
    has_failed: AtomicBool,
    has_returned: AtomicBool,
    /// Whether the handler, or what it has spawned, has seen that it should stop.
    was_told: AtomicBool,
    was_hook_told: AtomicBool,
    /// Whether the handler's future has run to its end.
    has_finished: AtomicBool,
    /// The end of the time limit, unless the handler has ended before.
    deadline: Mutex<Option<Instant>>,
    /// How often the settlement has given up waiting for a lock.
    pub lock_timeouts: AtomicU32,
    /// Whether a pop that was to complete the message has got no answer.
    pub may_be_settled: AtomicBool,
    /// Is set if `once` gives the job back, because its pool has no working connection.
    pub pause_without_connection: OnceLock<Duration>,
    cancelled: Notify,
    result: OnceLock<Returned>,
    clock: Mutex<Clock>,
}

/// The time limit does not count while `once` waits for a connection.
#[derive(Debug, Default)]
enum Clock {
    #[default]
    SinceDelivery,
    Stopped,
    Since(Instant),
}

impl Progress {
    pub fn stop_clock(&self) {
        *lock(&self.clock) = Clock::Stopped;
    }

    pub fn restart_clock(&self) {
        *lock(&self.clock) = Clock::Since(Instant::now());
    }

    /// Returns how much of its time limit the handler has used.
    pub fn time_used(&self, delivered: Instant) -> Duration {
        match *lock(&self.clock) {
            Clock::SinceDelivery => delivered.elapsed(),
            Clock::Stopped => Duration::ZERO,
            Clock::Since(start) => start.elapsed(),
        }
    }

    /// Keeps a result for the acknowledgment, unless there is one.
    pub fn keep_result(&self, result: impl FnOnce() -> Returned) {
        self.result.get_or_init(result);
    }

    pub fn result(&self) -> Option<&Returned> {
        self.result.get()
    }

    pub fn state(&self) -> AttemptState {
        *lock(&self.state)
    }

    /// Does nothing if the attempt is beyond this state.
    pub fn enter(&self, next: AttemptState) {
        let mut state = lock(&self.state);
        *state = next.max(*state);
    }

    pub fn undo_completion(&self) {
        let mut state = lock(&self.state);
        if *state == AttemptState::Completed {
            *state = if self.is_lost() { AttemptState::Interrupted } else { AttemptState::Running };
        }
    }

    /// Returns whether the job may have left its lease through a transaction of its handler.
    pub fn is_completed(&self) -> bool {
        matches!(self.state(), AttemptState::Completed | AttemptState::Committed)
    }

    /// Runs the statement that completes the job. If this future is dropped, the statement can still commit.
    pub async fn complete_by(&self, statement: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
        self.is_completing.store(true, SeqCst);
        let result = statement.await.inspect(|()| self.enter(AttemptState::Completed));
        self.is_completing.store(false, SeqCst);
        result
    }

    /// Returns whether only the broker's answer to the settlement can show that the handler has not completed the job.
    pub fn may_be_completed(&self) -> bool {
        self.is_completing.load(SeqCst) || self.is_completed()
    }

    /// Returns whether the time or the lease of an uncompleted attempt is over. A handler that blocks its thread misses that.
    pub fn must_have_ended(&self, started: Instant, time_limit: Option<Duration>) -> bool {
        (self.is_lost() || time_limit.is_some_and(|limit| started.elapsed() > limit)) && !self.is_completed()
    }

    /// Records that the handler has ended, although the job's task may go on.
    pub fn record_return(&self) {
        self.has_returned.store(true, SeqCst);
    }

    pub fn has_returned(&self) -> bool {
        self.has_returned.load(SeqCst)
    }

    /// Records that the lease has ended, or that the job was cancelled.
    pub fn lose(&self) {
        self.is_lost.store(true, SeqCst);
        self.enter(AttemptState::Interrupted);
        self.cancelled.notify_waiters();
    }

    pub fn is_lost(&self) -> bool {
        self.is_lost.load(SeqCst)
    }

    /// Records that the handler was dropped before it returned.
    pub fn record_drop(&self) {
        self.was_dropped.store(true, SeqCst);
        self.cancelled.notify_waiters();
    }

    /// Records that the attempt has ended without completing its job.
    pub fn record_failure(&self) {
        self.has_failed.store(true, SeqCst);
        self.cancelled.notify_waiters();
    }

    /// Returns whether the handler and what it has spawned should stop. A drop alone is no reason: if the handler or a
    /// hook has completed the job, no retry would finish that work.
    pub fn is_cancelled(&self) -> bool {
        self.is_lost() || self.is_overdue() || (self.was_dropped.load(SeqCst) && self.has_failed.load(SeqCst))
    }

    pub fn set_deadline(&self, deadline: Option<Instant>) {
        *lock(&self.deadline) = deadline;
    }

    /// Returns whether the attempt fails by its time limit, whatever the handler returns.
    pub fn is_overdue(&self) -> bool {
        let deadline = *lock(&self.deadline);
        deadline.is_some_and(|deadline| Instant::now() > deadline) && !self.may_be_completed()
    }

    pub fn record_finish(&self) {
        self.has_finished.store(true, SeqCst);
    }

    pub fn record_told(&self) {
        self.was_told.store(true, SeqCst);
    }

    pub fn record_hook_told(&self) {
        self.was_hook_told.store(true, SeqCst);
    }

    /// Returns whether an `Ok` may stand for only a part of the work. A hook can leave work out only by dropping the handler.
    pub fn was_told(&self) -> bool {
        self.was_told.load(SeqCst) || (self.was_hook_told.load(SeqCst) && !self.has_finished.load(SeqCst))
    }

    /// Checks the condition now, and whenever [`Self::is_cancelled`] may have changed.
    pub async fn wait_until(&self, condition: impl Fn() -> bool) {
        loop {
            let cancelled = self.cancelled.notified();
            if condition() {
                return;
            }
            cancelled.await;
        }
    }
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

impl Delivered {
    pub fn origin(&self) -> Origin<'_> {
        let Self { stored_at_ms, failures, deferrals, .. } = *self;
        Origin { message_id: self.key.message_id, queue: &self.queue, stored_at_ms, failures, deferrals }
    }
}
