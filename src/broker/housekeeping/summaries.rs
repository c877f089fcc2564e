//! Summarizes the partitions that nobody has written for a while, so that other work need not visit them.
//! `docs/internals/summaries.md` explains why no append is missed. The caller holds housekeeping's lock.

use crate::broker::consume::lost_hints::Backlogs;
use crate::error::Result;
use crate::pg::commit::transaction;
use crate::pg::process::subtransaction::attempt;
use crate::pg::process::{clock, report};
use crate::pg::rows::reserve;
use crate::pg::rows::table::Tables;
use crate::pg::values::row::IfLocked;
use crate::settings;
use crate::tables::housekeeping::maintenance_progress::Progress;
use crate::tables::queues::queue;
use crate::tables::storage::changed_partition::{self, Changes};
use crate::tables::storage::partition::{self, Partition};
use crate::tables::storage::partition_summary::{self, Summary, Totals};
use crate::tables::storage::queue_summary::{self, QueueSummary};
use crate::tables::storage::segment::{self, Size};
use crate::tables::storage::{overlap, stored_time};
use queen_core::types::{Micros, PartitionNo, QueueNo, Steady, Timestamp};

/// A round summarizes a partition this long after its last append.
const QUIET_TIME: Micros = Micros::from_seconds(15);
/// A partition with more new messages stays active, because measuring them would hold timers up. Few can be so long.
const MAX_NEW_MESSAGES: i64 = 20_000;
/// While the horizon lies ahead, each append writes a row. If it is further ahead than this, the summaries begin anew.
const MAX_HORIZON_LEAD: Micros = Micros::from_hours(1);
/// Number of new partitions that are read at once.
const PAGE: usize = 64;

#[derive(Clone, Copy)]
enum Caller {
    /// A step of a round, which commits soon after this time.
    Round { until: Steady },
    /// `queen.maintain()`, whose transaction may stay open.
    Maintain,
}

impl Caller {
    fn must_stop(self) -> bool {
        matches!(self, Caller::Round { until } if clock::steady() >= until)
    }
}

/// Goes on where the round has stopped. Returns `true` after the last queue.
pub fn step(progress: &mut Progress, until: Steady) -> bool {
    let (tables, caller) = (Tables::default(), Caller::Round { until });
    let with_rows = queue_summary::queues_with_rows(&tables);
    loop {
        let (from, after) = progress.summarized;
        let Some(qid) = queue::next_qid(&tables, from).into_iter().chain(with_rows.range(from..).next().copied()).min()
        else {
            return true;
        };
        let mut stopped_at = None;
        if with_rows.contains(&qid) || has_many_partitions(&tables, qid) {
            let began = clock::steady();
            stopped_at = visit(qid, if qid == from { after } else { PartitionNo::NONE }, caller);
            // Like deleting, this follows the traffic, and a pause would only let the work grow.
            progress.deleting += clock::steady() - began;
        }
        progress.summarized = stopped_at.map_or((qid.next(), PartitionNo::NONE), |pid| (qid, pid));
        if caller.must_stop() {
            return false;
        }
    }
}

/// Summarizes these queues without waiting for quiet, and deletes the rows of dropped ones.
pub fn write_all(tables: &Tables, qids: impl Iterator<Item = QueueNo>) {
    let with_rows = queue_summary::queues_with_rows(tables);
    let dropped = with_rows.iter().copied().filter(|&qid| queue::name_of(tables, qid).is_none());
    for qid in qids.filter(|qid| with_rows.contains(qid) || has_many_partitions(tables, *qid)).chain(dropped) {
        visit(qid, PartitionNo::NONE, Caller::Maintain);
    }
}

fn has_many_partitions(tables: &Tables, qid: QueueNo) -> bool {
    partition::has_at_least(tables, qid, settings::summary_min_partitions())
}

/// Returns the partition behind which the next step must go on, or `None` if the queue is finished. A failure only
/// leaves partitions active.
fn visit(qid: QueueNo, after: PartitionNo, caller: Caller) -> Option<PartitionNo> {
    // Queries with an old snapshot would see these rows, but not all that they describe.
    if transaction::old_snapshot() || !reserve::has_room_to_spare() {
        return None;
    }
    attempt(|| summarize_queue(&Tables::default(), qid, after, caller)).unwrap_or_else(|failure| {
        report::warning!("maintenance could not summarize the idle partitions of a queue: {}", failure.into_message());
        None
    })
}

fn summarize_queue(tables: &Tables, qid: QueueNo, after: PartitionNo, caller: Caller) -> Result<Option<PartitionNo>> {
    let (queue, now) = (queue::by_qid(tables, qid)?, clock::now());
    let stored = queue_summary::find(tables, qid);
    let usable = stored.map(|(sum, _)| sum).filter(|sum| queue.is_some() && sum.horizon <= now + MAX_HORIZON_LEAD);
    let is_complete = |sum: QueueSummary| {
        changed_partition::next(tables, qid, after).is_none()
            && partition::after(tables, qid, sum.upto_pid, 1).is_empty()
    };
    if usable.is_some_and(is_complete) || stored.is_some_and(|(_, tid)| !queue_summary::try_lock(tables, tid)) {
        return Ok(None);
    }
    if usable.is_none() && !queue_summary::delete_rows(tables, qid, || caller.must_stop()) {
        return Ok(Some(PartitionNo::NONE));
    }
    let Some(queue) = queue.filter(|_| usable.is_some() || has_many_partitions(tables, qid)) else { return Ok(None) };

    let quiet_since = if matches!(caller, Caller::Maintain) { now } else { now - QUIET_TIME };
    let horizon = usable.map_or(quiet_since, |sum| sum.horizon.max(quiet_since));
    let sum = QueueSummary { horizon, ..usable.unwrap_or_default() };
    // Appends must see the horizon before the end of any partition is read.
    queue_summary::write(tables, qid, &sum);

    let mut pass = Pass { tables, qid, caller, quiet_since, sum, backlogs: Backlogs::new(tables, &queue) };
    let stopped_at = pass.visit_changed(after).or_else(|| pass.visit_new());
    queue_summary::write(tables, qid, &pass.sum);
    pass.backlogs.heal();
    Ok(stopped_at)
}

