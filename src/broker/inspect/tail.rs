//! Finds the messages that were committed since a client last asked, like `tail -f`.

use crate::pg::rows::index_scan::seen_transactions;
use crate::pg::rows::table::Tables;
use crate::tables::partition::{self, Partition};
use crate::tables::queue::Queue;
use crate::tables::segment;
use queen_core::seen_transactions::SeenTransactions;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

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
    /// A snapshot of the transactions that have ended so far, which the caller passes to its next call of
    /// [`committed_since`] to get only newer messages.
    pub seen: SeenTransactions,
}

/// Returns the newest messages of a queue or partition, at most `max_rows` of them. If the caller passes a snapshot
/// from an earlier call, returns only messages that were committed after that snapshot.
pub fn committed_since(
    tables: &Tables,
    queue: &Queue,
    partition: Option<&str>,
    before: Option<&SeenTransactions>,
    max_rows: usize,
) -> NewMessages {
    let seen = seen_transactions();
    if let Some(before) = before
        && seen.is_behind(before)
    {
        return NewMessages { addresses: Vec::new(), skipped: 0, seen: before.clone() };
    }
    let mut found = 0;
    // Collect the newest segments (table rows of messages) in a heap that evicts the oldest one first. Keeping
    // `max_rows` segments is enough to return `max_rows` messages, because no segment is empty.
    let mut newest = BinaryHeap::new();
    let mut read = |partition: &Partition| {
        let mut in_partition = 0;
        // Behind the newest segment that the client has seen, only appends that were open then can be new.
        let mut open_from: Option<i64> = None;
        segment::heads_backward(tables, partition.pid, |head, writer| {
            let is_old = |before: &SeenTransactions| {
                before.contains(writer) || head.created_at < before.at.saturating_sub(MAX_TRANSACTION_TIME)
            };
            if open_from.is_some_and(|from| head.base < from) || (before.is_none() && in_partition >= max_rows as i64) {
                return false;
            }
            if before.is_some_and(is_old) {
                open_from = open_from.or(head.open_from);
                return open_from.is_some();
            }
            if seen.contains(writer) {
                in_partition += head.end - head.base + 1;
                newest.push(Reverse((head.created_at, partition.pid, partition.id, head.base, head.end)));
                if newest.len() > max_rows {
                    newest.pop();
                }
            }
            true
        });
        found += in_partition;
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
    NewMessages { addresses, skipped, seen }
}
