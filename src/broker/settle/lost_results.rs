//! Turns the completion of a member into a dead letter if its result cannot be stored, and its flow's last job relies on it.
//! Otherwise that job would fail in every replay, and the member could never run again.

use super::failure::Ack;
use crate::broker::position::Consumer;
use crate::error::Result;
use crate::pg::commit::transaction;
use crate::tables::flows::{flow, flow_member};
use crate::tables::storage::segment;
use queen_core::delivery::ack::Status;
use queen_core::jobs::outcome::JobResult;
use queen_core::types::{LeaseId, Offset};

const REASON: &str = "flow_needs_result";

/// Returns the offset of a leased message, given its transaction id.
type FindLeased = fn(&Consumer<'_>, LeaseId, &str) -> Result<Option<Offset>>;

/// Returns `None` if the acknowledgments stay as they are.
#[inline]
pub fn as_failures<'a>(
    consumer: &Consumer<'_>,
    lease: Option<LeaseId>,
    acks: &[Ack<'a>],
    find: FindLeased,
) -> Result<Option<Vec<Ack<'a>>>> {
    match lease {
        // A transaction block may commit the job's work with the completion, and a replay would repeat that work.
        Some(lease) if acks.iter().any(|ack| problem_of(ack).is_some()) && !transaction::is_block() => {
            acks.iter().map(|&ack| as_failure(consumer, lease, ack, find)).collect::<Result<_>>().map(Some)
        }
        _ => Ok(None),
    }
}

fn problem_of<'a>(ack: &Ack<'a>) -> Option<&'a str> {
    match ack.result {
        Some(JobResult::Problem(problem)) if ack.status == Status::Completed => Some(problem),
        _ => None,
    }
}

#[cold]
fn as_failure<'a>(consumer: &Consumer<'_>, lease: LeaseId, ack: Ack<'a>, find: FindLeased) -> Result<Ack<'a>> {
    Ok(match problem_of(&ack) {
        error @ Some(_) if is_result_needed(consumer, lease, ack.transaction_id, find)? => {
            Ack { status: Status::DeadLetter, error, reason: Some(REASON), result: None, ..ack }
        }
        _ => ack,
    })
}

fn is_result_needed(consumer: &Consumer<'_>, lease: LeaseId, transaction_id: &str, find: FindLeased) -> Result<bool> {
    let Consumer { tables, queue, partition, group } = *consumer;
    if !flow_member::any_in(tables, queue.tenant, &queue.name) {
        return Ok(false);
    }
    let Some(offset) = find(consumer, lease, transaction_id)? else { return Ok(false) };
    let Some(stored) = segment::holding(tables, partition.pid, offset) else { return Ok(false) };
    let listed = flow_member::of_message(tables, queue.tenant, &queue.name, stored.frame(offset)?.as_frame().id);
    Ok(listed
        .iter()
        .filter_map(|(_, one)| flow::find(one.tenant, one.flow_id))
        .any(|flow| flow.keeps_members && flow.awaits_success && flow.group.is_none_or(|name| name == group.name)))
}
