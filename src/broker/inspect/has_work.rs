//! Tells whether a group has an unsettled message, and stops at the first. Those of a blocked key do not count.

use crate::broker::inspect::idle;
use crate::broker::position::progress::{GroupProgress, StoredRange};
use crate::error::Result;
use crate::pg::process::{clock, interrupts};
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::Subscription;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::delivery_hint::{self, LATEST};
use crate::tables::storage::partition::{self, Partition};
use queen_core::types::{PartitionNo, Timestamp};
use std::collections::BTreeSet;

/// Number of hints that are tried before all are read.
const FIRST_HINTS: usize = 16;

pub fn has_unsettled(tables: &Tables, queue: &Queue, group: &Subscription) -> Result<bool> {
    let partitions = |pids: BTreeSet<PartitionNo>| pids.into_iter().filter_map(|pid| partition::by_pid(tables, pid));
    let first_hints = delivery_hint::between(tables, group.gid, (Timestamp::MIN, LATEST), None, FIRST_HINTS);
    if is_in_any(
        tables,
        queue,
        group,
        partitions(first_hints.iter().filter_map(|(hint, _)| hint.target.partition()).collect()),
    )? {
        return Ok(true);
    }
    let hinted = || delivery_hint::unblocked_targets(tables, group.gid);
    // A survey would visit all blocked keys. The hints are enough, unless a sweep or a review stands for further partitions.
    let complete_hints = (group.registered && group.may_have_blocked_keys())
        .then(hinted)
        .filter(|hinted| hinted.sweep_after.is_none() && !hinted.has_review);
    let has_found = match complete_hints {
        Some(hinted) => is_in_any(tables, queue, group, partitions(hinted.partitions))?,
        None => {
            let survey = idle::survey_work(tables, queue.qid, std::slice::from_ref(group));
            is_in_any(tables, queue, group, survey.active())?
        }
    };
    // The hints come once more, because a job that has ended meanwhile may have pushed another.
    Ok(has_found || is_in_any(tables, queue, group, partitions(hinted().partitions))?)
}

fn is_in_any(
    tables: &Tables,
    queue: &Queue,
    group: &Subscription,
    partitions: impl Iterator<Item = Partition>,
) -> Result<bool> {
    for partition in partitions {
        interrupts::check();
        let stored = StoredRange::read(tables, partition.pid);
        let progress = GroupProgress::read(tables, queue, group, &partition, &stored, clock::now())?;
        if progress
            .is_some_and(|progress| progress.pending + progress.processing > 0 && progress.due.blocked_since.is_none())
        {
            return Ok(true);
        }
    }
    Ok(false)
}
