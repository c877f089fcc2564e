//! Runs SQL procedures that commit several times. A procedure must commit before it sleeps, because an open snapshot
//! keeps VACUUM from removing rows.
#![allow(unsafe_code)]

use crate::pg::commit::transaction;
use pgrx::pg_sys;

/// A value of this type proves that the running SQL procedure may commit.
pub struct Commits(());

impl Commits {
    /// Commits the running transaction, and begins another one. After the commit, the caller must not use datums from
    /// the committed transaction, or tables that were opened in it.
    pub fn commit(&self) {
        // SAFETY: `with_commits` has connected to SPI with `SPI_OPT_NONATOMIC`, which allows commits.
        unsafe {
            pg_sys::SPI_commit();
        }
        transaction::begin_call();
    }

    /// Runs background work in READ COMMITTED, and commits it. Later transactions have the session's level again.
    pub fn background_work<T>(&self, work: impl FnOnce() -> T) -> T {
        if transaction::old_snapshot() {
            self.commit();
            // SAFETY: the new transaction has no snapshot yet, so its level may change, as with `SET TRANSACTION`.
            unsafe { pg_sys::XactIsoLevel = pg_sys::XACT_READ_COMMITTED as i32 };
        }
        let result = self.with_snapshot(work);
        self.commit();
        result
    }

    /// Runs a closure with a new active snapshot. After a commit, a procedure has no snapshot, but needs one to read
    /// TOAST values.
    pub fn with_snapshot<T>(&self, work: impl FnOnce() -> T) -> T {
        // SAFETY: each `PushActiveSnapshot` is undone by `PopActiveSnapshot`, or by PostgreSQL after an error.
        unsafe {
            pg_sys::PushActiveSnapshot(pg_sys::GetTransactionSnapshot());
            let result = work();
            pg_sys::PopActiveSnapshot();
            result
        }
    }
}

/// Runs the body of a SQL procedure, which can commit. The procedure must have been called outside a transaction block.
pub fn with_commits<T>(body: impl FnOnce(&Commits) -> T) -> T {
    // SAFETY: the SPI connection is always closed: by `SPI_finish`, or by PostgreSQL after an error.
    unsafe {
        pg_sys::SPI_connect_ext(pg_sys::SPI_OPT_NONATOMIC as i32);
        let result = body(&Commits(()));
        pg_sys::SPI_finish();
        result
    }
}
