//! Counts the messages of a queue by state, for the whole queue and for its consumer groups. A message is **settled**
//! for a group when the group has processed it successfully, or it has failed for the last time.

use crate::broker::inspect::behind::Backlog;
use crate::broker::inspect::idle::{self, ANY_TIME};
use crate::broker::inspect::troubled_keys::TroubledKeys;
use crate::broker::position::progress::{GroupProgress, SlowestGroup, StoredRange, each_of_neighbours};
use crate::broker::storage::survey::Survey;
use crate::error::Result;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition::Partition;
use crate::tables::storage::partition_summary::{Summary, Totals};
use crate::tables::storage::removed_messages;
use queen_core::types::{LeaseId, Timestamp};
use std::collections::BTreeSet;

/// The numbers of messages in all partitions of a queue, by state.
#[derive(Default, PartialEq)]
pub struct Depth {
    pub partitions: i64,
    pub messages: i64,
    /// Number of messages that still have to be processed and are not leased.
    pub pending: i64,
    pub processing: i64,
    pub oldest_pending_at: Option<Timestamp>,
    pub partitions_with_lag: i64,
    /// Number of messages that consumers have not finished, which is `pending` plus `processing`.
    pub total_lag: i64,
    pub oldest_unsettled_at: Option<Timestamp>,
    pub leases: BTreeSet<LeaseId>,
    pub leased_partitions: i64,
    /// Number of messages that consumers have finished since the queue was created.
    pub settled: i64,
    pub partitions_pending: i64,
    pub partitions_with_messages: i64,
    /// Only [`of_queue_and_groups`] and [`with_backlog`] fill it, for the groups.
    pub backlog: Backlog,
    /// Only [`Wanted::AllWithKeys`] fills it, for the groups.
    pub keys: TroubledKeys,
}

impl Depth {
    /// Returns the depth of partitions whose messages are all settled.
    fn all_settled(totals: Totals) -> Self {
        let Totals { partitions, partitions_with_messages, messages, appended, .. } = totals;
        Self { partitions, partitions_with_messages, messages, settled: appended, ..Self::default() }
    }

    /// Returns the depth of partitions that no group reads.
    fn all_pending(totals: Totals, oldest_at: Option<Timestamp>) -> Self {
        Self {
            pending: totals.messages,
            total_lag: totals.messages,
            settled: totals.appended - totals.messages,
            partitions_pending: totals.partitions_with_messages,
            partitions_with_lag: totals.partitions_with_messages,
            oldest_pending_at: oldest_at,
            oldest_unsettled_at: oldest_at,
            ..Self::all_settled(totals)
        }
    }

