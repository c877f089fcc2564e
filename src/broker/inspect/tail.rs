//! Finds the messages that were committed since a client last asked, like `tail -f`.

use crate::pg::rows::index_scan::seen_transactions;
use crate::pg::rows::table::Tables;
use crate::tables::partition::{self, Partition};
use crate::tables::queue::Queue;
use crate::tables::segment::{self, Head};
use queen_core::seen_transactions::SeenTransactions;
use queen_core::tail_position::TailPosition;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

/// Maximum time that [`committed_since`] expects between the append of a message and its commit, in microseconds. A
/// client that polls for newly committed messages gets none that were appended over 24 hours before its previous poll,
/// because their XIDs could look recent after a wraparound. XIDs do not wrap around within 24 hours.
const MAX_TRANSACTION_TIME: i64 = 24 * 3600 * 1_000_000;

/// The newest messages that were committed since the previous call of [`committed_since`].
pub struct NewMessages {
    /// The partition id and the offset of each message.
    pub addresses: Vec<(u128, i64)>,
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
    let mut found = 0;
    let mut held_from = BTreeMap::new();
    // Collect the newest segments (table rows of messages) in a heap that evicts the oldest one first. Keeping
    // `max_rows` segments is enough to return `max_rows` messages, because no segment is empty.
    let mut newest = BinaryHeap::new();
    let mut read = |partition: &Partition| {
        let new = new_segments(tables, partition.pid, before, &seen, max_rows);
        found += new.messages;
        held_from.extend(new.held_from.map(|offset| (partition.pid, offset)));
        for head in new.newest {
            newest.push(Reverse((head.created_at, partition.pid, partition.id, head.base, head.end)));
            if newest.len() > max_rows {
                newest.pop();
            }
        }
    };
    match partition {
        Some(name) => partition::find(tables, queue.qid, name).iter().for_each(&mut read),
        None => partition::all(tables, queue.qid).for_each(|partition| read(&partition)),
    }
    let addresses: Vec<(u128, i64)> = newest
        .into_sorted_vec()
        .into_iter()
        .flat_map(|Reverse((_, _, id, base, end))| (base..=end).rev().map(move |offset| (id, offset)))
        .take(max_rows)
        .collect();
    let skipped = if before.is_some() { found - addresses.len() as i64 } else { 0 };
    NewMessages { addresses, skipped, next: TailPosition { seen, held_from } }
}

/// What is new in one partition.
#[derive(Default)]
struct NewSegments {
    /// Enough segments for `max_rows` messages.
    newest: Vec<Head>,
    messages: i64,
    /// The offset of the first append that has not ended, if committed ones follow it.
    held_from: Option<i64>,
}

/// Appends that overlap can commit in any order. So this stops before the first one that had not ended in `seen`, as a
/// consumer does.
fn new_segments(
    tables: &Tables,
    pid: i64,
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
