//! Implements the push option `unique_until`, which drops duplicates until the original is delivered or, alternatively,
//! until all groups are done with it.

use crate::broker::inspect::find_message::{self, Found};
use crate::broker::position::progress::{MAY_ROLL_BACK, ReceivedMessages, start_of};
use crate::broker::produce::message::UniqueUntil;
use crate::error::Result;
use crate::pg::advisory_lock::{Creation, lock};
use crate::pg::row::IfLocked;
use crate::pg::table::Tables;
use crate::tables::cursor::{self, LockedCursor};
use crate::tables::parallel_cursor::{self, is_parallel};
use crate::tables::partition::Partition;
use crate::tables::queue::Queue;
use crate::tables::subscription::{self, Subscription};
use crate::tables::transaction_id;
use queen_core::segment::transaction_hash;

/// How far one consumer group has got with processing a message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Waiting,
    /// A consumer has got the message that a push would duplicate, perhaps in a transaction that is still running.
    Started,
    /// The group has processed or skipped the message, or has made it a dead letter.
    Settled,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    /// The duplicate check runs without the partition's lock, so its result may be outdated when the pushing
    /// transaction commits.
    Push,
    /// The duplicate check runs under the partition's lock, just before the pushed message is stored.
    Append {
        /// Whether the duplicate check runs during the commit of the pushing transaction.
        commits: bool,
    },
}

/// Returns the stored message, if any, that makes a new push with the same deduplication key a duplicate.
pub fn original(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    wanted: &str,
    until: UniqueUntil,
    caller: Caller,
) -> Result<Option<Found>> {
    let found = find_message::find(tables, partition.pid, wanted)?;
    let groups = if found.is_empty() { Vec::new() } else { subscription::of_queue(tables, queue.qid) };
    for message in found {
        let search = |hold| -> Result<Vec<Progress>> {
            let of_group = |group| progress(tables, queue, partition, group, message.offset, hold).transpose();
            groups.iter().filter_map(of_group).collect()
        };
        let mut all = search(false)?;
        let is_started = |all: &[Progress]| all.iter().any(|&one| one != Progress::Waiting);
        // If the original message is still undelivered, keep consumers from popping it until the transaction that
        // pushes a duplicate commits, because the duplicate is dropped, so the original's consumer must see the data
        // that this transaction wrote.
        if until == UniqueUntil::Started && caller == (Caller::Append { commits: true }) && !is_started(&all) {
            all = search(true)?;
        }
        let is_settled = !all.is_empty() && all.iter().all(|&one| one == Progress::Settled);
        if is_settled && caller != Caller::Push {
            // All consumer groups are done with the message, so remove it from the deduplication table, where lookups
            // would get slow if producers reuse a deduplication key often.
            transaction_id::delete(tables, partition.pid, transaction_hash(wanted), message.offset);
        }
        if !is_settled && (until == UniqueUntil::Settled || !is_started(&all)) {
            return Ok(Some(message));
        }
    }
    Ok(None)
}

/// Returns how far a consumer group has got with the message at `offset`. Returns `None` if the group may never get the
/// message, because its consumers pop only from partitions that they name, and have never named this one. If `hold` is
/// true, takes a lock that keeps the group from popping from the partition until this transaction ends.
fn progress(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    group: &Subscription,
    offset: i64,
    hold: bool,
) -> Result<Option<Progress>> {
    let (gid, pid) = (group.gid, partition.pid);
    let of_parallel = || {
        if hold {
            lock(Creation::ParallelCursor(gid, pid), IfLocked::Wait);
        }
        let received = ReceivedMessages::read(tables, gid, pid)?;
        Some(match received.unsettled.iter().find(|one| (one.first..=one.last).contains(&offset)) {
            _ if offset > received.upto => Progress::Waiting,
            Some(delivery) if delivery.attempts == 0 && delivery.due_at != MAY_ROLL_BACK => Progress::Waiting,
            Some(_) => Progress::Started,
            None => Progress::Settled,
        })
    };
    if is_parallel(queue, partition, group)
        && let Some(progress) = of_parallel()
    {
        return Ok(Some(progress));
    }
    let cursor = if hold {
        match cursor::lock_newest(tables, gid, pid, IfLocked::Skip) {
            LockedCursor::Held(cursor) => Some(*cursor),
            LockedCursor::Missing => None,
            // The transaction that has locked the consumer group's cursor may be delivering the message right now.
            LockedCursor::Busy => return Ok(Some(Progress::Started)),
        }
    } else {
        cursor::newest(tables, gid, pid)
    };
    // A parallel pop may have replaced the group's cursor since this push has read the queue's options.
    if cursor.is_none()
        && parallel_cursor::newest(tables, gid, pid).is_some()
        && let Some(progress) = of_parallel()
    {
        return Ok(Some(progress));
    }
    Ok(Some(match cursor {
        Some(cursor) if cursor.committed >= offset => Progress::Settled,
        Some(cursor) if cursor.deliveries.attempts_of(offset) > 0 => Progress::Started,
        None if !group.registered && !cursor::is_known(tables, gid, pid) => return Ok(None),
        None if start_of(tables, group, partition)? >= offset => Progress::Settled,
        _ => Progress::Waiting,
    }))
}
