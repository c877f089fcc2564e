//! Gets the right to append to a partition: its turn where appends overlap, and otherwise the lock of its row.

use crate::broker::produce::message::{Push, Pushed};
use crate::pg::append_offers::{self, Offer};
use crate::pg::row::{IfLocked, Lock};
use crate::pg::table::Tables;
use crate::pg::{clock, commit_durability, transaction, turn, xact};
use crate::tables::partition::{self, Partition};
use crate::tables::queue::Queue;
use crate::tables::timer;
use std::cell::Cell;

/// What to do while another transaction has the partition.
pub enum IfBusy<'a, 'p> {
    Wait,
    GiveUp,
    /// Ask the next holder of the row lock to store these pushes, which are all that the transaction has.
    Offer(&'a [Push<'p>], &'a mut [Option<Pushed>]),
}

#[derive(PartialEq, Eq)]
pub enum Hold {
    Held,
    /// The partition was dropped.
    Gone,
    /// Only after [`IfBusy::GiveUp`].
    Busy,
    /// Only after [`IfBusy::Offer`]: another session has stored the messages, and the results are filled in.
    Stored,
}

pub fn hold(tables: &Tables, queue: &Queue, partition: &Partition, if_busy: IfBusy<'_, '_>) -> Hold {
    if turn::has(partition.pid) {
        return Hold::Held;
    }
    // Prepared transactions that follow each other closely would keep the timers out for ever. Serializable ones
    // that read the timers would make each other fail.
    if matches!(if_busy, IfBusy::GiveUp)
        && !xact::is_serializable()
        && timer::waits_for_lock(queue.tenant, &queue.name, &partition.name)
    {
        return Hold::Busy;
    }
    let if_locked = if matches!(if_busy, IfBusy::GiveUp) { IfLocked::Skip } else { IfLocked::Wait };
    if queue.options.appends_overlap(&partition.name) {
        tables.open_for_append();
        match partition::take_turn(tables, partition, if_locked) {
            Some(Lock::Held) => return Hold::Held,
            Some(Lock::Busy) => return Hold::Busy,
            Some(Lock::Gone) | None => {}
        }
    }
    let mut lock = partition::try_lock_row(tables, partition);
    if expects_others(partition.pid, lock) {
        transaction::note_contention();
    }
    if lock == Lock::Busy {
        match if_busy {
            IfBusy::GiveUp => return Hold::Busy,
            IfBusy::Wait => {}
            IfBusy::Offer(pushes, results) => match offer(tables, partition, pushes, results) {
                Some(now) => lock = now,
                None => return Hold::Stored,
            },
        }
    }
    if lock == Lock::Busy {
        transaction::note_contention();
        lock = partition::lock_row(tables, partition);
    }
    match lock {
        Lock::Held if turn::have_ended(partition.pid, if_locked) => Hold::Held,
        Lock::Held => Hold::Busy,
        _ => Hold::Gone,
    }
}

/// Time for which a backend expects other pushes after it has found a partition locked, in microseconds.
const CONTENDED_FOR: i64 = 100_000;

/// Returns whether this backend has lately found another partition locked. Pushes then meet too rarely in each partition
/// to share appends, and had better not wait for each other's flushes.
fn expects_others(pid: i64, lock: Lock) -> bool {
    thread_local! {
        static LAST_MEETING: Cell<Option<(i64, i64)>> = const { Cell::new(None) };
    }
    let last = if lock == Lock::Busy { LAST_MEETING.replace(Some((pid, clock::steady()))) } else { LAST_MEETING.get() };
    last.is_some_and(|(other, at)| other != pid && (0..CONTENDED_FOR).contains(&(clock::steady() - at)))
}

/// Offers the messages to the session that locks the partition next (see [`append_offers`]). Returns `None` if that has
/// stored them, and otherwise the state of the row lock.
fn offer(tables: &Tables, partition: &Partition, pushes: &[Push<'_>], results: &mut [Option<Pushed>]) -> Option<Lock> {
    let mut messages = append_offers::Messages::EMPTY;
    let all_fit = pushes.iter().all(|push| {
        let is_plain = push.transaction_id.is_none()
            && push.trace_id.is_none()
            && push.headers.is_none()
            && push.producer.is_none();
        is_plain && push.id.is_some_and(|id| messages.add(id, push.payload.as_bytes()))
    });
    if !all_fit || !transaction::nothing_written() || transaction::may_still_fail() {
        return Some(Lock::Busy);
    }
    match append_offers::offer(partition.pid, &messages, || partition::try_lock_row(tables, partition)) {
        Offer::Stored { offset, lsn } => {
            commit_durability::wait_durable(lsn);
            for ((result, (message_id, _)), offset) in results.iter_mut().zip(messages.iter()).zip(offset..) {
                *result = Some(Pushed { message_id, partition_id: partition.id, offset, duplicate: false });
            }
            None
        }
        Offer::Locked => Some(Lock::Held),
        Offer::Gone => Some(Lock::Gone),
        Offer::Wait => Some(Lock::Busy),
    }
}
