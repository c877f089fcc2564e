//! Gives the report of [`Job::present`] in the words of `queen.job_state`, which knows only single groups.

use crate::broker::groups::subscribe;
use crate::broker::outcomes::job_id::{self, AfterSkip, Job};
use crate::broker::rights;
use crate::error::Result;
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::{self, QUEUE_MODE};
use crate::tables::outcomes::message_fate::{self, Event};
use crate::tables::queues::queue;
use queen_core::jobs::lifecycle::{Report, Traces};

/// Returns the state of a message for a group. A dead letter that was replayed has the state of its replay.
///
/// # Errors
/// Returns `InvalidArgument` for the default group if only named groups read the queue.
pub fn of(tables: &Tables, asked: &Job) -> Result<&'static str> {
    let visit = |job: &Job| {
        let name = job.one_group(tables)?;
        rights::require_by_id("message", rights::READ, &job.queue, Some(&name))?;
        let report = Job { group: Some(name.clone()), ..job.clone() }.present(tables)?;
        let Some(queue) = queue::find(tables, job.tenant, &job.queue)? else {
            return Ok((report.job_state(Traces::default), report));
        };
        // The list includes a group whose first pop is in an open transaction.
        let groups = if report.is_unread { subscription::of_queue(tables, queue.qid) } else { Vec::new() };
        if groups.is_empty() || groups.iter().any(|group| group.name == name) {
            return Ok((report.job_state(|| traces(job, &name)), report));
        }
        // The caller has not chosen the queue of a replay.
        if name == QUEUE_MODE && job.message_id == asked.message_id {
            return Err(subscribe::group_is_needed(&queue, &groups));
        }
        Ok(("unknown", Report::default()))
    };
    let (word, _) =
        job_id::resolve(tables, asked, AfterSkip::Stay, visit, |(_, report)| !report.stage.is_unfinished())?;
    Ok(word)
}

fn traces(job: &Job, group: &str) -> Traces {
    let has_dead_letter = message_fate::death(job.tenant, &job.queue, job.message_id, Some(group)).is_some();
    let last_event = message_fate::last_event(job.tenant, &job.queue, Some(group), job.message_id);
    Traces { has_dead_letter, was_cancelled: matches!(last_event, Some(Event::Cancelled(_))) }
}
