//! Splits due deliveries into single messages before an open transaction takes a part of one.
//!
//! A pop that takes a part of a delivery writes the rest anew, and others see that rest only after its commit. One slow
//! job would hold up all messages that were returned with it. A background worker can commit the split at once.

use crate::pg::calls::worker::Worker;
use crate::pg::commit::statement_snapshot::StatementSnapshot;
use crate::pg::commit::transaction;
use crate::pg::process::{clock, database};
use crate::pg::rows::table::Tables;
use crate::pg::values::row::{IfLocked, Lock};
use crate::tables::position::delivery::{self, Delivery};
use queen_core::types::{GroupNo, PartitionNo, Timestamp};
use std::cell::RefCell;

/// Maximum number of rows that one worker reads, and of single messages that it writes.
const MAX_ROWS: usize = 1000;

/// Returns whether a pop of `wanted` messages may leave a part of one of the deliveries uncommitted for long.
pub(super) fn would_hide_rest(due: &[Delivery], mut wanted: i64, comes_singly: impl Fn(&Delivery) -> bool) -> bool {
    let is_cut = |delivery: &Delivery| {
        let taken = if comes_singly(delivery) { wanted.min(1) } else { wanted };
        wanted -= delivery.messages();
        !delivery.is_own && (1..delivery.messages()).contains(&taken)
    };
    due.iter().any(is_cut) && transaction::may_stay_open()
}

thread_local! {
    /// The deliveries that this backend has seen before its last split, and when that has ended.
    static SPLIT: RefCell<(Vec<Delivery>, Timestamp)> = RefCell::default();
}

/// Runs [`in_worker`], and waits for it. Returns `false` if PostgreSQL has no worker to spare.
pub(super) fn run_worker(tables: &Tables, (gid, pid): (GroupNo, PartitionNo), caller: StatementSnapshot) -> bool {
    let mut seen = delivery::due(tables, gid, pid, clock::now(), MAX_ROWS).deliveries;
    seen.retain(|delivery| is_return_seen(delivery, caller));
    let has_run =
        Worker::start("queen_splitter", database::current(), &format!("{gid} {pid}")).map(Worker::wait).is_some();
    SPLIT.set((seen, clock::now()));
    has_run
}

/// Returns whether the caller sees the commit that has given these messages back. No commit lets a lease expire, and that
/// of a split does not count.
pub(super) fn is_return_seen(part: &Delivery, caller: StatementSnapshot) -> bool {
    let state = |one: &Delivery| (one.gid, one.pid, one.attempts, one.failures, one.deferrals);
    let has_part = |whole: &Delivery| whole.contains(part.first) && state(whole) == state(part);
    part.lease.is_some()
        || caller.sees(part.origin)
        || SPLIT.with_borrow(|(seen, ended_at)| part.due_at <= *ended_at && seen.iter().any(has_part))
}

/// `ids` are those of the group and the partition, with a space between them.
pub fn in_worker(ids: &str) {
    let Some((Ok(gid), Ok(pid))) = ids.split_once(' ').map(|(gid, pid)| (gid.parse(), pid.parse())) else { return };
    let (tables, now, mut room) = (&Tables::default(), clock::now(), MAX_ROWS as i64);
    for delivery in delivery::due(tables, gid, pid, now, MAX_ROWS).deliveries {
        if room == 0 || delivery.messages() == 1 || delivery::lock(tables, &delivery, IfLocked::Skip) != Lock::Held {
            continue;
        }
        delivery::delete(tables, &delivery);
        let singles = room.min(delivery.messages() - 1);
        room -= singles;
        for first in delivery.first.through(delivery.first + singles - 1) {
            delivery::insert(tables, &Delivery { first, last: first, ..delivery });
        }
        delivery::insert(tables, &Delivery { first: delivery.first + singles, ..delivery });
    }
}
