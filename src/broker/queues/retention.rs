//! Retention: deletes the oldest messages of partitions according to the options of their queue. Messages that share a
//! table row (a segment) are only deleted together.
//!
//! Also drops empty partitions, so that they do not pile up in queues with a partition per customer or job. If a client
//! pushes to a dropped partition, the push creates a partition with the same name and a new id.

use crate::broker::inspect::late_ids;
use crate::broker::position::parallel::first_in_use;
use crate::broker::position::progress::Readers;
use crate::error::Result;
use crate::pg::clock;
use crate::pg::index_scan::Visibility;
use crate::pg::row::IfLocked;
use crate::pg::table::Tables;
use crate::tables::partition::{self, Partition};
use crate::tables::queue::Queue;
use crate::tables::segment::Head;
use crate::tables::{overlap, segment, subscription, transaction_id};
use std::cell::LazyCell;

/// Number of segments that [`trim`] deletes between two looks at the clock.
const BATCH_SEGMENTS: usize = 1000;
/// Time that a partition gets even if its turn comes at the end of a step, in microseconds.
const SHORTEST_TURN: i64 = 100_000;

#[derive(Default)]
pub struct Removed {
    pub segments: i64,
    pub messages: i64,
    /// How long deleting them took, in microseconds.
    pub took: i64,
    /// Whether a partition's turn has ended before all its expired messages were deleted.
    pub has_left_some: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum EmptyPartition {
    Keep,
    /// Drop the partition. The transaction that drops a partition must be short, because pushes to the partition wait
    /// until the transaction ends.
    Drop,
}

/// Deletes a queue's expired messages, in the partitions whose ids are greater than the argument `after`. If the
/// deadline `until` (in microseconds since 2000-01-01 UTC) passes, stops and returns the id of the last partition that
/// has had its turn. Returns `None` after cleaning up all partitions of the queue.
pub fn apply(
    tables: &Tables,
    queue: &Queue,
    after: i64,
    until: Option<i64>,
    empty_partition: EmptyPartition,
    removed: &mut Removed,
) -> Result<Option<i64>> {
    let o = &queue.options;
    let seconds = |n: i32| (n > 0).then(|| clock::now() - i64::from(n) * 1_000_000);
    let age = if o.retention_enabled { seconds(o.retention_seconds) } else { None };
    let completed = if o.retention_enabled { seconds(o.completed_retention_seconds) } else { None };
    let evict = seconds(o.max_wait_time_seconds);
    if age.is_none() && evict.is_none() && completed.is_none() {
        return Ok(None);
    }
    let groups = subscription::of_queue(tables, queue.qid);
    for partition in partition::all_after(tables, queue.qid, after) {
        let readers = LazyCell::new(|| Readers::of(tables, queue, &partition, &groups));
        let passed = LazyCell::new(|| {
            let settled = readers.all.iter().map(|reader| reader.progress(clock::now()).settled());
            settled.min().filter(|_| readers.is_certain)
        });
        let first_in_use = LazyCell::new(|| readers.all.iter().filter_map(|reader| first_in_use(reader, age?)).min());
        let is_expired = |head: &Head| {
            let is_older = |limit: Option<i64>| limit.is_some_and(|time| head.created_at < time);
            is_older(evict)
                || (is_older(completed) && passed.is_some_and(|passed| head.end <= passed))
                || (is_older(age) && first_in_use.is_none_or(|first| head.end < first))
        };
        let turn_ends = until.map(|until| until.max(clock::now() + SHORTEST_TURN));
        match trim(tables, &partition, is_expired, turn_ends, removed) {
            Trimmed::OutOfTime => removed.has_left_some = true,
            Trimmed::WasEmpty if empty_partition == EmptyPartition::Drop => drop_empty(tables, &readers, &partition),
            Trimmed::WasEmpty | Trimmed::Done => {}
        }
        pgrx::check_for_interrupts!();
        if until.is_some_and(|until| clock::now() >= until) {
            return Ok(Some(partition.pid));
        }
    }
    Ok(None)
}

/// Drops a partition without messages. Keeps the partition if another transaction is appending to it, or if a consumer
/// still has a lease on messages that retention has deleted. The consumer groups' rows for a dropped partition, such as
/// their cursors, remain until [`crate::broker::queues::maintenance`] deletes them.
fn drop_empty(tables: &Tables, readers: &Readers<'_>, partition: &Partition) {
    let now = clock::now();
    let mut unsettled = readers.all.iter().flat_map(|reader| reader.progress(now).unsettled);
    if unsettled.any(|delivery| delivery.is_leased(now))
        || !partition::exclude_appends(tables, partition, IfLocked::Skip)
    {
        return;
    }
    // Check again that the partition is empty, because an append may have committed before this transaction locked the
    // partition.
    if segment::tail(tables, partition.pid, Visibility::CommittedNow).written_at.is_none() {
        partition::remove_empty(tables, partition);
    }
}

enum Trimmed {
    WasEmpty,
    Done,
    /// More segments may have expired.
    OutOfTime,
}

/// Deletes expired segments from the start of a partition, until none is left or the time `until` has passed.
fn trim(
    tables: &Tables,
    partition: &Partition,
    is_expired: impl Fn(&Head) -> bool,
    until: Option<i64>,
    removed: &mut Removed,
) -> Trimmed {
    // Begin behind the rows that are deleted already, which the index keeps until vacuum.
    let first = segment::trimmed(tables, partition.pid) + 1;
    let mut oldest = None;
    segment::heads(tables, partition.pid, first, i64::MAX, |head| oldest.replace(head).is_some());
    match oldest {
        None => return Trimmed::WasEmpty,
        Some(oldest) if !is_expired(&oldest) => return Trimmed::Done,
        Some(_) => {}
    }
    let (mut next, end) = (first, overlap::settled_tail(tables, partition.pid).offset);
    let outcome = loop {
        let began = clock::now();
        let mut expired = Vec::new();
        segment::heads(tables, partition.pid, next, end, |head| {
            let is_taken = expired.len() < BATCH_SEGMENTS && is_expired(&head);
            expired.extend(is_taken.then_some(head));
            is_taken
        });
        let Some(last) = expired.last() else { break Trimmed::Done };
        if !partition::keep(tables, partition) {
            break Trimmed::Done;
        }
        for head in &expired {
            forget_ids(tables, partition, head);
            removed.segments += 1;
            removed.messages += head.end - head.base + 1;
        }
        segment::delete(tables, partition.pid, next, last.end);
        next = last.end + 1;
        let now = clock::now();
        removed.took += now - began;
        if expired.len() < BATCH_SEGMENTS {
            break Trimmed::Done;
        }
        if until.is_some_and(|until| now >= until) {
            break Trimmed::OutOfTime;
        }
    };
    if next > first {
        segment::set_trimmed(tables, partition.pid, next - 1);
    }
    outcome
}

/// Deletes the rows of `transaction_id` that lead to a segment. Those of a damaged one stay, which is harmless.
fn forget_ids(tables: &Tables, partition: &Partition, head: &Head) {
    let Some(stored) = segment::holding(tables, partition.pid, head.base) else { return };
    let Ok(parsed) = stored.parse() else { return };
    late_ids::delete(tables, &stored, &parsed);
    for i in 0..parsed.len() {
        if let Some(hash) = parsed.hash(i).filter(|&hash| hash != 0) {
            transaction_id::delete(tables, partition.pid, hash, stored.base + i as i64);
        }
    }
}
