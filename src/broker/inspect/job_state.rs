//! Tells what a consumer group has done with one message, without locks and without writing.
//!
//! Each place is read after the one from which a message moves there, so a message that moves meanwhile is not missed.

use crate::broker::groups::subscribe;
use crate::broker::outcomes::job_id::{self, Job, Replacements};
use crate::broker::position::Consumer;
use crate::broker::position::progress::State;
use crate::broker::produce::pending;
use crate::broker::storage::find_message;
use crate::error::{ErrorKind, Result};
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::message_fate::{self, Event};
use crate::tables::queue::{self, Queue};
use crate::tables::subscription::{self, QUEUE_MODE};
use crate::tables::{outcome, segment, timer};
use queen_core::jobs::outcome::Outcome;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum JobState {
    Scheduled,
    Waiting,
    Running,
    Done,
    Dead,
    Unknown,
}

impl JobState {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Scheduled => "scheduled",
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Done => "done",
            Self::Dead => "dead",
            Self::Unknown => "unknown",
        }
    }
}

/// Returns the state of a message for a group. A dead letter that was replayed has the state of its replay.
///
/// # Errors
/// Returns `InvalidArgument` for the default group if only named groups read the queue.
pub fn of(tables: &Tables, asked: &Job) -> Result<JobState> {
    let visit = |job: &Job| {
        if pending::contains(job.tenant, &job.queue, job.message_id) {
            return Ok(JobState::Waiting);
        }
        if timer::has_message(job.tenant, &job.queue, job.message_id) {
            return Ok(JobState::Scheduled);
        }
        let Some(queue) = queue::find(tables, job.tenant, &job.queue)? else { return Ok(JobState::Unknown) };
        let group = job.one_group(tables)?;
        let last_event = || message_fate::last_event(job.tenant, &job.queue, Some(&group), job.message_id);
        match in_queue(tables, &queue, job.message_id, &group) {
            // The caller has not chosen the queue of a replay.
            Err(e) if e.kind == ErrorKind::InvalidArgument && job.message_id != asked.message_id => {
                Ok(JobState::Unknown)
            }
            Ok(JobState::Done | JobState::Dead) if matches!(last_event(), Some(Event::Cancelled(_))) => {
                Ok(JobState::Unknown)
            }
            state => state,
        }
    };
    job_id::resolve(tables, asked, Replacements::Follow, visit, |state| {
        matches!(state, JobState::Done | JobState::Dead | JobState::Unknown)
    })
}

fn in_queue(tables: &Tables, queue: &Queue, message_id: u128, name: &str) -> Result<JobState> {
    let Some((partition, offset)) = find_message::in_queue(tables, queue.qid, message_id)? else {
        let is_dead = message_fate::death(queue.tenant, &queue.name, message_id, Some(name)).is_some();
        return Ok(if is_dead { JobState::Dead } else { JobState::Unknown });
    };
    let Some(group) = subscription::find(tables, queue.qid, name) else { return without_group(tables, queue, name) };
    let is_cancelled =
        || outcome::find(tables, group.gid, partition.pid, offset).is_some_and(|end| end.outcome == Outcome::Cancelled);
    Ok(match (Consumer { tables, queue, partition: &partition, group: &group }).delivery_state_of(offset) {
        State::Unsettled(delivery) if delivery.is_leased(clock::now()) => JobState::Running,
        State::Unsettled(_) | State::Unreceived => JobState::Waiting,
        State::Settled if is_cancelled() => JobState::Unknown,
        State::Settled => {
            let Some(stored) = segment::holding(tables, partition.pid, offset) else {
                // Retention has just removed it.
                return in_queue(tables, queue, message_id, name);
            };
            let frame = stored.frame(offset)?;
            let frame = frame.as_frame();
            match message_fate::is_dead_letter(tables, partition.id, &frame.transaction_id_text(), Some(offset), name) {
                true => JobState::Dead,
                false => JobState::Done,
            }
        }
    })
}

/// Returns the state of a stored message for a group that does not exist.
fn without_group(tables: &Tables, queue: &Queue, name: &str) -> Result<JobState> {
    let groups = subscription::of_queue(tables, queue.qid);
    // The group's first pop may be in an open transaction.
    if groups.is_empty() || groups.iter().any(|group| group.name == name) {
        return Ok(JobState::Waiting);
    }
    if name != QUEUE_MODE {
        return Ok(JobState::Unknown);
    }
    Err(subscribe::group_is_needed(queue, &groups))
}
