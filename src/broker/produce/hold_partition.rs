//! Gets the right to append to a partition: its turn where appends overlap, and otherwise the lock of its row.

use crate::broker::produce::shared_append::{LonePushes, Role};
use crate::pg::commit::{transaction, turn};
use crate::pg::process::{clock, xact};
use crate::pg::rows::table::Tables;
use crate::pg::shared::bell::{Bell, SILENCE_MS, Wait};
use crate::pg::shared::commit_waits;
use crate::pg::values::row::{IfLocked, Lock};
use crate::tables::produce::timer;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition::{self, Partition};
use queen_core::types::{Micros, PartitionNo, Steady};
use std::cell::Cell;

/// What to do while another transaction has the partition.
pub enum IfBusy<'a, 'p> {
    Wait,
    GiveUp,
    /// Ask the next holder to store these pushes.
    Offer(LonePushes<'a, 'p>),
}

#[derive(PartialEq, Eq)]
pub enum Hold {
    Held,
    /// Only after [`IfBusy::Offer`]: held, and the append takes the offers of other sessions.
    ForOffers,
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
    let mut lone = if let IfBusy::Offer(lone) = if_busy { Some(lone) } else { None };
    let wait = Wait::begin();
    if queue.options.appends_overlap(&partition.name) {
        let role = lone.take().map_or(Role::Alone, |mut lone| lone.join_crowd(tables, partition, &wait));
        if role == Role::Stored {
            return Hold::Stored;
        }
        tables.open_for_append();
        match wait.queue(|| partition::take_turn(tables, partition, if_locked)) {
            Some(Lock::Held) if role == Role::Leader => return Hold::ForOffers,
            Some(Lock::Held) => return Hold::Held,
            Some(Lock::Busy) => return Hold::Busy,
            Some(Lock::Gone) | None => {}
        }
    }
    let bell = Bell::Row(partition.pid);
    let try_lock = || {
        let lock = partition::try_lock_row(tables, partition);
        if lock != Lock::Busy {
            bell.ring_at_end();
        }
        lock
    };
    let mut lock = try_lock();
    if expects_others(partition.pid, lock) {
        transaction::note_contention();
    }
    if lock == Lock::Busy && if_locked == IfLocked::Wait {
        if let Some(lone) = &mut lone
            && let Some(messages) = lone.messages()
        {
            match lone.offer(partition, &messages, &wait, bell, try_lock) {
                Some(now) => lock = now,
                None => return Hold::Stored,
            }
        }
        if lock == Lock::Busy {
            transaction::note_contention();
            tables.open_for_append();
            let heard = wait.listen(bell, SILENCE_MS, || Some(try_lock()).filter(|&lock| lock != Lock::Busy));
            lock = heard.unwrap_or_else(|| wait.queue(|| partition::lock_row(tables, partition)));
            bell.ring_at_end();
            commit_waits::note(partition.pid, wait.elapsed());
        }
    }
    match lock {
        Lock::Gone => Hold::Gone,
        Lock::Held if turn::have_ended(partition.pid, if_locked) => {
            if lone.is_some() {
                Hold::ForOffers
            } else {
                Hold::Held
            }
        }
        _ => Hold::Busy,
    }
}

/// Time for which a backend expects other pushes after it has found a partition locked.
const CONTENDED_FOR: Micros = Micros::from_millis(100);

/// Returns whether this backend has lately found another partition locked. Pushes then meet too rarely in each partition
/// to share appends, and had better not wait for each other's flushes.
fn expects_others(pid: PartitionNo, lock: Lock) -> bool {
    thread_local! {
        static LAST_MEETING: Cell<Option<(PartitionNo, Steady)>> = const { Cell::new(None) };
    }
    let last = if lock == Lock::Busy { LAST_MEETING.replace(Some((pid, clock::steady()))) } else { LAST_MEETING.get() };
    last.is_some_and(|(other, at)| other != pid && (Micros::ZERO..CONTENDED_FOR).contains(&(clock::steady() - at)))
}
