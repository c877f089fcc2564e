//! Counts the messages of a queue by state, for the whole queue and for its consumer groups. A message is **settled**
//! for a group when the group has processed it successfully, or it has failed for the last time.

use crate::broker::inspect::behind::Backlog;
use crate::broker::position::Consumer;
use crate::broker::position::progress::{GroupProgress, RestingCursors, SlowestGroup, StoredRange};
use crate::error::Result;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::partition;
use crate::tables::queue::Queue;
use crate::tables::removed_messages;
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
    /// Number of messages that consumers have finished since the queue was created.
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
    let (_, mut of_groups) = count(tables, queue, std::slice::from_ref(group), Wanted::Groups)?;
    Ok(of_groups.pop().unwrap_or_default())
}

/// Counts the messages of a queue by state, using in each partition the progress of the consumer group that is furthest
/// behind there ([`SlowestGroup`]).
pub fn of_queue(tables: &Tables, queue: &Queue) -> Result<Depth> {
    Ok(count(tables, queue, &subscription::one_per_name(tables, queue.qid), Wanted::Queue)?.0)
}

/// Counts the messages of a queue, both for the queue as a whole and for each of its consumer groups.
pub fn of_queue_and_groups(tables: &Tables, queue: &Queue) -> Result<(Depth, Vec<(Subscription, Depth)>)> {
    let groups = subscription::one_per_name(tables, queue.qid);
    let (whole, depths) = count(tables, queue, &groups, Wanted::All)?;
    Ok((whole, groups.into_iter().zip(depths).collect()))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Queue,
    Groups,
    /// Both, and the backlogs of the groups.
    All,
}

/// How often [`count`] begins again because housekeeping has removed partitions meanwhile.
const RECOUNTS: usize = 2;
/// Number of partitions whose cursors one index scan reads.
const PAGE: usize = 256;

/// Returns the depth of the queue, and that of each group.
fn count(tables: &Tables, queue: &Queue, groups: &[Subscription], wanted: Wanted) -> Result<(Depth, Vec<Depth>)> {
    let (mut removed, mut recounts) = (removed_messages::of_queue(tables, queue.qid), 0);
    loop {
        let (mut whole, mut of_groups) = count_partitions(tables, queue, groups, wanted)?;
        let before = std::mem::replace(&mut removed, removed_messages::of_queue(tables, queue.qid));
        if before == removed || recounts == RECOUNTS {
            whole.settled += before;
            let readers = of_groups.iter_mut().zip(groups).filter(|(_, group)| group.registered);
            readers.for_each(|(depth, _)| depth.settled += before);
            return Ok((whole, of_groups));
        }
        recounts += 1;
    }
}

fn count_partitions(
    tables: &Tables,
    queue: &Queue,
    groups: &[Subscription],
    wanted: Wanted,
) -> Result<(Depth, Vec<Depth>)> {
    let (now, mut whole) = (clock::now(), Depth::default());
    let mut of_groups: Vec<Depth> = groups.iter().map(|_| Depth::default()).collect();
    let mut page = partition::after(tables, queue.qid, 0, PAGE);
    while let Some(last) = page.last() {
        let resting: Vec<_> = groups.iter().map(|group| RestingCursors::read(tables, group, &page)).collect();
        for partition in &page {
            let (mut stored, mut slowest) = (StoredRange::read(tables, partition.pid), SlowestGroup::default());
            for ((group, depth), resting) in groups.iter().zip(&mut of_groups).zip(&resting) {
                let consumer = Consumer { tables, queue, partition, group };
                let Some(progress) = resting.progress(&consumer, &stored, now)? else { continue };
                if wanted != Wanted::Queue {
                    depth.add(tables, &mut stored, &progress);
                }
                if wanted == Wanted::All {
                    depth.backlog.add(tables, &group.options(queue), &mut stored, &progress);
                }
                slowest.consider(group, progress);
            }
            if wanted != Wanted::Groups {
                let progress = slowest.progress(&stored);
                whole.add(tables, &mut stored, &progress);
            }
            pgrx::check_for_interrupts!();
        }
        page = if page.len() == PAGE { partition::after(tables, queue.qid, last.pid, PAGE) } else { Vec::new() };
    }
    Ok((whole, of_groups))
}
