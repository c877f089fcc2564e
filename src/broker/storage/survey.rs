//! Divides a queue's partitions into the **active** ones, which a caller visits, and the **idle** ones, for which their
//! summaries answer (`docs/internals/summaries.md`).

use crate::broker::position;
use crate::pg::rows::index_scan::{LatestSnapshot, Visibility};
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::Subscription;
use crate::tables::position::delivery;
use crate::tables::storage::partition::{self, Partition};
use crate::tables::storage::partition_summary::{self, Order, Summary, Totals};
use crate::tables::storage::queue_summary::{self, QueueSummary};
use crate::tables::storage::{changed_partition, delivery_hint};
use queen_core::types::{PartitionNo, QueueNo, Timestamp};
use std::collections::BTreeSet;

/// Many callers want only the first few summaries, so pages begin small.
const FIRST_PAGE: usize = 4;
const LARGEST_PAGE: usize = 256;
/// Up to this distance between the keys of two partitions, one index scan reads both, and passes the rows between them.
const MAX_GAP: i64 = 4;

/// Divides sorted partitions into those that one index scan reads.
fn neighbours(pids: &[PartitionNo]) -> impl Iterator<Item = &[PartitionNo]> {
    pids.chunk_by(|one, next| next.distance_from(*one) <= MAX_GAP).flat_map(|run| run.chunks(LARGEST_PAGE))
}

/// All summaries come from one snapshot, so each partition counts once, whatever housekeeping does meanwhile.
pub struct Survey<'t> {
    tables: &'t Tables,
    qid: QueueNo,
    snapshot: LatestSnapshot,
    summary: QueueSummary,
    /// All later partitions are active.
    idle_upto: PartitionNo,
    /// The other active partitions. Some may be removed.
    listed: BTreeSet<PartitionNo>,
    /// Those of them whose summaries are outdated.
    changed: BTreeSet<PartitionNo>,
    visibility: Visibility,
}

impl<'t> Survey<'t> {
    pub fn of(tables: &'t Tables, qid: QueueNo) -> Self {
        let snapshot = LatestSnapshot::take();
        let summary = queue_summary::in_snapshot(tables, &snapshot, qid).unwrap_or_default();
        let idle_upto = summary.upto_pid;
        let listed = if idle_upto > PartitionNo::NONE {
            changed_partition::in_snapshot(tables, &snapshot, qid)
        } else {
            BTreeSet::new()
        };
        Survey {
            tables,
            qid,
            snapshot,
            summary,
            idle_upto,
            changed: listed.clone(),
            listed,
            visibility: Visibility::CommittedNow,
        }
    }

    /// Uncommitted partitions are active too, and so are those whose open append has already read the queue's groups.
    pub fn with_uncommitted(tables: &'t Tables, qid: QueueNo) -> Self {
        // In the other order, an append could commit and be summarized between the two reads.
        let open = changed_partition::with_uncommitted(tables, qid);
        let mut survey = Survey { visibility: Visibility::IncludingUncommitted, ..Survey::of(tables, qid) };
        survey.also_visit(open);
        survey
    }

    /// Returns `false` if all partitions are active.
    pub fn has_summaries(&self) -> bool {
        self.idle_upto > PartitionNo::NONE
    }

    pub fn also_visit(&mut self, pids: impl IntoIterator<Item = PartitionNo>) {
        let mut more: BTreeSet<PartitionNo> =
            pids.into_iter().filter(|&pid| pid > PartitionNo::NONE && pid <= self.idle_upto).collect();
        if more.len() > self.listed.len() {
            std::mem::swap(&mut more, &mut self.listed);
        }
        self.listed.extend(more);
    }

    pub fn also_visit_after(&mut self, pid: PartitionNo) {
        self.idle_upto = self.idle_upto.min(pid.max(PartitionNo::NONE));
    }

    /// Adds each idle partition to which the transaction `xid`, or one with a higher id, may have appended.
    pub fn also_visit_summarized_after(&mut self, xid: u32) {
        if !self.has_summaries() {
            return;
        }
        let most = self.longest_list();
        let pids = partition_summary::written_after(self.tables, &self.snapshot, self.qid, xid, most + 1);
        if pids.len() > most { self.also_visit_after(PartitionNo::NONE) } else { self.also_visit(pids) }
    }

    fn longest_list(&self) -> usize {
        /// Beyond this share of the summaries, a list saves little, and its memory would grow with the queue.
        const LISTED_SHARE: usize = 8;
        (self.summary.totals.partitions as usize / LISTED_SHARE).max(LARGEST_PAGE)
    }

    pub fn also_visit_written_since(&mut self, time: Timestamp) {
        let most = self.longest_list();
        let written =
            self.idle_newest_first((Timestamp::MAX, PartitionNo::MAX)).take_while(|summary| summary.newest_at >= time);
        let pids: Vec<PartitionNo> = written.map(|summary| summary.pid).take(most + 1).collect();
        if pids.len() > most { self.also_visit_after(PartitionNo::NONE) } else { self.also_visit(pids) }
    }

