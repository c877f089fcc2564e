//! Reads the progress in neighbouring partitions with one index scan of each table, in place of lookups for each partition.
//! Whatever those scans leave open is still looked up.

use super::{GroupProgress, Progress, StoredRange};
use crate::broker::position::{Consumer, Position};
use crate::pg::process::interrupts;
use crate::pg::rows::index_scan::LatestSnapshot;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter_state::FailureTimes;
use crate::tables::dead_letters::{group_replay, substitute};
use crate::tables::groups::subscription::Subscription;
use crate::tables::position::{cursor, parallel_cursor};
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition::Partition;
use crate::tables::storage::partition_summary::Summary;
use queen_core::types::{PartitionNo, Timestamp};
use std::ops::RangeInclusive;

/// Below this number of partitions, scans save nothing.
const FEWEST: usize = 8;
/// With so many replays for each partition, lookups are cheaper than a scan.
const MAX_REPLAYS: usize = 4;
/// Number of positions that are in memory at once.
const MAX_POSITIONS: usize = 16_384;

/// Calls `visit` for each partition, with what [`GroupProgress::read`] returns for each group. `partitions`, and the valid
/// `summaries` that some of them have, are in the order of their keys.
pub fn each_of_neighbours(
    tables: &Tables,
    queue: &Queue,
    groups: &[Subscription],
    partitions: &[Partition],
    summaries: &[Summary],
    now: Timestamp,
    mut visit: impl FnMut(&mut StoredRange, &mut [Option<GroupProgress>]),
) {
    let mut summaries = summaries.iter().peekable();
    let mut stored_in = |&Partition { pid, .. }: &Partition| {
        while summaries.next_if(|one| one.pid < pid).is_some() {}
        summaries.next_if(|one| one.pid == pid).map_or_else(|| StoredRange::read(tables, pid), StoredRange::of_summary)
    };
    let mut received: Vec<Progress> = Vec::new();
    let mut counted = Vec::new();
    for page in partitions.chunks((MAX_POSITIONS / groups.len().max(1)).max(FEWEST)) {
        // The messages come first, so that the scans see the mark of each replay among them.
        let ranges: Vec<_> = page.iter().map(&mut stored_in).collect();
        let mut scans: Vec<_> = groups.iter().map(|group| Scanned::read(tables, queue, group, page)).collect();
        for (index, (partition, mut stored)) in page.iter().zip(ranges).enumerate() {
            interrupts::check();
            let consumers = groups.iter().map(|group| Consumer { tables, queue, partition, group });
            for (consumer, scanned) in consumers.clone().zip(&mut scans) {
                received.push(scanned.take_progress(index, &consumer, &stored, now));
            }
            let has_grown = received.iter().any(|one| one.replay_at().unwrap_or(one.upto) > stored.last);
            if has_grown {
                stored = StoredRange::read(tables, partition.pid);
            }
            counted.clear();
            for ((consumer, scanned), progress) in consumers.zip(&scans).zip(received.drain(..)) {
                let foreign =
                    (has_grown || scanned.may_have_replays(partition.pid)).then(|| consumer.foreign_replays());
                counted.push(GroupProgress::count(&consumer, progress, &stored, foreign, &scanned.failures, now));
            }
            visit(&mut stored, &mut counted);
        }
    }
}

/// What the scans have found for one group.
#[derive(Default)]
struct Scanned {
    /// In the order of the page. `None` needs a lookup.
    positions: Vec<Option<Position>>,
    /// The sorted partitions with marked replays or substitutes, if they are known.
    with_replays: Option<Vec<PartitionNo>>,
    failures: FailureTimes,
}

impl Scanned {
    fn read(tables: &Tables, queue: &Queue, group: &Subscription, page: &[Partition]) -> Self {
        if page.len() < FEWEST {
            return Self::default();
        }
        let positions = positions(tables, queue, group, page);
        let awaited = positions.iter().filter_map(|position| match position {
            Some(Position::Ordered(cursor)) => cursor.blocked_by,
            _ => None,
        });
        let failures = FailureTimes::read_ahead(tables, awaited.collect());
        let limit = MAX_REPLAYS * page.len();
        let mut pids = group_replay::partitions_between(tables, queue.qid, &pids_of(page), limit);
        pids.extend(substitute::partitions_between(tables, group, &pids_of(page), limit));
        pids.sort_unstable();
        Self { positions, with_replays: (pids.len() < limit).then_some(pids), failures }
    }

    fn take_progress(
        &mut self,
        index: usize,
        consumer: &Consumer<'_>,
        stored: &StoredRange,
        now: Timestamp,
    ) -> Progress {
        match self.positions.get_mut(index).and_then(Option::take) {
            Some(Position::Unread) if consumer.starts_at_oldest() => Progress {
                upto: stored.first - 1,
                unsettled: Vec::new(),
                is_read: consumer.group.registered,
                ordered: None,
            },
            Some(position) => consumer.progress_from(position, now, Vec::new),
            None => consumer.progress(now),
        }
    }

    fn may_have_replays(&self, pid: PartitionNo) -> bool {
        self.with_replays.as_ref().is_none_or(|pids| pids.binary_search(&pid).is_ok())
    }
}

fn pids_of(partitions: &[Partition]) -> RangeInclusive<PartitionNo> {
    partitions[0].pid..=partitions[partitions.len() - 1].pid
}

/// Finds the ordered and the unread positions.
fn positions(tables: &Tables, queue: &Queue, group: &Subscription, page: &[Partition]) -> Vec<Option<Position>> {
    let may_share = |index: usize| Consumer { tables, queue, partition: &page[index], group }.may_share();
    let mut positions: Vec<_> = page.iter().map(|_| None).collect();
    let mut index = 0;
    cursor::each_between(tables, group.gid, pids_of(page), |cursor| {
        index += page[index..].iter().take_while(|partition| partition.pid < cursor.pid).count();
        if page[index].pid == cursor.pid && !may_share(index) {
            positions[index] = Some(Position::Ordered(cursor));
        }
    });
    // That scan misses a cursor that is being replaced. Only one snapshot of both tables proves that there is none.
    let missing: Vec<usize> = (0..page.len()).filter(|&index| positions[index].is_none()).collect();
    for run in missing.chunk_by(|one, next| one + 1 == *next) {
        let indexes = run[0]..run[0] + run.len();
        let pids = pids_of(&page[indexes.clone()]);
        let snapshot = LatestSnapshot::take();
        if !parallel_cursor::any_between(tables, &snapshot, group.gid, &pids)
            && !cursor::any_between(tables, &snapshot, group.gid, &pids)
        {
            positions[indexes].fill_with(|| Some(Position::Unread));
        }
    }
    positions
}
