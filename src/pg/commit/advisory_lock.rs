//! Advisory locks for objects such as new queues, which have no row to lock yet, and for tasks that only one session at
//! a time may run. PostgreSQL releases this module's locks when the transaction ends.
#![allow(unsafe_code)]

use crate::pg::process::database;
use crate::pg::shared::bell::{Bell, SILENCE_MS, Wait};
use crate::pg::values::row::IfLocked;
use pgrx::pg_sys;
use queen_core::types::{GroupNo, PartitionNo, QueueNo, TenantId};

/// The value of the field `locktag_field4` in all advisory locks of this extension. PostgreSQL's functions such as
/// `pg_advisory_lock` set `locktag_field4` to 1 or 2, so their locks never conflict with those of this extension.
pub(in crate::pg) const QUEEN_LOCK_CLASS: u16 = 0x5145;

/// The object or task that a lock protects.
#[derive(Clone, Copy)]
pub enum Resource {
    /// The right to create, configure or drop a queue, which is identified by the hash of its tenant and name.
    Queue(u64),
    /// Keeps a queue from being dropped while one of its partitions is created: the creating transaction takes this
    /// lock in shared mode, and the dropping transaction in exclusive mode.
    Partitions(QueueNo),
    /// The right to assign an id to a new partition of the given queue, held only until the partition's row is
    /// inserted.
    PartitionKey(QueueNo),
    /// The right to create a cursor: the position of a consumer group (first field) in a partition (second field).
    Cursor(GroupNo, PartitionNo),
    /// Protects the cursor of a consumer group (first field) in a partition (second field) that is consumed in
    /// parallel. A pop releases its lock on the group's cursor as soon as it has leased its messages. Commits that hold
    /// pops back share it.
    ParallelCursor(GroupNo, PartitionNo),
    /// The right to move or delete the [cursors](Self::ParallelCursor) of one consumer group in all partitions that are
    /// consumed in parallel. A transaction that seeks or drops a consumer group locks all of the group's cursors
    /// exclusively until it ends, and a pop takes the same lock in shared mode while it leases messages. One lock
    /// covers a group's cursors in all partitions, because a lock per partition could fill PostgreSQL's lock table.
    MoveParallelCursor(GroupNo),
    /// The queue's option `parallel`: shared by a group's first parallel pop from a partition until it has written its
    /// cursor, and exclusive to reduce the option.
    ParallelOption(QueueNo),
    /// Shared while a parallel cursor of this group is replaced by an ordered one, and exclusive to drop the group.
    BackToOrder(GroupNo),
    /// Makes the pops of a consumer group with a concurrency or rate limit take turns: each pop holds this lock only
    /// until it has leased its messages.
    Concurrency(GroupNo),
    /// Keeps a queue from being dropped while one of its consumer groups is added or changed: the changing transaction
    /// takes this lock in shared mode, and the dropping transaction in exclusive mode.
    Groups(QueueNo),
    /// The right to create, change or drop one consumer group, identified by its queue's id and the hash of its name.
    Group(QueueNo, u64),
    /// Stands for the cursors of such a group in all idle partitions.
    IdleCursors(QueueNo, u64),
    /// Keeps a consumer group from being dropped as idle: transactions that use it take this lock in shared mode.
    GroupInUse(GroupNo),
    /// Shared by the commits that file dead letters of this group, and exclusive to decide whether it must be paused.
    Count(GroupNo),
    /// The exclusive right to run the broker's periodic maintenance, such as deleting old messages.
    Housekeeping,
    /// The exclusive right to add scheduled messages to their queues when their time has come.
    Timers,
    /// Shows that a transaction changes schedules of a tenant: each calls [`exclude_sharers`].
    Schedules(TenantId),
    /// The [optional turn](crate::pg::calls::optional_turn) to change the schedules of a tenant.
    SchedulesTurn(TenantId),
    /// A place in the line for that turn.
    SchedulesLine(TenantId, u8),
    /// Like `Schedules`, for a transaction that has asked to have that turn alone.
    SchedulesAlone(TenantId),
    /// The exclusive right to compact the dead letter statistics, by summing up many rows of counts into one.
    Tally,
    /// Keeps background work and a restore apart. Background work takes this lock in shared mode, and each transaction
    /// that loads a table calls [`exclude_sharers`].
    Restore,
    /// The mark of a transaction that has had the turn of this partition: see [`turn`](crate::pg::commit::turn).
    Appending(PartitionNo),
    /// The right to make the next shared append in a partition whose appends overlap. Nobody queues for it.
    Sharing(PartitionNo),
    /// The right to insert the mark of `process_once` that has this hash, held only until its row is inserted.
    ProcessedMark(u64),
}

