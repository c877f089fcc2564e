//! Tells which transactions the statement that has called queen can see. A consumer must not get a message together with
//! a state of the database that lacks the data which was committed with it.
#![allow(unsafe_code)]

use crate::pg::process::xact;
use crate::pg::values::row::Origin;
use pgrx::pg_sys;

/// The snapshot of the calling statement. It is valid until the SQL function returns or commits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct StatementSnapshot(Option<pg_sys::Snapshot>);

impl StatementSnapshot {
    /// For callers that read nothing else with the messages.
    pub const SEES_ALL: Self = Self(None);

    /// Call this before the function runs a statement of its own.
    pub fn of_caller() -> Self {
        // SAFETY: these functions only read the state of this backend.
        unsafe {
            let snapshot = pg_sys::ActiveSnapshotSet().then(|| pg_sys::GetActiveSnapshot());
            Self(snapshot.filter(|&snapshot| (*snapshot).snapshot_type == pg_sys::SnapshotType::SNAPSHOT_MVCC))
        }
    }

    /// Returns what later statements of the transaction will see, which is everything under READ COMMITTED.
    pub fn of_transaction() -> Self {
        // SAFETY: at these isolation levels, the snapshot stays registered until the transaction ends.
        Self(xact::old_snapshot().then(|| unsafe { pg_sys::GetTransactionSnapshot() }))
    }

    /// Returns whether the statement sees what the writer of a committed or own row has written.
    pub fn sees(self, origin: Origin) -> bool {
        origin.writer().is_none_or(|xid| self.sees_transaction(xid))
    }

    /// Returns whether a transaction has ended since the statement began. Otherwise it sees all that is committed.
    pub fn is_outdated(self) -> bool {
        let Some(snapshot) = self.0 else { return false };
        // SAFETY: both snapshots are valid until the next one is taken. Below one `xmax`, running transactions only get fewer.
        unsafe {
            let latest = pg_sys::GetLatestSnapshot();
            ((*latest).xmax, (*latest).xcnt) != ((*snapshot).xmax, (*snapshot).xcnt)
        }
    }

    /// Returns whether a transaction that the statement does not see has deleted the row, or is doing so.
    ///
    /// # Safety
    /// `header` must point to a row of a locked page.
    pub(in crate::pg) unsafe fn misses_deletion(self, header: pg_sys::HeapTupleHeader) -> bool {
        const NOT_DELETED: u32 = pg_sys::HEAP_XMAX_INVALID | pg_sys::HEAP_XMAX_LOCK_ONLY;
        // SAFETY: the caller guarantees the pointer.
        unsafe {
            let flags = u32::from((*header).t_infomask);
            let deleter = || match flags & pg_sys::HEAP_XMAX_IS_MULTI {
                0 => (*header).t_choice.t_heap.t_xmax,
                _ => pg_sys::HeapTupleGetUpdateXid(header),
            };
            flags & NOT_DELETED == 0 && !self.sees_transaction(deleter())
        }
    }

    fn sees_transaction(self, xid: pg_sys::TransactionId) -> bool {
        let Some(snapshot) = self.0 else { return true };
        // SAFETY: the snapshot stays active during the call of the SQL function.
        unsafe { !pg_sys::XidInMVCCSnapshot(xid, snapshot) || pg_sys::TransactionIdIsCurrentTransactionId(xid) }
    }
}