    /// Adds each partition in which the group may have unsettled messages.
    pub fn also_visit_unsettled(&mut self, group: &Subscription) {
        if !self.has_summaries() {
            return;
        }
        let (tables, gid) = (self.tables, group.gid);
        if group.registered {
            let hinted = delivery_hint::targets(tables, gid);
            if let Some(after) = hinted.sweep_after {
                self.also_visit_after(after);
            }
            self.also_visit(hinted.partitions);
            self.also_visit(delivery::partitions(tables, gid));
        } else {
            self.also_visit(position::partitions_with_cursor(tables, gid));
        }
    }

    pub fn is_active(&self, pid: PartitionNo) -> bool {
        pid > self.idle_upto || self.listed.contains(&pid)
    }

    /// Returns the active partitions in the order of their ids.
    pub fn active(&self) -> impl Iterator<Item = Partition> + use<'t> {
        self.active_after(PartitionNo::NONE)
    }

    pub fn active_after(&self, after: PartitionNo) -> impl Iterator<Item = Partition> + use<'t> {
        let Survey { tables, qid, idle_upto, visibility, .. } = *self;
        let listed: Vec<PartitionNo> = self.listed.range(..=idle_upto).copied().filter(|&pid| pid > after).collect();
        let listed = listed.into_iter().filter_map(move |pid| partition::by_pid_as(tables, pid, visibility));
        listed.chain(partition::in_pages(tables, qid, after.max(idle_upto), visibility))
    }

    fn listed_pids(&self) -> Vec<PartitionNo> {
        self.listed.range(..=self.idle_upto).copied().collect()
    }

    /// Visits the partitions of [`Self::active`] in pages of neighbours. Each page comes with the valid summaries in its range,
    /// in the same order: a partition that is active only for a group's backlog has one.
    pub fn each_active_page(&self, mut visit: impl FnMut(&[Partition], &[Summary])) {
        let Survey { tables, qid, idle_upto, visibility, .. } = *self;
        let listed = self.listed_pids();
        let listed = neighbours(&listed).map(|pids| partition::among(tables, qid, pids, visibility));
        let mut rest = partition::in_pages(tables, qid, idle_upto, visibility);
        let rest = std::iter::repeat_with(|| Vec::from_iter(rest.by_ref().take(LARGEST_PAGE)));
        let is_valid = |pid: &PartitionNo| *pid <= self.summary.upto_pid && !self.changed.contains(pid);
        for page in listed.chain(rest.take_while(|page| !page.is_empty())) {
            let mut summarized = page.iter().map(|partition| partition.pid).filter(is_valid);
            let mut summaries = Vec::with_capacity(page.len());
            if let Some(first) = summarized.next() {
                let pids = first..=summarized.next_back().unwrap_or(first);
                partition_summary::each_between(tables, &self.snapshot, qid, pids, |one| {
                    summaries.extend(is_valid(&one.pid).then_some(one));
                });
            }
            visit(&page, &summaries);
        }
    }

    /// Adds up the partitions that [`Self::active`] leaves out.
    pub fn idle_totals(&self) -> Totals {
        if !self.has_summaries() {
            return Totals::default();
        }
        let sum = |first, last| partition_summary::sum(self.tables, &self.snapshot, self.qid, first, last);
        let mut totals = self.summary.totals;
        if self.idle_upto < self.summary.upto_pid {
            totals -= sum(self.idle_upto.next(), self.summary.upto_pid);
        }
        for pids in neighbours(&self.listed_pids()) {
            partition_summary::each_between(
                self.tables,
                &self.snapshot,
                self.qid,
                pids[0]..=pids[pids.len() - 1],
                |one| {
                    if pids.binary_search(&one.pid).is_ok() {
                        totals -= one.totals;
                    }
                },
            );
        }
        totals
    }

    /// Returns the idle partitions whose `oldest_at` and `pid` follow `after`. Those without messages come first.
    pub fn idle_oldest_first(&self, after: (Timestamp, PartitionNo)) -> impl Iterator<Item = Summary> + '_ {
        self.idle(Order::OldestFirst, after)
    }

    /// Returns the idle partitions whose `newest_at` and `pid` precede `before`. Those without messages come last.
    pub fn idle_newest_first(&self, before: (Timestamp, PartitionNo)) -> impl Iterator<Item = Summary> + '_ {
        self.idle(Order::NewestFirst, before)
    }

    /// Returns the idle partitions that have messages before `bound`, but that [`Self::idle_newest_first`] leaves out.
    pub fn idle_spanning(&self, bound: (Timestamp, PartitionNo)) -> Vec<PartitionNo> {
        if !self.has_summaries() || bound.0 > self.summary.horizon {
            return Vec::new();
        }
        let mut pids = partition_summary::spanning(self.tables, &self.snapshot, self.qid, bound);
        pids.retain(|&pid| !self.is_active(pid));
        pids
    }

    fn idle(&self, order: Order, start: (Timestamp, PartitionNo)) -> impl Iterator<Item = Summary> + '_ {
        let (mut next, mut limit) = (self.has_summaries().then_some(start), FIRST_PAGE);
        let pages = std::iter::from_fn(move || {
            let page = partition_summary::page(self.tables, &self.snapshot, self.qid, order, next?, limit);
            next = page.last().filter(|_| page.len() == limit).map(|last| order.place_of(last));
            limit = (2 * limit).min(LARGEST_PAGE);
            Some(page)
        });
        pages.flatten().filter(|summary| !self.is_active(summary.pid))
    }
}