impl Resource {
    /// Returns whether each pop or push may take this lock for a moment.
    fn is_brief(self) -> bool {
        matches!(self, Self::ParallelCursor(..) | Self::Concurrency(_) | Self::PartitionKey(_) | Self::Sharing(_))
    }

    pub fn bell(self) -> Bell {
        Bell::Lock(key(&self))
    }
}

fn key(what: &Resource) -> u64 {
    let mix = |kind: u64, a: u64| (a ^ (kind << 60)).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(17);
    let of_tenant =
        |tenant: TenantId, kind: u64| mix(4, ((tenant.raw() >> 64) as u64 ^ tenant.raw() as u64) << 8 | kind);
    match *what {
        Resource::Queue(hash) => mix(0, hash),
        Resource::Partitions(qid) => mix(1, qid.raw() as u64),
        Resource::Cursor(gid, pid) => mix(2, (gid.raw() as u64).rotate_left(36) ^ pid.raw() as u64),
        Resource::Groups(qid) => mix(3, qid.raw() as u64),
        Resource::Housekeeping => mix(4, 0),
        Resource::Tally => mix(4, 1),
        Resource::Timers => mix(4, 2),
        Resource::Schedules(tenant) => of_tenant(tenant, 0xff),
        Resource::SchedulesTurn(tenant) => of_tenant(tenant, 0xfe),
        Resource::SchedulesLine(tenant, place) => of_tenant(tenant, 0xfd).wrapping_add(place.into()),
        Resource::SchedulesAlone(tenant) => of_tenant(tenant, 0xfc),
        Resource::BackToOrder(gid) => mix(4, (gid.raw() as u64) << 8 | 0xfb),
        Resource::Restore => mix(4, 3),
        Resource::Appending(pid) => mix(11, pid.raw() as u64),
        Resource::Sharing(pid) => mix(13, pid.raw() as u64),
        Resource::ProcessedMark(hash) => mix(14, hash),
        Resource::Group(qid, name) => mix(5, (qid.raw() as u64).rotate_left(36) ^ name),
        Resource::IdleCursors(qid, name) => mix(5, (qid.raw() as u64).rotate_left(36) ^ !name),
        Resource::GroupInUse(gid) => mix(15, gid.raw() as u64),
        Resource::Count(gid) => mix(6, gid.raw() as u64),
        Resource::PartitionKey(qid) => mix(7, qid.raw() as u64),
        Resource::ParallelCursor(gid, pid) => mix(8, (gid.raw() as u64).rotate_left(36) ^ pid.raw() as u64),
        Resource::ParallelOption(qid) => mix(12, qid.raw() as u64),
        Resource::Concurrency(gid) => mix(10, gid.raw() as u64),
        Resource::MoveParallelCursor(gid) => mix(9, gid.raw() as u64),
    }
}

