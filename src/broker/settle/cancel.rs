//! Cancels single messages for a consumer group.

use super::parallel;
use crate::broker::dead_letters;
use crate::broker::groups::subscribe;
use crate::broker::outcomes::job_id::{self, AfterSkip, Job};
use crate::broker::position::Consumer;
use crate::broker::position::parallel::{HeldReceived, taker_of, wait_for_switch};
use crate::broker::position::progress::State;
use crate::broker::produce::timer::store_if_put_off;
use crate::broker::produce::{kept_duplicates, own_pushes};
use crate::broker::rights::{self, Right};
use crate::broker::storage::{delivery_hints, find_message};
use crate::error::{ErrorKind, Result, error};
use crate::pg::commit::transaction;
use crate::pg::process::{clock, interrupts};
use crate::pg::rows::table::Tables;
use crate::pg::values::row::{IfLocked, Lock};
use crate::settings;
use crate::tables::dead_letters::dlq_event;
use crate::tables::flows::{flow, flow_wait};
use crate::tables::outcomes::outcome;
use crate::tables::position::delivery::{self, Delivery};
use crate::tables::produce::timer;
use crate::tables::queues::queue;
use queen_core::id;
use queen_core::jobs::outcome::Outcome;
use queen_core::types::{MessageId, Offset, TenantId};
use serde_json::json;

/// The outcome of [`cancel`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CancelResult {
    /// No consumer of the group was processing the message, and none will process it.
    Cancelled,
    /// A consumer was processing the message, and has lost its lease on it.
    Running,
    /// A transaction that is still open has popped the message, so [`cancel`] has changed nothing.
    InOpenTransaction,
    /// The consumer group has already completed or skipped the message, or its dead letter is closed.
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
pub fn cancel(tables: &Tables, asked: &Job) -> Result<CancelResult> {
    let visit = |job: &Job| cancel_job(tables, job);
    job_id::resolve(tables, asked, AfterSkip::FollowReplay, visit, |result| {
        matches!(result, CancelResult::Done | CancelResult::Unknown)
    })
}

/// A [kept duplicate](kept_duplicates) and its original are one job, and the caller knows only one of their ids.
fn cancel_job(tables: &Tables, job: &Job) -> Result<CancelResult> {
    let group = job.one_group(tables)?;
    let cancel = |message_id| cancel_message(tables, job.tenant, &job.queue, message_id, &group);
    let result = cancel(job.message_id)?;
    let other = match result {
        CancelResult::Cancelled => None,
        CancelResult::Unknown => kept_duplicates::original_of(job.message_id).map(|original| original.message_id),
        // A consumer has got the original, so the duplicate is a message of its own.
        _ => kept_duplicates::of(job.message_id),
    };
    Ok(match (result, other.map(cancel).transpose()?) {
        (CancelResult::Unknown, Some(other)) | (CancelResult::Done, Some(other @ CancelResult::Cancelled)) => other,
        _ => result,
    })
}

fn cancel_message(
    tables: &Tables,
    tenant: TenantId,
    queue: &str,
    message_id: MessageId,
    group: &str,
) -> Result<CancelResult> {
    rights::require_by_id("message", &[Right::Push], queue, None)?;
    own_pushes::before_settling(tenant, queue, message_id)?;
    store_if_put_off(tables, tenant, queue, message_id)?;
    let mut result = CancelResult::Unknown;
    // A flow's last job becomes a timer, so look for it first.
    let was_scheduled =
        flow::cancel(tenant, queue, Some(message_id)) > 0 || timer::delete_message(tenant, queue, message_id);
    if was_scheduled {
        result = CancelResult::Cancelled;
    } else if let Some(queue) = queue::find(tables, tenant, queue)?
        && let Some((partition, offset)) = find_message::in_queue(tables, queue.qid, message_id)?
        && let Some(group) = subscribe::for_cancel(tables, &queue, group)?
    {
        result = settle(&Consumer { tables, queue: &queue, partition: &partition, group: &group }, offset)?;
        if matches!(result, CancelResult::Cancelled | CancelResult::Running) {
            let actor = settings::actor()?;
            outcome::record(tables, group.gid, partition.pid, offset, offset, Outcome::Cancelled, Some(&actor));
        }
    }
    if matches!(result, CancelResult::Cancelled | CancelResult::Running) {
        transaction::require_durable();
        flow_wait::wake_for(tenant, queue, [message_id]);
        let mut detail = json!({"consumerGroup": group, "messageId": id::format(message_id), "was": result.as_str()});
        if was_scheduled {
            detail["scheduled"] = true.into();
        }
        dlq_event::note("message_cancelled", None, Some(queue), &detail);
    }
    // A dead letter outlives its message, and after a seek that can be unsettled again.
    let was_dead = !was_scheduled
        && result != CancelResult::InOpenTransaction
        && dead_letters::cancel::of_message(tables, tenant, queue, message_id, group)?;
    Ok(if was_dead && result != CancelResult::Running { CancelResult::Cancelled } else { result })
}

