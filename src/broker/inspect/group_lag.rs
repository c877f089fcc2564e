//! Shows how far the consumer groups of a queue are behind, in one pass over its partitions.

use crate::broker::inspect::behind::Backlog;
use crate::broker::position::progress::{GroupProgress, SlowestGroup};
use crate::broker::storage::partitions::each_partition;
use crate::error::Result;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::queue::Queue;
use crate::tables::subscription::{self, Subscription};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The bucket boundaries of the histogram [`GroupLag::distribution`], in microseconds: a second, 10 seconds, a minute,
/// 10 minutes and an hour.
const LIMITS: [i64; 5] = [1_000_000, 10_000_000, 60_000_000, 600_000_000, 3_600_000_000];

/// How far a consumer group is behind. Times are microseconds since 2000-01-01 UTC.
pub struct GroupLag {
    /// The consumer group, or `None` if the queue has no group. In a queue without a group, all messages are pending.
    pub group: Option<Subscription>,
    /// Number of messages that the group still has to process, excluding leased ones.
    pub pending: i64,
    /// Number of leased messages.
    pub processing: i64,
    pub oldest_unsettled_at: Option<i64>,
    pub backlog: Backlog,
    /// A histogram that counts partitions by the age of the oldest message that the group still has to process.
    /// `distribution[0]` is the number of partitions in which the group has caught up. [`LIMITS`] contains the ages
    /// that separate the histogram's buckets.
    pub distribution: [i64; LIMITS.len() + 2],
    /// The partitions whose unprocessed messages have waited longest for the group. Among partitions without lag, this
    /// heap keeps those with the most recent pushes. When this heap exceeds [`WorstFilter::max`] partitions, the one
    /// with the least lag is removed.
    worst: BinaryHeap<(i64, Reverse<Option<i64>>, i64, u128)>,
}

impl GroupLag {
    fn new(group: Option<Subscription>) -> GroupLag {
        let (backlog, distribution, worst) = Default::default();
        GroupLag { group, pending: 0, processing: 0, oldest_unsettled_at: None, backlog, distribution, worst }
    }

    /// Returns the ids of the partitions with the oldest messages that the group still has to process.
    pub fn worst(self) -> Vec<u128> {
        self.worst.into_sorted_vec().into_iter().map(|(_, _, _, id)| id).collect()
    }
}

/// Selects the partitions that [`GroupLag::worst`] returns.
pub struct WorstFilter<'a> {
    pub prefix: &'a str,
    /// The bucket of the histogram [`GroupLag::distribution`] whose partitions are selected, or `None` for all buckets.
    pub band: Option<usize>,
    pub max: usize,
}

/// Returns how far each consumer group of the queue is behind.
pub fn of_groups(tables: &Tables, queue: &Queue, filter: &WorstFilter<'_>) -> Result<Vec<GroupLag>> {
    let groups = subscription::one_per_name(tables, queue.qid);
    let mut lags: Vec<GroupLag> = groups.into_iter().map(|group| GroupLag::new(Some(group))).collect();
    if lags.is_empty() {
        lags.push(GroupLag::new(None));
    }
    let now = clock::now();
    each_partition(tables, queue, |partition, stored| {
        for lag in &mut lags {
            let progress = match &lag.group {
                Some(group) => GroupProgress::read(tables, queue, group, partition, stored, now)?,
                None => Some(SlowestGroup::default().progress(stored)),
            };
            let Some(progress) = progress else { continue };
            let oldest = stored.oldest_unsettled_at(tables, &progress);
            lag.pending += progress.pending;
            let options = lag.group.as_ref().map_or_else(|| queue.options.clone(), |group| group.options(queue));
            lag.backlog.add(tables, &options, stored, &progress);
            lag.processing += progress.processing;
            lag.oldest_unsettled_at = lag.oldest_unsettled_at.into_iter().chain(oldest).min();
            let band = oldest.map_or(0, |time| 1 + LIMITS.partition_point(|limit| now - time >= *limit));
            lag.distribution[band] += 1;
            if filter.band.is_none_or(|wanted| wanted == band) && partition.name.starts_with(filter.prefix) {
                let place = (oldest.unwrap_or(i64::MAX), Reverse(stored.last_write_at), partition.pid, partition.id);
                lag.worst.push(place);
                if lag.worst.len() > filter.max {
                    lag.worst.pop();
                }
            }
        }
        Ok(())
    })?;
    Ok(lags)
}
