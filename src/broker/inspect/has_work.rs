//! Tells whether a group has an unsettled message, and stops at the first.

use crate::broker::inspect::idle;
use crate::broker::position::progress::{GroupProgress, StoredRange};
use crate::error::Result;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::delivery_hint::{self, PARKED};
use crate::tables::partition::{self, Partition};
use crate::tables::queue::Queue;
use crate::tables::subscription::Subscription;
use std::collections::BTreeSet;

/// Number of hints that are tried before all are read.
const FIRST_HINTS: usize = 16;

pub fn has_unsettled(tables: &Tables, queue: &Queue, group: &Subscription) -> Result<bool> {
    let partitions = |pids: BTreeSet<i64>| pids.into_iter().filter_map(|pid| partition::by_pid(tables, pid));
    let first_hints = delivery_hint::between(tables, group.gid, (i64::MIN, PARKED), None, FIRST_HINTS);
    if is_in_any(tables, queue, group, partitions(first_hints.iter().map(|(hint, _)| hint.pid).collect()))? {
        return Ok(true);
    }
    let survey = idle::survey_work(tables, queue.qid, std::slice::from_ref(group));
    // The hints come once more, because a job that has ended since the survey may have pushed another.
    Ok(is_in_any(tables, queue, group, survey.active())?
        || is_in_any(tables, queue, group, partitions(delivery_hint::partitions(tables, group.gid)))?)
}

fn is_in_any(
    tables: &Tables,
    queue: &Queue,
    group: &Subscription,
    partitions: impl Iterator<Item = Partition>,
) -> Result<bool> {
    for partition in partitions {
        pgrx::check_for_interrupts!();
        let stored = StoredRange::read(tables, partition.pid);
        let progress = GroupProgress::read(tables, queue, group, &partition, &stored, clock::now())?;
        if progress.is_some_and(|progress| progress.pending + progress.processing > 0) {
            return Ok(true);
        }
    }
    Ok(false)
}
