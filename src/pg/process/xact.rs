//! What PostgreSQL itself knows about transactions, for the modules that [`transaction`](crate::pg::commit::transaction) calls.
#![allow(unsafe_code)]

use pgrx::pg_sys;

/// Returns the nesting level of the running subtransaction, or 1 if there is none.
pub fn nest_level() -> i32 {
    // SAFETY: `GetCurrentTransactionNestLevel` only reads the state of this backend.
    unsafe { pg_sys::GetCurrentTransactionNestLevel() }
}

/// Returns whether the running transaction uses one snapshot for all its queries, because its isolation level is
/// REPEATABLE READ or SERIALIZABLE.
pub fn old_snapshot() -> bool {
    // SAFETY: `XactIsoLevel` is a global variable of this process, which has only one thread.
    unsafe { pg_sys::XactIsoLevel >= pg_sys::XACT_REPEATABLE_READ as i32 }
}

pub fn is_serializable() -> bool {
    // SAFETY: `XactIsoLevel` is a global variable of this process, which has only one thread.
    unsafe { pg_sys::XactIsoLevel == pg_sys::XACT_SERIALIZABLE as i32 }
}

/// Returns the next transaction id, with its epoch. All transactions that have written anything have lower ones.
pub fn next_xid() -> i64 {
    // SAFETY: `ReadNextFullTransactionId` only reads shared memory, also on a standby.
    unsafe { pg_sys::ReadNextFullTransactionId().value as i64 }
}

/// Adds the epoch to a transaction id that does not lie in the future.
pub fn with_epoch(xid: u32) -> i64 {
    let next = next_xid();
    next - i64::from((next as u32).wrapping_sub(xid))
}

/// Waits until another transaction has ended. If two wait for each other, PostgreSQL detects the deadlock.
pub(in crate::pg) fn wait_for(xid: pg_sys::TransactionId) {
    // SAFETY: `XactLockTableWait` accepts null for the table and the row, which it uses only in error messages.
    unsafe { pg_sys::XactLockTableWait(xid, std::ptr::null_mut(), std::ptr::null_mut(), pg_sys::XLTW_Oper::XLTW_None) }
}
