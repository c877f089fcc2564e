//! Decides how a commit reaches the disk, by what its transaction has done.
//!
//! - **Pops.** If a transaction has only leased messages, its commit does not wait for the disk. If a crash loses it, the
//!   messages are delivered again.
//! - **Early lock release.** Where appends do not overlap, a push holds its partition until its commit. If others wait
//!   there, it releases its locks before it flushes its commit record, and answers after the flush. It does not if it has
//!   written the application's data, or waits for a standby. [`early_release`](crate::pg::commit::early_release) protects the readers.
//! - **Confirmations.** An answer such as `duplicate` rests on another transaction's commit, which may be neither on disk
//!   nor on the standby. The answering transaction gets a commit record of its own, which follows the other in the WAL.
#![allow(unsafe_code)]

use crate::pg::process::interrupts;
use pgrx::pg_sys;
use pgrx::pg_sys::SyncCommitLevel::{SYNCHRONOUS_COMMIT_LOCAL_FLUSH, SYNCHRONOUS_COMMIT_OFF};

/// Returns this session's `synchronous_commit` as a number, which is higher for stricter levels.
pub(in crate::pg) fn level() -> i32 {
    // SAFETY: `synchronous_commit` is a global variable of this process, which has only one thread.
    unsafe { pg_sys::synchronous_commit }
}

pub(in crate::pg) fn is_synchronous() -> bool {
    level() > SYNCHRONOUS_COMMIT_OFF as i32
}

/// Turns `synchronous_commit` off, and returns the level that the caller must [`restore`] at the end of the transaction.
pub(in crate::pg) fn make_asynchronous() -> i32 {
    let before = level();
    restore(SYNCHRONOUS_COMMIT_OFF as i32);
    before
}

pub(in crate::pg) fn restore(level: i32) {
    // SAFETY: `synchronous_commit` is a global variable of this process, which has only one thread.
    unsafe { pg_sys::synchronous_commit = level };
}

/// Returns whether this session's commits wait for a synchronous standby.
pub fn waits_for_standby() -> bool {
    // SAFETY: `SyncRepStandbyNames` is NULL or a C string.
    let named = unsafe { !pg_sys::SyncRepStandbyNames.is_null() && *pg_sys::SyncRepStandbyNames != 0 };
    named && level() > SYNCHRONOUS_COMMIT_LOCAL_FLUSH as i32
}

/// Makes the commit wait for the disk and the standby. PostgreSQL does that only for a transaction that has an id, and
/// has written to the WAL.
pub(in crate::pg) fn force_commit_record() {
    // SAFETY: the transaction is running and may write. A record of this kind changes nothing when it is replayed.
    unsafe {
        pg_sys::GetTopTransactionId();
        if pg_sys::XactLastRecEnd == 0 {
            pg_sys::XLogBeginInsert();
            // A record must have some content.
            pg_sys::XLogRegisterData(c"queen".as_ptr() as _, 5);
            pg_sys::XLogInsert(pg_sys::RmgrIds::RM_XLOG_ID as u8, pg_sys::XLOG_NOOP as u8);
        }
    }
}

/// Returns the position in the WAL behind this backend's last commit record.
pub(in crate::pg) fn last_commit() -> u64 {
    // SAFETY: `XactLastCommitEnd` is a global variable of this process, which has only one thread.
    unsafe { pg_sys::XactLastCommitEnd }
}

/// Waits until the WAL up to position `lsn` is as durable as this session's `synchronous_commit` demands.
pub fn wait_durable(lsn: u64) {
    if is_synchronous() {
        // SAFETY: `XLogFlush` and `SyncRepWaitForLSN` run with interrupts held off, as they do in PostgreSQL's own commit.
        interrupts::held(|| unsafe {
            pg_sys::XLogFlush(lsn);
            pg_sys::SyncRepWaitForLSN(lsn, true);
        });
    }
}