/// Settles the message at `offset`. Waits for a transaction that cancels or acknowledges it or one of its neighbours, but
/// not for one that has popped it.
fn settle(consumer: &Consumer<'_>, offset: Offset) -> Result<CancelResult> {
    let (tables, (gid, pid)) = (consumer.tables, consumer.ids());
    let is_parallel = consumer.is_parallel();
    // A cancel may leave room below a limit, and pops get the messages before it only after its commit.
    transaction::wake_consumers(consumer.queue.qid);
    loop {
        let held = is_parallel.then(|| HeldReceived::lock(consumer, IfLocked::Wait)).flatten();
        let is_held = held.is_some();
        if held.is_some_and(|held| skip_unreceived(consumer, held, offset)) {
            return Ok(CancelResult::Cancelled);
        }
        let (stored, attempts) = match consumer.state_of(offset) {
            State::Settled => return Ok(CancelResult::Done),
            State::Unsettled(delivery) => (delivery.tid.map(|_| delivery), delivery.attempts),
            State::Unreceived => (None, 0),
        };
        let is_popped = || {
            let uncommitted = delivery::uncommitted(tables, gid, pid);
            uncommitted.iter().any(|one| one.contains(offset) && one.attempts > attempts)
        };
        if let Some(delivery) = &stored {
            let lock = match delivery::lock(tables, delivery, IfLocked::Skip) {
                Lock::Busy if is_popped() => return Ok(CancelResult::InOpenTransaction),
                Lock::Busy => delivery::lock(tables, delivery, IfLocked::Wait),
                other => other,
            };
            if lock == Lock::Held {
                parallel::remove(consumer, delivery, &[offset].into());
                let is_running = delivery.is_leased(clock::now());
                return Ok(if is_running { CancelResult::Running } else { CancelResult::Cancelled });
            }
        } else if let Some(other) = is_parallel.then(|| taker_of(consumer, offset)).flatten() {
            if is_popped() {
                return Ok(CancelResult::InOpenTransaction);
            }
            other.wait();
        } else if is_parallel && wait_for_switch(consumer) {
            continue;
        } else if !is_held {
            let problem = "the message is in an ordered partition, in which single messages cannot be cancelled";
            return Err(error(ErrorKind::InvalidArgument, problem).with_hint(match is_parallel {
                true => "The partition becomes parallel when its current lease ends. Try again then.",
                false if consumer.group.has_own("parallel") => {
                    "Set the group's option parallel to \"all\" with queen.configure_group, if it needs no order."
                }
                false => "Set the queue's option parallel to \"all\", if its messages need no order.",
            }));
        }
        interrupts::check();
    }
}

/// Maximum number of deliveries for the messages before a cancelled one. Only one consumer at a time can lock a delivery,
/// so more rows let more consumers work.
pub(super) const MAX_EARLIER_ROWS: i64 = 100;

/// Moves the position past a message that no pop has, and lists the unread messages before it for later pops. Returns
/// `false` if the group has received the message, or will pass it.
fn skip_unreceived(consumer: &Consumer<'_>, mut held: HeldReceived<'_>, offset: Offset) -> bool {
    let ((gid, pid), now, first) = (consumer.ids(), clock::now(), held.received.upto + 1);
    // A replay ahead of the position is settled if it is for another group, or has run in the place of its original.
    let is_open = !consumer.foreign_replays().contains(offset) || !matches!(consumer.state_of(offset), State::Settled);
    let is_rolled_back = is_open && held.rolled_back.iter().any(|&(first, last)| (first..=last).contains(&offset));
    let is_unread = is_open && offset >= first;
    if is_rolled_back {
        held.received.take_back(offset, offset);
    } else if is_unread {
        held.received.take_upto(offset);
        let size = 1 + (offset - first) / MAX_EARLIER_ROWS;
        for first in first.through(offset - 1).step_by(size as usize) {
            delivery::insert(consumer.tables, &Delivery::new(gid, pid, now, first, (first + size - 1).min(offset - 1)));
        }
        delivery_hints::add(consumer.tables, consumer.group, pid, clock::now());
    }
    delivery_hints::write_position(consumer, &held);
    is_rolled_back || is_unread
}
