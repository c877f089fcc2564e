//! Cancels single messages for a consumer group.

use crate::broker::consume::claim::settle_unreceived;
use crate::broker::groups::subscribe;
use crate::broker::inspect::find_message;
use crate::broker::position::progress::{ReceivedMessages, start_of};
use crate::broker::settle::acks;
use crate::error::{ErrorKind, Result, error};
use crate::pg::table::Tables;
use crate::pg::{clock, transaction};
use crate::tables::parallel_cursor::is_parallel;
use crate::tables::partition::{self, Partition};
use crate::tables::queue::{self, Queue};
use crate::tables::subscription::Subscription;
use crate::tables::{cursor, dlq_event, timer};
use queen_core::id;
use serde_json::json;

/// How long past its delivery time [`cancel`] can still find a scheduled message, in microseconds. A scheduled message
/// can be overdue because its encryption key is missing, for example.
const MAX_POSTPONED: i64 = 365 * 86_400_000_000;

/// The outcome of [`cancel`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CancelResult {
    /// No consumer of the group was processing the message, and none will process it.
    Cancelled,
    /// A consumer was processing the message, and has lost its lease on it.
    Running,
    /// A transaction that is still open has popped the message, so [`cancel`] has changed nothing.
    InOpenTransaction,
    /// The consumer group has already completed or skipped the message, or the message has failed for the last time.
    Done,
    Unknown,
}

impl CancelResult {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cancelled => "cancelled",
            Self::Running | Self::InOpenTransaction => "running",
            Self::Done => "done",
            Self::Unknown => "unknown",
        }
    }
}

/// Cancels a message for a consumer group, even if a consumer is processing it. If the message is scheduled and not yet
/// in its queue, deletes it.
///
/// # Errors
/// Returns `InvalidArgument` if the message is in a partition whose messages the group must finish in order, or if
/// `group` is the default group and only named groups read the queue.
pub fn cancel(tables: &Tables, tenant: u128, queue: &str, message_id: u128, group: &str) -> Result<CancelResult> {
    let mut result = CancelResult::Unknown;
    if timer::delete_message(tenant, queue, message_id, 0) {
        result = CancelResult::Cancelled;
    } else if let Some(queue) = queue::find(tables, tenant, queue)?
        && let Some((partition, offset)) = find(tables, &queue, message_id)?
    {
        if let Some(group) = subscribe::for_cancel(tables, &queue, group)? {
            result = settle(tables, &queue, &partition, &group, offset)?;
        }
    } else if timer::delete_message(tenant, queue, message_id, MAX_POSTPONED) {
        result = CancelResult::Cancelled;
    }
    if matches!(result, CancelResult::Cancelled | CancelResult::Running) {
        transaction::require_durable();
        let detail = json!({"consumerGroup": group, "messageId": id::format(message_id), "was": result.as_str()});
        dlq_event::note("message_cancelled", None, Some(queue), &detail);
    }
    Ok(result)
}

fn find(tables: &Tables, queue: &Queue, message_id: u128) -> Result<Option<(Partition, i64)>> {
    for partition in partition::all(tables, queue.qid) {
        if let Some(found) = find_message::by_id(tables, partition.pid, message_id)? {
            return Ok(Some((partition, found.offset)));
        }
    }
    Ok(None)
}

fn settle(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    group: &Subscription,
    offset: i64,
) -> Result<CancelResult> {
    let (gid, pid) = (group.gid, partition.pid);
    let in_order = |hint| {
        let settled = match cursor::newest(tables, gid, pid) {
            Some(cursor) => cursor.committed,
            None => start_of(tables, group, partition)?,
        };
        if offset <= settled {
            return Ok(CancelResult::Done);
        }
        let problem = "the message is in an ordered partition, in which single messages cannot be cancelled";
        Err(error(ErrorKind::InvalidArgument, problem).with_hint(hint))
    };
    if !is_parallel(queue, partition, group) {
        return in_order("Set the queue's option parallel to \"all\", if its messages need no order.");
    }
    if settle_unreceived(tables, queue, partition, group, offset)? {
        // Wake waiting consumers at commit, because until then they cannot pop the messages that precede the cancelled
        // one.
        transaction::wake_consumers(queue.qid);
        return Ok(CancelResult::Cancelled);
    }
    loop {
        let Some(received) = ReceivedMessages::read(tables, gid, pid) else {
            return in_order("The partition becomes parallel when its current lease ends. Try again then.");
        };
        let unsettled = received.unsettled.iter().find(|one| (one.first..=one.last).contains(&offset));
        let Some(delivery) = unsettled else { return Ok(CancelResult::Done) };
        if delivery.tid.is_none() {
            return Ok(CancelResult::InOpenTransaction);
        }
        let is_leased = delivery.is_leased(clock::now());
        if acks::parallel::complete_one(tables, delivery, offset) {
            // Wake waiting consumers, because cancelling the message may bring their group below its concurrency limit.
            transaction::wake_consumers(queue.qid);
            return Ok(if is_leased { CancelResult::Running } else { CancelResult::Cancelled });
        }
    }
}
