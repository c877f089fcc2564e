//! Advisory locks for objects that have no row yet, and for tasks that only one session at a time may run. PostgreSQL
//! releases the advisory locks of this module when the transaction ends.
#![allow(unsafe_code)]

use crate::pg::database;
use crate::pg::row::IfLocked;
use pgrx::pg_sys;

/// The value of the field `locktag_field4` in all advisory locks of this extension. PostgreSQL's functions such as
/// `pg_advisory_lock` set `locktag_field4` to 1 or 2, so their locks never conflict with those of this extension.
const QUEEN_LOCK_CLASS: u16 = 0x5145;

/// The object or task that a lock protects.
pub enum Creation {
    /// A queue that a transaction creates or drops, identified by the hash of its tenant and name.
    Queue(u64),
    /// Protects all partitions of the queue with this id. A transaction takes a shared lock to create a partition, and
    /// an exclusive lock to drop the queue.
    Partitions(i64),
    /// The right to assign an id to a new partition of the queue with this id. A transaction releases the lock
    /// `PartitionKey` after it has inserted the partition's row.
    PartitionKey(i64),
    /// The right to create a cursor: the position of a consumer group (first id) in a partition (second id).
    Cursor(i64, i64),
    /// Protects the position of a consumer group (first id) in a partition (second id) that several consumers process
    /// at once. A pop releases this lock as soon as it has leased its messages.
    ParallelCursor(i64, i64),
    /// The right to move or delete all [cursors](Self::ParallelCursor) of one consumer group in partitions that several
    /// consumers process at once. A transaction that moves the group to another offset or drops the group holds this
    /// lock exclusively until it ends. A pop holds this lock in shared mode while it leases messages. One lock covers
    /// all partitions of the queue, because a lock for each could fill PostgreSQL's lock table.
    MoveParallelCursor(i64),
    /// The right to lease messages to the consumer group with this id, if the group has a concurrency limit. A pop
    /// releases this lock as soon as it has leased its messages.
    Concurrency(i64),
    /// Protects all consumer groups of the queue with this id. A transaction takes a shared lock to add or change a
    /// group, and an exclusive lock to drop the queue.
    Groups(i64),
    /// The right to create, change or drop one consumer group, identified by its queue's id and the hash of its name.
    Group(i64, u64),
    /// The exclusive right to check whether the consumer group with this id has so many recent dead letters that it
    /// must be paused.
    Count(i64),
    /// The exclusive right to run the broker's periodic maintenance, such as deleting old messages.
    Maintenance,
    /// The exclusive right to add scheduled messages to their queues when their time has come.
    Timers,
    /// The exclusive right to compact the dead letter statistics, by summing up many rows of counts into one.
    Tally,
}

fn tag(what: &Creation) -> pg_sys::LOCKTAG {
    let mix = |kind: u64, a: u64| (a ^ (kind << 60)).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(17);
    let key = match *what {
        Creation::Queue(hash) => mix(0, hash),
        Creation::Partitions(qid) => mix(1, qid as u64),
        Creation::Cursor(gid, pid) => mix(2, (gid as u64).rotate_left(36) ^ pid as u64),
        Creation::Groups(qid) => mix(3, qid as u64),
        Creation::Maintenance => mix(4, 0),
        Creation::Tally => mix(4, 1),
        Creation::Timers => mix(4, 2),
        Creation::Group(qid, name) => mix(5, (qid as u64).rotate_left(36) ^ name),
        Creation::Count(gid) => mix(6, gid as u64),
        Creation::PartitionKey(qid) => mix(7, qid as u64),
        Creation::ParallelCursor(gid, pid) => mix(8, (gid as u64).rotate_left(36) ^ pid as u64),
        Creation::Concurrency(gid) => mix(10, gid as u64),
        Creation::MoveParallelCursor(gid) => mix(9, gid as u64),
    };
    pg_sys::LOCKTAG {
        locktag_field1: database::current().to_u32(),
        locktag_field2: (key >> 32) as u32,
        locktag_field3: key as u32,
        locktag_field4: QUEEN_LOCK_CLASS,
        locktag_type: pg_sys::LockTagType::LOCKTAG_ADVISORY as u8,
        locktag_lockmethodid: pg_sys::DEFAULT_LOCKMETHOD as u8,
    }
}

/// Takes an exclusive lock. Returns `false` if another session has the lock and `if_locked` says not to wait.
pub fn lock(what: Creation, if_locked: IfLocked) -> bool {
    acquire(what, pg_sys::ExclusiveLock, if_locked)
}

/// Takes a shared lock. Returns `false` if another session has the exclusive lock and `if_locked` says not to wait.
pub fn share(what: Creation, if_locked: IfLocked) -> bool {
    acquire(what, pg_sys::ShareLock, if_locked)
}

fn acquire(what: Creation, mode: u32, if_locked: IfLocked) -> bool {
    // SAFETY: the lock tag is on the stack, and PostgreSQL releases the lock at the end of the transaction.
    let result = unsafe { pg_sys::LockAcquire(&tag(&what), mode as i32, false, if_locked == IfLocked::Skip) };
    result != pg_sys::LockAcquireResult::LOCKACQUIRE_NOT_AVAIL
}

/// Releases an exclusive lock before the transaction ends.
pub fn unlock(what: Creation) {
    release(what, pg_sys::ExclusiveLock);
}

/// Releases a shared lock before the transaction ends.
pub fn unlock_shared(what: Creation) {
    release(what, pg_sys::ShareLock);
}

fn release(what: Creation, mode: u32) {
    // SAFETY: the lock tag is on the stack, and PostgreSQL only warns if the lock is not held.
    unsafe { pg_sys::LockRelease(&tag(&what), mode as i32, false) };
}
