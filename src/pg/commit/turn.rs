//! Lets appends to one partition overlap, so that their commits wait for the disk and for a standby together.
//!
//! An append holds the partition's **turn** until its commit begins, and a shared **mark** until its transaction has
//! ended. After its commit it waits for its **predecessors**, which had a mark before it, so that its messages can be
//! popped when `COMMIT` returns. "Appends that overlap" in `docs/internals/concurrency.md` has the whole protocol.
#![allow(unsafe_code)]

use crate::pg::commit::advisory_lock::{self, Resource};
use crate::pg::process::latch::{is_interrupted, wait_latch};
use crate::pg::process::{report, xact};
use crate::pg::shared::bell::{Bell, SILENCE_MS, Wait};
use crate::pg::values::row::{IfLocked, Lock, Tid, block_of};
use pgrx::pg_sys;
use queen_core::types::PartitionNo;
use std::cell::RefCell;

/// Further partitions of a transaction get row locks, which need no room in PostgreSQL's lock table.
const MAX_TURNS: usize = 8;
const EXCLUSIVE: pg_sys::LOCKMODE = pg_sys::ExclusiveLock as pg_sys::LOCKMODE;

struct Turn {
    pid: PartitionNo,
    tag: pg_sys::LOCKTAG,
    /// The nesting level of the (sub)transaction that owns the locks.
    level: i32,
}

#[derive(Default)]
struct State {
    turns: Vec<Turn>,
    predecessors: Vec<pg_sys::VirtualTransactionId>,
    keeps_turns: bool,
}

thread_local! {
    static STATE: RefCell<State> = RefCell::default();
}

/// Returns whether this transaction has the partition's turn.
pub fn has(pid: PartitionNo) -> bool {
    STATE.with_borrow(|state| state.turns.iter().any(|turn| turn.pid == pid))
}

/// Takes the turn and a mark of the partition whose row is at `tid` in the open `table`. Returns `None` if the caller must lock the row
/// instead, which also tells whether it is gone.
pub(in crate::pg) fn take(table: pg_sys::Relation, tid: Tid, pid: PartitionNo, if_locked: IfLocked) -> Option<Lock> {
    if STATE.with_borrow(|state| state.turns.len()) >= MAX_TURNS {
        return None;
    }
    let tag = tag(table, tid);
    let lock = for_transaction(|| {
        if !acquire(&tag, IfLocked::Skip) {
            // The holder of the turn may be waiting for this transaction's row lock.
            if matches!(row_state(table, tid, pid), RowState::Unknown) {
                return None;
            }
            if !acquire_patiently(&tag, pid, if_locked) {
                return Some(Lock::Busy);
            }
        }
        let marked = mark(table, tid, pid, if_locked);
        if marked != Some(Lock::Held) {
            release(&tag, pid);
        }
        marked
    });
    if lock == Some(Lock::Held) {
        Bell::End(own_backend()).ring_at_end();
        STATE.with_borrow_mut(|state| state.turns.push(Turn { pid, tag, level: xact::nest_level() }));
    }
    lock
}

/// Takes a mark once nobody has locked the row. Whoever locks it waits for all marks afterwards, so one of the two sees
/// the other.
fn mark(table: pg_sys::Relation, tid: Tid, pid: PartitionNo, if_locked: IfLocked) -> Option<Lock> {
    loop {
        if !advisory_lock::share(Resource::Appending(pid), if_locked) {
            return Some(Lock::Busy);
        }
        let state = row_state(table, tid, pid);
        if !matches!(state, RowState::Free) {
            advisory_lock::unlock_shared(Resource::Appending(pid));
        }
        match state {
            RowState::Free => return Some(Lock::Held),
            RowState::Unknown => return None,
            RowState::LockedBy(_) if if_locked == IfLocked::Skip => return Some(Lock::Busy),
            RowState::LockedBy(xid) => xact::wait_for(xid),
        }
    }
}

/// Returns whether all other transactions that have had the partition's turn have ended, or waits for that. The caller
/// has locked the partition's row, so no further one gets a mark.
pub fn have_ended(pid: PartitionNo, if_locked: IfLocked) -> bool {
    advisory_lock::Guard::exclusive(Resource::Appending(pid), if_locked).is_some()
}

/// Remembers the transactions that have appended to the partition and have not ended. The caller has the turn.
pub fn note_predecessors(pid: PartitionNo) {
    let mut count = 0;
    // SAFETY: `GetLockConflicts` allocates its result, which has `count` elements.
    unsafe {
        let list = pg_sys::GetLockConflicts(&advisory_lock::tag(&Resource::Appending(pid)), EXCLUSIVE, &mut count);
        let found = std::slice::from_raw_parts(list, count as usize);
        follow(found);
        pg_sys::pfree(list.cast());
    }
}

/// Adds predecessors.
pub(in crate::pg) fn follow(others: &[pg_sys::VirtualTransactionId]) {
    STATE.with_borrow_mut(|state| state.predecessors.extend_from_slice(others));
}