/// The work of one transaction in one queue.
struct Pass<'a> {
    tables: &'a Tables,
    qid: QueueNo,
    caller: Caller,
    quiet_since: Timestamp,
    sum: QueueSummary,
    backlogs: Backlogs<'a>,
}

impl Pass<'_> {
    fn visit_changed(&mut self, mut after: PartitionNo) -> Option<PartitionNo> {
        while let Some(changes) = changed_partition::next(self.tables, self.qid, after) {
            after = changes.pid;
            // A partition above `upto_pid` is active without a row.
            if changes.pid > self.sum.upto_pid || self.apply(&changes) {
                changes.delete(self.tables);
            } else {
                changes.merge(self.tables);
            }
            if self.caller.must_stop() {
                return Some(after);
            }
        }
        None
    }

    /// Returns whether the summaries now tell the truth about this partition.
    fn apply(&mut self, changes: &Changes) -> bool {
        let tables = self.tables;
        let previous = partition_summary::find(tables, self.qid, changes.pid);
        if let Some(partition) = partition::by_pid(tables, changes.pid) {
            let mut kept = previous.map(|(summary, _)| summary.totals).unwrap_or_default();
            kept -= Totals { segments: changes.deleted.segments, bytes: changes.deleted.bytes, ..Totals::default() };
            let Some(summary) = self.measure(&partition, kept) else { return false };
            partition_summary::write(tables, self.qid, &summary, previous.map(|(_, tid)| tid));
            self.count(&partition, &summary);
        } else if partition::is_known(tables, changes.pid) {
            return false;
        } else if let Some((_, tid)) = previous {
            partition_summary::delete(tables, tid);
        }
        self.sum.totals -= previous.map(|(summary, _)| summary.totals).unwrap_or_default();
        true
    }

    /// Moves `upto_pid` on, up to the first partition that is too young to be quiet.
    fn visit_new(&mut self) -> Option<PartitionNo> {
        let tables = self.tables;
        loop {
            let page = partition::after_with_uncommitted(tables, self.qid, self.sum.upto_pid, PAGE);
            for (partition, is_uncommitted) in &page {
                if partition.created_at > self.quiet_since && !stored_time::is_ahead(partition.created_at, clock::now())
                {
                    return None;
                }
                if !is_uncommitted && let Some(summary) = self.measure(partition, Totals::default()) {
                    partition_summary::write(tables, self.qid, &summary, None);
                    self.count(partition, &summary);
                } else {
                    changed_partition::insert(tables, self.qid, partition.pid, Size::default());
                }
                self.sum.upto_pid = partition.pid;
                if self.caller.must_stop() {
                    return Some(partition.pid);
                }
            }
            if page.len() < PAGE || !reserve::has_room_to_spare() {
                return None;
            }
        }
    }

    fn count(&mut self, partition: &Partition, summary: &Summary) {
        self.sum.totals += summary.totals;
        self.backlogs.note(partition, summary.totals.last_offset());
    }

    /// Returns `None` if the partition must stay active. `kept` is its last summary, less the segments deleted since.
    fn measure(&self, partition: &Partition, kept: Totals) -> Option<Summary> {
        let (tables, pid) = (self.tables, partition.pid);
        let mut end = overlap::end(tables, pid);
        if end.tail.written_at.is_none() {
            // An append may have seen a segment from after the horizon, just before its deletion. Only a lock tells.
            if matches!(self.caller, Caller::Maintain) || !partition::exclude_appends(tables, partition, IfLocked::Skip)
            {
                return None;
            }
            end = overlap::end(tables, pid);
        }
        let (last, newest_at) = (end.tail.offset, end.tail.written_at.unwrap_or(Timestamp::MIN));
        // After a step of the clock, messages can be older than their partition. A search by `newest_at` would miss it.
        let used_at = end.tail.written_at.unwrap_or(partition.created_at);
        if end.open_from.is_some() || !(partition.created_at..=self.quiet_since).contains(&used_at) {
            return None;
        }
        let first = segment::trimmed(tables, pid) + 1;
        let kept = if first <= kept.last_offset() {
            kept
        } else {
            Totals { appended: first.messages_before(), ..Totals::default() }
        };
        if last - kept.last_offset() > MAX_NEW_MESSAGES {
            return None;
        }
        let new = segment::size(tables, pid, kept.last_offset() + 1, last);
        let mut oldest_at = Timestamp::MIN;
        segment::heads(tables, pid, first, last, |head| {
            oldest_at = head.created_at;
            false
        });
        let totals = Totals::of_partition(
            last + 1 - first,
            last.messages_before() + 1,
            kept.segments + new.segments,
            kept.bytes + new.bytes,
        );
        Some(Summary { pid, oldest_at, newest_at, totals })
    }
}