    fn add(&mut self, tables: &Tables, stored: &mut StoredRange, progress: &GroupProgress) {
        let lag = progress.pending + progress.processing;
        let earlier = |one: Option<Timestamp>, other: Option<Timestamp>| one.into_iter().chain(other).min();
        self.partitions += 1;
        self.messages += stored.last - stored.first + 1;
        self.partitions_with_messages += i64::from(stored.last >= stored.first);
        self.pending += progress.pending;
        self.processing += progress.processing;
        self.total_lag += lag;
        self.settled += stored.last.messages_before() + 1 - lag;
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

/// Like [`of_group`], with the backlog.
pub fn with_backlog(tables: &Tables, queue: &Queue, group: &Subscription) -> Result<Depth> {
    let (_, mut of_groups) = count(tables, queue, std::slice::from_ref(group), Wanted::All)?;
    Ok(of_groups.pop().unwrap_or_default())
}

/// Counts the messages of a queue by state, using in each partition the progress of the consumer group that is furthest
/// behind there ([`SlowestGroup`]).
pub fn of_queue(tables: &Tables, queue: &Queue) -> Result<Depth> {
    Ok(count(tables, queue, &subscription::one_per_name(tables, queue.qid), Wanted::Queue)?.0)
}

/// Counts the messages of a queue, both for the queue as a whole and for each of its consumer groups.
pub fn of_queue_and_groups(
    tables: &Tables,
    queue: &Queue,
    wanted: Wanted,
) -> Result<(Depth, Vec<(Subscription, Depth)>)> {
    let groups = subscription::one_per_name(tables, queue.qid);
    let (whole, depths) = count(tables, queue, &groups, wanted)?;
    Ok((whole, groups.into_iter().zip(depths).collect()))
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Wanted {
    Queue,
    Groups,
    /// Both, and the backlogs of the groups.
    All,
    /// Also their late and blocked keys.
    AllWithKeys,
}

/// How often [`count`] begins again because housekeeping has removed partitions meanwhile.
const RECOUNTS: usize = 2;

/// Returns the depth of the queue, and that of each group.
fn count(tables: &Tables, queue: &Queue, groups: &[Subscription], wanted: Wanted) -> Result<(Depth, Vec<Depth>)> {
    let (mut removed, mut recounts) = (removed_messages::of_queue(tables, queue.qid), 0);
    loop {
        let survey = idle::survey_work(tables, queue.qid, groups);
        let mut counts = Counts::of_idle(&survey, groups);
        survey.each_active_page(|page, summaries| counts.add(tables, queue, page, summaries, wanted));
        let Counts { mut whole, mut of_groups, .. } = counts;
        let before = std::mem::replace(&mut removed, removed_messages::of_queue(tables, queue.qid));
        if before == removed || recounts == RECOUNTS {
            whole.settled += before;
            let readers = of_groups.iter_mut().zip(groups).filter(|(_, group)| group.registered);
            readers.for_each(|(depth, _)| depth.settled += before);
            for (depth, group) in of_groups.iter_mut().zip(groups) {
                depth.keys.compare_with_others(tables, &survey, group);
            }
            return Ok((whole, of_groups));
        }
        recounts += 1;
    }
}

/// The depths of a queue and of its groups in some of its partitions.
pub(super) struct Counts<'g> {
    groups: &'g [Subscription],
    pub whole: Depth,
    pub of_groups: Vec<Depth>,
}

impl<'g> Counts<'g> {
    pub fn empty(groups: &'g [Subscription]) -> Self {
        Self { groups, whole: Depth::default(), of_groups: groups.iter().map(|_| Depth::default()).collect() }
    }

    /// Counts the partitions that [`idle::survey_work`] has left out, without reading them.
    pub fn of_idle(survey: &Survey<'_>, groups: &'g [Subscription]) -> Self {
        if !survey.has_summaries() {
            return Self::empty(groups);
        }
        let totals = survey.idle_totals();
        let whole = match idle::are_read_by(groups) {
            true => Depth::all_settled(totals),
            false => Depth::all_pending(totals, idle::with_oldest_in(survey, ANY_TIME).next().map(|one| one.oldest_at)),
        };
        let of_group =
            |group: &Subscription| if group.registered { Depth::all_settled(totals) } else { Depth::default() };
        Self { groups, whole, of_groups: groups.iter().map(of_group).collect() }
    }

    /// Reads and adds neighbouring partitions. Those with one of `summaries` cost less.
    pub fn add(&mut self, tables: &Tables, queue: &Queue, page: &[Partition], summaries: &[Summary], wanted: Wanted) {
        let now = clock::now();
        each_of_neighbours(tables, queue, self.groups, page, summaries, now, |stored, of_groups| {
            let mut slowest = SlowestGroup::default();
            for ((group, depth), progress) in self.groups.iter().zip(&mut self.of_groups).zip(of_groups) {
                let Some(progress) = progress.take() else { continue };
                let options = group.options(queue);
                if wanted != Wanted::Queue {
                    depth.add(tables, stored, &progress);
                }
                if matches!(wanted, Wanted::All | Wanted::AllWithKeys) {
                    depth.backlog.add(tables, &options, stored, &progress);
                }
                if wanted == Wanted::AllWithKeys {
                    depth.keys.add(tables, &options, stored, &progress, now);
                }
                slowest.consider(group, progress);
            }
            if wanted != Wanted::Groups {
                let progress = slowest.progress(stored);
                self.whole.add(tables, stored, &progress);
            }
        });
    }
}