pub fn predecessors() -> Vec<pg_sys::VirtualTransactionId> {
    STATE.with_borrow(|state| state.predecessors.clone())
}

/// Makes this transaction keep its turns until it has ended.
pub fn keep() {
    STATE.with_borrow_mut(|state| state.keeps_turns = true);
}

/// Lets the next appends begin, just before the commit.
pub(in crate::pg) fn pass_on() {
    let turns = STATE.with_borrow_mut(|state| if state.keeps_turns { Vec::new() } else { state.turns.split_off(0) });
    turns.iter().for_each(|turn| for_transaction(|| release(&turn.tag, turn.pid)));
}

pub(in crate::pg) fn has_predecessors() -> bool {
    STATE.with_borrow(|state| !state.predecessors.is_empty())
}

/// Waits for the predecessors inside the transaction, which may read its own messages next, or be prepared.
pub(in crate::pg) fn wait_in_transaction() {
    while let Some(other) = STATE.with_borrow(|state| state.predecessors.last().copied()) {
        // SAFETY: the transaction is running, so it may wait for a lock.
        unsafe { pg_sys::VirtualXactLock(other, true) };
        STATE.with_borrow_mut(|state| state.predecessors.pop());
    }
}

/// Waits for the predecessors after the commit, when its locks are gone. Waiting earlier would deadlock with one that
/// needs the lock of `NOTIFY`. No error may be raised here, so a cancel or `lock_timeout` ends the wait with a warning.
pub(in crate::pg) fn wait_after_commit() {
    let predecessors = STATE.with_borrow_mut(|state| std::mem::take(&mut state.predecessors));
    let wait = Wait::begin();
    // The newest one probably ends last.
    for other in predecessors.into_iter().rev() {
        // SAFETY: without `wait`, `VirtualXactLock` only looks at the other process.
        let has_ended = || unsafe { pg_sys::VirtualXactLock(other, false) }.then_some(());
        while has_ended().or_else(|| wait.listen(Bell::End(backend_of(other)), SILENCE_MS, has_ended)).is_none() {
            if take_cancel() || wait.left_ms().is_some_and(|left| left <= 0) {
                report::warning!(
                    "the transaction has committed, but consumers get its messages only when an earlier push to the \
                     same partition has ended"
                );
                return;
            }
            // Any other interrupt stays pending until the commit returns, and keeps `listen` from sleeping.
            if is_interrupted() {
                wait_latch(1);
            }
        }
    }
}

/// Returns whether the session was cancelled or terminated.
fn take_cancel() -> bool {
    // SAFETY: these variables belong to this process. A signal handler may set the two flags at any time.
    unsafe {
        let is_cancelled = (&raw const pg_sys::QueryCancelPending).read_volatile() != 0;
        // After the client's own commit, an error would say that it has failed. A procedure has more to cancel.
        if is_cancelled && pg_sys::ActivePortal.is_null() {
            pg_sys::QueryCancelPending = 0;
        }
        is_cancelled || (&raw const pg_sys::ProcDiePending).read_volatile() != 0
    }
}

fn backend_of(transaction: pg_sys::VirtualTransactionId) -> i32 {
    #[cfg(any(feature = "pg15", feature = "pg16"))]
    return transaction.backendId;
    #[cfg(not(any(feature = "pg15", feature = "pg16")))]
    return transaction.procNumber;
}

fn own_backend() -> i32 {
    // SAFETY: the variable is set once, when the process starts.
    unsafe {
        #[cfg(any(feature = "pg15", feature = "pg16"))]
        return pg_sys::MyBackendId;
        #[cfg(not(any(feature = "pg15", feature = "pg16")))]
        return pg_sys::MyProcNumber;
    }
}

pub(in crate::pg) fn savepoint_released(level: i32) {
    STATE.with_borrow_mut(|state| state.turns.iter_mut().for_each(|turn| turn.level = turn.level.min(level - 1)));
}

/// Forgets the turns that PostgreSQL releases with a savepoint.
pub(in crate::pg) fn savepoint_rolled_back(level: i32) {
    STATE.with_borrow_mut(|state| state.turns.retain(|turn| turn.level < level));
}

/// Forgets the turns when the transaction ends. Only a commit still needs its predecessors.
pub(in crate::pg) fn end_transaction(has_committed: bool) {
    STATE.with_borrow_mut(|state| {
        state.turns.drain(..).for_each(|turn| Bell::Turn(turn.pid).ring_at_end());
        state.keeps_turns = false;
        if !has_committed {
            state.predecessors.clear();
        }
    });
}

