//! Finds the messages that were committed since a client last asked, like `tail -f`.

use crate::broker::inspect::idle_partitions::{self, LATEST};
use crate::broker::storage::survey::Survey;
use crate::pg::rows::index_scan::seen_transactions;
use crate::pg::rows::table::Tables;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition::{self, Partition};
use crate::tables::storage::segment::{self, Head};
use queen_core::seen_transactions::SeenTransactions;
use queen_core::tail_position::TailPosition;
use queen_core::types::{Micros, Offset, PartitionId, PartitionNo, QueueNo, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum time that [`committed_since`] expects between the append of a message and its commit. A
/// client that polls for newly committed messages gets none that were appended over 24 hours before its previous poll,
/// because their XIDs could look recent after a wraparound. XIDs do not wrap around within 24 hours.
const MAX_TRANSACTION_TIME: Micros = Micros::from_days(1);

/// The newest messages that were committed since the previous call of [`committed_since`].
pub struct NewMessages {
    pub addresses: Vec<(PartitionId, Offset)>,
    /// Number of new messages that were left out of the result because of the limit `max_rows`.
    pub skipped: i64,
    /// What the caller passes to its next call of [`committed_since`] to get only newer messages.
    pub next: TailPosition,
}

/// Returns the newest messages of a queue or partition, at most `max_rows` of them. If the caller passes the position
/// from an earlier call, returns only messages behind it. Successive calls keep the order of each partition.
pub fn committed_since(
    tables: &Tables,
    queue: &Queue,
    partition: Option<&str>,
    before: Option<&TailPosition>,
    max_rows: usize,
) -> NewMessages {
    let seen = seen_transactions();
    if let Some(before) = before
        && seen.is_behind(&before.seen)
    {
        return NewMessages { addresses: Vec::new(), skipped: 0, next: before.clone() };
    }
    let mut look =
        Look { tables, before, seen, max_rows, found: 0, held_from: BTreeMap::new(), newest: BTreeSet::new() };
    match partition {
        Some(name) => partition::find(tables, queue.qid, name).iter().for_each(|partition| look.read(partition)),
        None => look.read_queue(queue.qid),
    }
    let Look { seen, found, held_from, newest, .. } = look;
    let addresses: Vec<(PartitionId, Offset)> = newest
        .into_iter()
        .rev()
        .flat_map(|(_, _, id, base, end)| base.through(end).rev().map(move |offset| (id, offset)))
        .take(max_rows)
        .collect();
    let skipped = if before.is_some() { found - addresses.len() as i64 } else { 0 };
    NewMessages { addresses, skipped, next: TailPosition { seen, held_from } }
}

/// One call of [`committed_since`], with what it has found so far.
struct Look<'a> {
    tables: &'a Tables,
    before: Option<&'a TailPosition>,
    seen: SeenTransactions,
    max_rows: usize,
    found: i64,
    held_from: BTreeMap<PartitionNo, Offset>,
    /// Time, pid, partition id, first and last offset of the newest segments. None is empty, so `max_rows` are enough.
    newest: BTreeSet<(Timestamp, PartitionNo, PartitionId, Offset, Offset)>,
}

impl Look<'_> {
    fn read_queue(&mut self, qid: QueueNo) {
        // The survey is younger than `seen`, so it knows of every append that had ended by then.
        let mut survey = Survey::of(self.tables, qid);
        // A partition can be written and become idle between two calls. Its times cannot tell that, because a commit can
        // come late and the clock can be set back.
        match self.before {
            Some(before) => {
                survey.also_visit(before.held_from.keys().copied());
                survey.also_visit_summarized_after(self.seen.first_ended_since(&before.seen));
            }
            None => survey.also_visit_summarized_after(self.seen.first_unseen()),
        }
        survey.active().for_each(|partition| self.read(&partition));
        if self.before.is_some() {
            return;
        }
        for summary in idle_partitions::newest_first(&[survey], LATEST) {
            let is_older =
                self.newest.first().is_none_or(|&(time, pid, ..)| (summary.newest_at, summary.pid) < (time, pid));
            if is_older && self.newest.len() == self.max_rows {
                break;
            }
            partition::by_pid(self.tables, summary.pid).iter().for_each(|partition| self.read(partition));
        }
    }

    fn read(&mut self, partition: &Partition) {
        let new = new_segments(self.tables, partition.pid, self.before, &self.seen, self.max_rows);
        self.found += new.messages;
        self.held_from.extend(new.held_from.map(|offset| (partition.pid, offset)));
        for head in new.newest {
            self.newest.insert((head.created_at, partition.pid, partition.id, head.base, head.end));
            if self.newest.len() > self.max_rows {
                self.newest.pop_first();
            }
        }
    }
}

/// What is new in one partition.
#[derive(Default)]
struct NewSegments {
    /// Enough segments for `max_rows` messages.
    newest: Vec<Head>,
    messages: i64,
    /// The offset of the first append that has not ended, if committed ones follow it.
    held_from: Option<Offset>,
}

/// Appends that overlap can commit in any order. So this stops before the first one that had not ended in `seen`, as a
/// consumer does.
fn new_segments(
    tables: &Tables,
    pid: PartitionNo,
    before: Option<&TailPosition>,
    seen: &SeenTransactions,
    max_rows: usize,
) -> NewSegments {
    let mut new = NewSegments::default();
    // No append before this offset is open. The newest committed segment tells it.
    let mut open_from = None;
    segment::heads_backward(tables, pid, |head, committed_by| {
        let had_ended = |snapshot: &SeenTransactions| {
            let is_ancient = head.created_at < snapshot.at.saturating_sub(MAX_TRANSACTION_TIME);
            committed_by.is_some_and(|writer| is_ancient || snapshot.contains(writer))
        };
        let was_passed = |before: &TailPosition| match before.held_from.get(&pid) {
            Some(&offset) => head.base < offset,
            None => had_ended(&before.seen),
        };
        if before.is_some_and(was_passed) {
            return false;
        }
        if !had_ended(seen) {
            let has_committed_successor = open_from.is_some();
            new = NewSegments { held_from: has_committed_successor.then_some(head.base), ..NewSegments::default() };
            return true;
        }
        if new.messages < max_rows as i64 {
            new.newest.push(head);
        }
        new.messages += head.end - head.base + 1;
        let may_follow_open_append = head.base > *open_from.get_or_insert(head.open_from.unwrap_or(head.base));
        before.is_some() || new.messages < max_rows as i64 || may_follow_open_append
    });
    new
}
