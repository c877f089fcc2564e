//! Keeps consumers from getting a message whose commit is visible, but not on disk yet.
//!
//! Where appends do not overlap, a contended push releases its locks before it flushes its commit record (see
//! [`commit_durability`](crate::pg::commit::commit_durability)). Shared memory counts these commits, so that pops pay nothing while there is none.
#![allow(unsafe_code)]

use crate::pg::commit::commit_durability;
use crate::pg::shared::area::Shared;
use crate::pg::values::row::Origin;
use pgrx::pg_sys;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed, Ordering::SeqCst};

pub(in crate::pg) static UNFLUSHED_COMMITS: Shared<AtomicU32> = Shared::new(c"queen early releases", || 1);
/// Whether this backend's transaction is one of them.
static IS_COUNTED: AtomicBool = AtomicBool::new(false);

/// Announces that this transaction's commit will be visible before it is on disk.
pub(in crate::pg) fn begin() {
    if let Some(count) = UNFLUSHED_COMMITS.get(0) {
        IS_COUNTED.store(true, Relaxed);
        count.fetch_add(1, SeqCst);
    }
}

/// Ends what [`begin`] has announced, after the flush or a rollback.
pub(in crate::pg) fn end() {
    if let Some(count) = UNFLUSHED_COMMITS.get(0).filter(|_| IS_COUNTED.swap(false, Relaxed)) {
        count.fetch_sub(1, SeqCst);
    }
}

/// The commits of the rows that a call has read, as far as they may not be on disk.
#[derive(Default)]
pub struct Unflushed(pg_sys::XLogRecPtr);

impl Unflushed {
    pub fn add(&mut self, origin: Origin) {
        // PostgreSQL marks a row as committed only when the commit is on disk.
        if let Some(xid) = origin.unconfirmed_writer()
            && UNFLUSHED_COMMITS.get(0).is_none_or(|count| count.load(SeqCst) > 0)
        {
            // SAFETY: the row is not frozen, so the commit log still has its transaction.
            self.0 = self.0.max(unsafe { pg_sys::TransactionIdGetCommitLSN(xid) });
        }
    }

    /// Waits until these commits are on disk, unless the session has turned `synchronous_commit` off.
    pub fn flush(&mut self) {
        let position = std::mem::take(&mut self.0);
        // SAFETY: the position is the end of a commit record that this server has written.
        unsafe {
            if position != 0 && commit_durability::is_synchronous() && !pg_sys::RecoveryInProgress() {
                pg_sys::XLogFlush(position);
            }
        }
    }
}
