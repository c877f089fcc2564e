//! Shows how far the consumer groups of a queue are behind, in one pass over its active partitions.

use crate::broker::inspect::behind::Backlog;
use crate::broker::inspect::idle::{self, ANY_TIME, Candidates};
use crate::broker::position::progress::{GroupProgress, SlowestGroup, StoredRange};
use crate::broker::storage::survey::Survey;
use crate::error::Result;
use crate::pg::process::{clock, interrupts};
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::queues::queue::Queue;
use queen_core::types::{Micros, PartitionId, PartitionNo, Timestamp};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::RangeInclusive;

/// The bucket boundaries of the histogram [`GroupLag::distribution`]: a second, 10 seconds, a minute,
/// 10 minutes and an hour.
const LIMITS: [Micros; 5] = [
    Micros::from_seconds(1),
    Micros::from_seconds(10),
    Micros::from_minutes(1),
    Micros::from_minutes(10),
    Micros::from_hours(1),
];
/// The buckets of the partitions with lag.
const LAG_BANDS: RangeInclusive<usize> = 1..=LIMITS.len() + 1;

/// Returns the times of the messages that belong to one of [`LAG_BANDS`].
fn times_of(band: usize, now: Timestamp) -> RangeInclusive<Timestamp> {
    let earliest = LIMITS.get(band - 1).map_or(*ANY_TIME.start(), |&limit| (now - limit).next());
    earliest..=if band == 1 { Timestamp::MAX } else { now - LIMITS[band - 2] }
}

/// How far a consumer group is behind.
pub struct GroupLag {
    /// The consumer group, or `None` if the queue has no group. In a queue without a group, all messages are pending.
    pub group: Option<Subscription>,
    /// Number of messages that the group still has to process, excluding leased ones.
    pub pending: i64,
    /// Number of leased messages.
    pub processing: i64,
    pub oldest_unsettled_at: Option<Timestamp>,
    pub backlog: Backlog,
    /// A histogram that counts partitions by the age of the oldest message that the group still has to process.
    /// `distribution[0]` is the number of partitions in which the group has caught up. [`LIMITS`] contains the ages
    /// that separate the histogram's buckets.
    pub distribution: [i64; LIMITS.len() + 2],
    /// The partitions whose unprocessed messages have waited longest for the group. Among partitions without lag, this
    /// heap keeps those with the most recent pushes. When this heap exceeds [`WorstFilter::max`] partitions, the one
    /// with the least lag is removed.
    worst: BinaryHeap<(Timestamp, Reverse<Option<Timestamp>>, PartitionNo, PartitionId)>,
}

impl GroupLag {
    fn new(group: Option<Subscription>) -> GroupLag {
        let (backlog, distribution, worst) = Default::default();
        GroupLag { group, pending: 0, processing: 0, oldest_unsettled_at: None, backlog, distribution, worst }
    }

    /// Returns the lag in the idle partitions of a queue without groups.
    fn of_unread(survey: &Survey<'_>, now: Timestamp) -> GroupLag {
        let (totals, mut lag) = (survey.idle_totals(), GroupLag::new(None));
        if totals.partitions == 0 {
            return lag;
        }
        lag.pending = totals.messages;
        lag.oldest_unsettled_at = idle::with_oldest_in(survey, ANY_TIME).next().map(|one| one.oldest_at);
        lag.distribution[0] = totals.partitions - totals.partitions_with_messages;
        // The buckets take turns until only the largest is left, whose number follows from the total.
        let mut open: Vec<_> =
            LAG_BANDS.map(|band| (band, idle::with_oldest_in(survey, times_of(band, now)))).collect();
        while open.len() > 1 {
            interrupts::check();
            open.retain_mut(|(band, summaries)| {
                let has_more = summaries.next().is_some();
                lag.distribution[*band] += i64::from(has_more);
                has_more
            });
        }
        if let Some(&(largest, _)) = open.first() {
            lag.distribution[largest] += totals.partitions - lag.distribution.iter().sum::<i64>();
        }
        lag
    }

    /// Returns the ids of the partitions with the oldest messages that the group still has to process.
    pub fn worst(self) -> Vec<PartitionId> {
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
    let mut survey = idle::survey_work(tables, queue.qid, &groups);
    let now = clock::now();
    let candidates = Candidates { tables, survey: &survey, qid: queue.qid, prefix: filter.prefix, max: filter.max };
    let listed = worst_idle(&candidates, &groups, filter.band, now);
    survey.also_visit(listed);
    let mut lags = of_idle(&survey, groups, now);
    for partition in survey.active() {
        interrupts::check();
        let stored = &mut StoredRange::read(tables, partition.pid);
        for lag in &mut lags {
            let progress = match &lag.group {
                Some(group) => GroupProgress::read(tables, queue, group, &partition, stored, now)?,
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
                let place =
                    (oldest.unwrap_or(Timestamp::MAX), Reverse(stored.last_write_at), partition.pid, partition.id);
                lag.worst.push(place);
                if lag.worst.len() > filter.max {
                    lag.worst.pop();
                }
            }
        }
    }
    Ok(lags)
}

/// Returns the idle partitions that [`GroupLag::worst`] may have to list.
fn worst_idle(
    candidates: &Candidates<'_>,
    groups: &[Subscription],
    band: Option<usize>,
    now: Timestamp,
) -> Vec<PartitionNo> {
    let oldest = |times| candidates.oldest(times, |summary| Reverse(summary.newest_at));
    match band {
        None | Some(0) if idle::are_read_by(groups) => candidates.last_written(),
        _ if !groups.is_empty() => Vec::new(),
        None => [oldest(ANY_TIME), candidates.empty()].concat(),
        Some(0) => candidates.empty(),
        Some(band) if LAG_BANDS.contains(&band) => oldest(times_of(band, now)),
        Some(_) => Vec::new(),
    }
}

/// Returns the lags in the partitions that the survey leaves out.
fn of_idle(survey: &Survey<'_>, groups: Vec<Subscription>, now: Timestamp) -> Vec<GroupLag> {
    if groups.is_empty() {
        return vec![GroupLag::of_unread(survey, now)];
    }
    let partitions = survey.idle_totals().partitions;
    let of_group = |group: Subscription| {
        let caught_up = if group.registered { partitions } else { 0 };
        let mut lag = GroupLag::new(Some(group));
        lag.distribution[0] = caught_up;
        lag
    };
    groups.into_iter().map(of_group).collect()
}
