//! Counts the messages of a queue by state, for the whole queue and for its consumer groups. A message is **settled**
//! for a group when the group has processed it successfully, or it has failed for the last time.

use crate::broker::inspect::behind::Backlog;
use crate::broker::position::progress::{GroupProgress, SlowestGroup, StoredRange};
use crate::error::Result;
use crate::pg::clock;
use crate::pg::table::Tables;
use crate::tables::partition::{self, Partition};
use crate::tables::queue::Queue;
use crate::tables::subscription::{self, Subscription};
use std::collections::BTreeSet;

/// The numbers of messages in all partitions of a queue, by state. Times are microseconds since 2000-01-01 UTC.
#[derive(Default)]
pub struct Depth {
    pub partitions: i64,
    pub messages: i64,
    /// Number of messages that still have to be processed and are not leased.
    pub pending: i64,
    pub processing: i64,
    pub oldest_pending_at: Option<i64>,
    pub partitions_with_lag: i64,
    /// Number of messages that consumers have not finished, which is `pending` plus `processing`.
    pub total_lag: i64,
    pub oldest_unsettled_at: Option<i64>,
    pub leases: BTreeSet<u128>,
    pub leased_partitions: i64,
    /// Number of messages that consumers have finished since the partitions were created.
    pub settled: i64,
    pub partitions_pending: i64,
    pub partitions_with_messages: i64,
    /// Only [`of_queue_and_groups`] fills it, for the groups.
    pub backlog: Backlog,
}

impl Depth {
    fn add(&mut self, tables: &Tables, stored: &mut StoredRange, progress: &GroupProgress) {
        let lag = progress.pending + progress.processing;
        let earlier = |one: Option<i64>, other: Option<i64>| one.into_iter().chain(other).min();
        self.partitions += 1;
        self.messages += stored.last - stored.first + 1;
        self.partitions_with_messages += i64::from(stored.last >= stored.first);
        self.pending += progress.pending;
        self.processing += progress.processing;
        self.total_lag += lag;
        self.settled += stored.last + 1 - lag;
        self.leases.extend(&progress.leases);
        self.leased_partitions += i64::from(progress.lease.is_some());
        if lag > 0 {
            self.partitions_with_lag += 1;
            self.oldest_unsettled_at = earlier(self.oldest_unsettled_at, stored.oldest_unsettled_at(tables, progress));
        }
        if progress.pending > 0 {
            self.partitions_pending += 1;
            self.oldest_pending_at = earlier(self.oldest_pending_at, stored.stored_at(tables, progress.first_pending));
        }
    }
}

/// Counts the messages of a queue by state for one consumer group. Ignores partitions that the group does not read.
pub fn of_group(tables: &Tables, queue: &Queue, group: &Subscription) -> Result<Depth> {
    let (now, mut depth) = (clock::now(), Depth::default());
    each_partition(tables, queue, |partition, stored| {
        if let Some(progress) = GroupProgress::read(tables, queue, group, partition, stored, now)? {
            depth.add(tables, stored, &progress);
        }
        Ok(())
    })?;
    Ok(depth)
}

/// Counts the messages of a queue by state, using in each partition the progress of the consumer group that is furthest
/// behind there ([`SlowestGroup`]).
pub fn of_queue(tables: &Tables, queue: &Queue) -> Result<Depth> {
    count(tables, queue, &subscription::of_queue(tables, queue.qid), |_, _, _| {})
}

/// Counts the messages of a queue, both for the queue as a whole and for each of its consumer groups.
pub fn of_queue_and_groups(tables: &Tables, queue: &Queue) -> Result<(Depth, Vec<(Subscription, Depth)>)> {
    let groups = subscription::of_queue(tables, queue.qid);
    let mut depths: Vec<Depth> = groups.iter().map(|_| Depth::default()).collect();
    let whole = count(tables, queue, &groups, |n, stored, progress| {
        depths[n].add(tables, stored, progress);
        depths[n].backlog.add(tables, queue, stored, progress);
    })?;
    Ok((whole, groups.into_iter().zip(depths).collect()))
}

/// Counts the messages of a queue by state, for the queue as a whole. Also passes each consumer group's progress in
/// each partition that it reads to the callback `visit`, along with the group's index in the slice `groups`.
fn count(
    tables: &Tables,
    queue: &Queue,
    groups: &[Subscription],
    mut visit: impl FnMut(usize, &mut StoredRange, &GroupProgress),
) -> Result<Depth> {
    let (now, mut depth) = (clock::now(), Depth::default());
    each_partition(tables, queue, |partition, stored| {
        let mut slowest = SlowestGroup::default();
        for (n, group) in groups.iter().enumerate() {
            if let Some(progress) = GroupProgress::read(tables, queue, group, partition, stored, now)? {
                visit(n, stored, &progress);
                slowest.consider(group, progress);
            }
        }
        let progress = slowest.progress(stored);
        depth.add(tables, stored, &progress);
        Ok(())
    })?;
    Ok(depth)
}

/// Calls `visit` with each partition of a queue, sorted by the partitions' primary key (`pid`).
pub fn each_partition(
    tables: &Tables,
    queue: &Queue,
    mut visit: impl FnMut(&Partition, &mut StoredRange) -> Result<()>,
) -> Result<()> {
    for partition in partition::all(tables, queue.qid) {
        visit(&partition, &mut StoredRange::read(tables, partition.pid))?;
        pgrx::check_for_interrupts!();
    }
    Ok(())
}
