//! Decides which messages of an ordered lease pay for a failure, with their retries and their deliveries.

use super::{Cursor, FailurePolicy, Returned, Status};
use crate::defaults::Preset;
use crate::options::Backoff;
use crate::types::Offset;

/// The reason with which a library returns a message whose completion was rolled back.
const UNDONE: &str = "undone";

/// What an ordered partition counts failures and deliveries for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Counting {
    /// The messages of a batch share one count of failures, as in Queen MQ. Each pays a delivery unless it is released.
    PerBatch,
    /// A message pays only for its own failures, as in a parallel partition.
    PerMessage,
}

/// Whether a subscriber has a lease, and what the subscribers of its group expect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Subscribers {
    /// A worker or a plain pop has it.
    None,
    /// All of them rely on order.
    Ordered,
    /// One of them expects parallel partitions.
    Unordered,
}

/// What a consumer has sent with the status `retry`.
#[derive(Clone, Copy, Debug)]
pub struct RetryRequest<'a> {
    /// Whether it has chosen a pause.
    pub has_delay: bool,
    /// Its word for the cause.
    pub reason: Option<&'a str>,
}

impl RetryRequest<'_> {
    /// Returns whether this is how a subscriber returns a failed batch. A deferral has a delay, and no reason.
    pub fn splits_batch(self) -> bool {
        !self.has_delay || self.reason.is_some()
    }
}

impl Counting {
    /// Returns how a queue counts. `of_http` is the preset that the database gives to the queues which HTTP creates.
    ///
    /// With a backoff, a shared count would double the pause for each failure of another message.
    pub fn of(preset: Preset, backoff: Backoff, of_http: impl FnOnce() -> Preset) -> Self {
        let is_as_in_queen_mq = preset == Preset::QueenMq && backoff == Backoff::None && of_http() == Preset::QueenMq;
        if is_as_in_queen_mq { Self::PerBatch } else { Self::PerMessage }
    }

    /// Returns the status that applies to a `retry`, which says whether it costs a delivery.
    ///
    /// Two kinds always cost one, because they would repeat for ever. Only `maxDeliveries` stops a handler whose completions are
    /// undone, and only the counted delivery makes the events of a subscriber's failed batch come one by one.
    pub fn status_of_retry(self, request: RetryRequest<'_>, subscribers: Subscribers) -> Status {
        match (self, subscribers) {
            (Self::PerMessage, Subscribers::None) if request.reason != Some(UNDONE) => Status::FreeRetry,
            _ if request.splits_batch() => Status::Retry,
            (Self::PerMessage, _) => Status::FreeRetry,
            // Such a subscriber relies on free deferrals, as in a parallel partition.
            (Self::PerBatch, Subscribers::Unordered) => Status::Release,
            (Self::PerBatch, _) => Status::Retry,
        }
    }
}

impl FailurePolicy {
    /// A conflating group gets a single message, whichever offset of its lease it names.
    fn tells_messages_apart(&self) -> bool {
        self.counting == Counting::PerMessage && !self.conflating
    }

    /// Returns how often the next message has failed, once all messages up to the offset `completed` are settled.
    pub(super) fn failures_behind(&self, cursor: &Cursor, completed: Offset) -> i32 {
        if self.tells_messages_apart() && completed > cursor.committed { 0 } else { cursor.retries }
    }

    /// Returns the message that `status` gives back for free, if the cursor's offset alone would not tell of it.
    pub(super) fn returned(&self, status: Status, completed: Offset, batch_end: Offset) -> Option<Returned> {
        let is_retried = status == Status::FreeRetry;
        let offset = if self.conflating { batch_end } else { completed + 1 };
        (is_retried || (self.conflating && status == Status::Release)).then_some(Returned { offset, is_retried })
    }

    /// Returns whether the messages behind a failed one get their delivery back. `reports` are the offsets and statuses of the call.
    ///
    /// A consumer that fails its whole lease does not know which message is bad. Unless [`super::Narrowing`] finds that one, all
    /// of them pay, so that `maxDeliveries` makes them come alone.
    pub(super) fn spares_followers(
        &self,
        mut reports: impl Iterator<Item = (Offset, Status)> + Clone,
        batch_end: Offset,
    ) -> bool {
        let fails_whole_lease =
            reports.clone().all(|(_, status)| status.is_failure()) && reports.any(|(offset, _)| offset == batch_end);
        self.tells_messages_apart() && !fails_whole_lease
    }
}

#[cfg(test)]
mod tests;
