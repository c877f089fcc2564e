//! Tells that a table is empty without a statement, whose first plan would fill a new process's caches.
#![allow(unsafe_code)]

use super::table_layout::find_oid;
use pgrx::pg_sys::{self, BlockNumber, ForkNumber, LOCKMODE, Oid, Relation};
use std::ffi::CStr;

/// Returns whether a table of queen certainly has no row, not even an uncommitted one.
pub fn has_no_page(table: &CStr) -> bool {
    is_empty(find_oid(table))
}

/// Returns whether this database certainly subscribes to no table.
pub fn has_no_subscription() -> bool {
    const PG_SUBSCRIPTION_REL: Oid = Oid::from_u32(6102);
    is_empty(PG_SUBSCRIPTION_REL)
}

fn is_empty(table: Oid) -> bool {
    let mut is_empty = false;
    with_relation(table, pg_sys::AccessShareLock, |_, pages| is_empty = pages == 0);
    is_empty
}

/// Calls `work` with the relation and its number of pages, unless it is dropped or another session's lock is in the way.
pub(super) fn with_relation(oid: Oid, mode: u32, work: impl FnOnce(Relation, BlockNumber)) {
    // SAFETY: the relation is locked while it is open. After an error, PostgreSQL closes and unlocks it.
    unsafe {
        if !pg_sys::ConditionalLockRelationOid(oid, mode as LOCKMODE) {
            return;
        }
        let relation = pg_sys::try_relation_open(oid, pg_sys::NoLock as LOCKMODE);
        if !relation.is_null() {
            work(relation, pg_sys::RelationGetNumberOfBlocksInFork(relation, ForkNumber::MAIN_FORKNUM));
            pg_sys::relation_close(relation, pg_sys::NoLock as LOCKMODE);
        }
        pg_sys::UnlockRelationOid(oid, mode as LOCKMODE);
    }
}