pub(in crate::pg) fn tag(what: &Resource) -> pg_sys::LOCKTAG {
    let key = key(what);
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
pub fn lock(what: Resource, if_locked: IfLocked) -> bool {
    let take = |if_locked| acquire(what, pg_sys::ExclusiveLock, if_locked);
    if if_locked == IfLocked::Skip || !what.is_brief() {
        return take(if_locked);
    }
    take(IfLocked::Skip) || {
        let wait = Wait::begin();
        let attempt = || if take(IfLocked::Skip) { Some(true) } else { has_only_sharers(what).then_some(false) };
        wait.listen(what.bell(), SILENCE_MS, attempt) == Some(true) || wait.queue(|| take(IfLocked::Wait))
    }
}

/// Sharers keep a lock until they commit, and only a place in PostgreSQL's queue keeps further ones from overtaking.
fn has_only_sharers(what: Resource) -> bool {
    let can_share = matches!(what, Resource::ParallelCursor(..)) && acquire(what, pg_sys::ShareLock, IfLocked::Skip);
    if can_share {
        unlock_shared(what);
    }
    can_share
}

/// Takes a shared lock. Returns `false` if another session has the exclusive lock and `if_locked` says not to wait.
pub fn share(what: Resource, if_locked: IfLocked) -> bool {
    if what.is_brief() {
        what.bell().ring_at_end();
    }
    acquire(what, pg_sys::ShareLock, if_locked)
}

/// Waits until no other session has the shared lock, and keeps them from taking it. Unlike [`lock`], several sessions
/// can do this at the same time. Returns `false` if this transaction has done so before.
pub fn exclude_sharers(what: Resource) -> bool {
    request(what, pg_sys::RowExclusiveLock, IfLocked::Wait) == pg_sys::LockAcquireResult::LOCKACQUIRE_OK
}

fn acquire(what: Resource, mode: u32, if_locked: IfLocked) -> bool {
    request(what, mode, if_locked) != pg_sys::LockAcquireResult::LOCKACQUIRE_NOT_AVAIL
}

fn request(what: Resource, mode: u32, if_locked: IfLocked) -> pg_sys::LockAcquireResult::Type {
    // SAFETY: the lock tag is on the stack, and PostgreSQL releases the lock at the end of the transaction.
    unsafe { pg_sys::LockAcquire(&tag(&what), mode as i32, false, if_locked == IfLocked::Skip) }
}

/// Releases an exclusive lock before the transaction ends.
pub fn unlock(what: Resource) {
    release(what, pg_sys::ExclusiveLock);
}

/// Releases a shared lock before the transaction ends.
pub fn unlock_shared(what: Resource) {
    release(what, pg_sys::ShareLock);
}

/// A lock that is released when this value is dropped, or at the latest when the transaction ends.
pub struct Guard(Resource, u32);

impl Guard {
    /// Like [`lock`].
    pub fn exclusive(what: Resource, if_locked: IfLocked) -> Option<Guard> {
        lock(what, if_locked).then(|| Guard(what, pg_sys::ExclusiveLock))
    }

    /// Like [`share`].
    pub fn shared(what: Resource, if_locked: IfLocked) -> Option<Guard> {
        share(what, if_locked).then(|| Guard(what, pg_sys::ShareLock))
    }

    /// Shows in `pg_locks` that this session polls for the lock, by a mode that conflicts with no other of this module.
    pub(in crate::pg) fn mark(what: Resource) -> Guard {
        acquire(what, pg_sys::AccessShareLock, IfLocked::Wait);
        Guard(what, pg_sys::AccessShareLock)
    }

    /// Keeps the lock until the transaction ends.
    pub fn keep(self) {
        std::mem::forget(self);
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // After an error, the rollback releases the lock.
        if !std::thread::panicking() {
            release(self.0, self.1);
        }
    }
}

fn release(what: Resource, mode: u32) {
    // SAFETY: the lock tag is on the stack, and PostgreSQL only warns if the lock is not held.
    unsafe { pg_sys::LockRelease(&tag(&what), mode as i32, false) };
    if what.is_brief() {
        what.bell().ring();
    }
}