/// The turn is the lock by which PostgreSQL queues those who wait for the row, so turns and row locks share one line.
fn tag(table: pg_sys::Relation, tid: Tid) -> pg_sys::LOCKTAG {
    // SAFETY: the table is open.
    let id = unsafe { (*table).rd_lockInfo.lockRelId };
    pg_sys::LOCKTAG {
        locktag_field1: id.dbId.to_u32(),
        locktag_field2: id.relId.to_u32(),
        locktag_field3: block_of(tid),
        locktag_field4: tid.ip_posid,
        locktag_type: pg_sys::LockTagType::LOCKTAG_TUPLE as u8,
        locktag_lockmethodid: pg_sys::DEFAULT_LOCKMETHOD as u8,
    }
}

fn acquire(tag: &pg_sys::LOCKTAG, if_locked: IfLocked) -> bool {
    // SAFETY: PostgreSQL copies the tag, and releases the lock at the end of the transaction at the latest.
    let result = unsafe { pg_sys::LockAcquire(tag, EXCLUSIVE, false, if_locked == IfLocked::Skip) };
    result != pg_sys::LockAcquireResult::LOCKACQUIRE_NOT_AVAIL
}

/// Even a caller that would skip the partition listens for a moment, because a turn is mostly passed on at once.
fn acquire_patiently(tag: &pg_sys::LOCKTAG, pid: PartitionNo, if_locked: IfLocked) -> bool {
    let wait = Wait::begin();
    wait.listen(Bell::Turn(pid), SILENCE_MS, || acquire(tag, IfLocked::Skip).then_some(())).is_some()
        || wait.queue(|| acquire(tag, if_locked))
}

fn release(tag: &pg_sys::LOCKTAG, pid: PartitionNo) {
    // SAFETY: PostgreSQL only warns if the lock is not held.
    unsafe { pg_sys::LockRelease(tag, EXCLUSIVE, false) };
    Bell::Turn(pid).ring();
}

/// Runs `work` with the locks belonging to the (sub)transaction. Those of a portal could not be released at the commit.
fn for_transaction<T>(work: impl FnOnce() -> T) -> T {
    // SAFETY: a transaction is running. After an error, PostgreSQL resets the variable itself.
    unsafe {
        let before = pg_sys::CurrentResourceOwner;
        pg_sys::CurrentResourceOwner = pg_sys::CurTransactionResourceOwner;
        let result = work();
        pg_sys::CurrentResourceOwner = before;
        result
    }
}

enum RowState {
    /// Nobody has locked the row, except against its deletion.
    Free,
    LockedBy(pg_sys::TransactionId),
    /// The row is gone, or locked by this transaction or by several.
    Unknown,
}

/// Looks at the row at `tid`, whose first column must be `key`, without locking it.
fn row_state(table: pg_sys::Relation, tid: Tid, key: PartitionNo) -> RowState {
    // SAFETY: the page is pinned and locked while the row is read, and its line pointer is checked first. The table of
    // partitions is never truncated by VACUUM, and begins with a bigint.
    unsafe {
        let buffer = pg_sys::ReadBuffer(table, block_of(tid));
        pg_sys::LockBuffer(buffer, pg_sys::BUFFER_LOCK_SHARE as i32);
        let page = pg_sys::BufferGetPage!(buffer).get().cast::<std::ffi::c_void>();
        let mut state = RowState::Unknown;
        if (1..=pg_sys::PageGetMaxOffsetNumber!(page).get() as pg_sys::OffsetNumber).contains(&tid.ip_posid)
            && let item = pg_sys::PageGetItemId!(page, tid.ip_posid).get()
            && (*item).lp_flags() == pg_sys::LP_NORMAL
            && let header = pg_sys::PageGetItem!(page, item).get().cast::<pg_sys::HeapTupleHeaderData>()
            && header.cast::<u8>().add(usize::from((*header).t_hoff)).cast::<i64>().read_unaligned() == key.raw()
        {
            let (t_len, oid) = ((*item).lp_len(), (*table).rd_id);
            let mut tuple = pg_sys::HeapTupleData { t_len, t_self: tid, t_tableOid: oid, t_data: header };
            let result = pg_sys::HeapTupleSatisfiesUpdate(&mut tuple, pg_sys::CommandId::MAX, buffer);
            let (mask, xmax) = (u32::from((*header).t_infomask), (*header).t_choice.t_heap.t_xmax);
            let is_only_kept = mask & pg_sys::HEAP_XMAX_LOCK_ONLY != 0
                && mask & pg_sys::HEAP_LOCK_MASK == pg_sys::HEAP_XMAX_KEYSHR_LOCK;
            let is_of_one_other =
                || mask & pg_sys::HEAP_XMAX_IS_MULTI == 0 && !pg_sys::TransactionIdIsCurrentTransactionId(xmax);
            state = match result {
                pg_sys::TM_Result::TM_Ok => RowState::Free,
                pg_sys::TM_Result::TM_BeingModified if is_only_kept => RowState::Free,
                pg_sys::TM_Result::TM_BeingModified if is_of_one_other() => RowState::LockedBy(xmax),
                _ => RowState::Unknown,
            };
        }
        pg_sys::UnlockReleaseBuffer(buffer);
        state
    }
}
