//! The database to which this process is connected.
#![allow(unsafe_code)]

use pgrx::pg_sys::{self, Oid};

/// Returns the oid of the current database. Lock tags and keys in shared memory must include a database's oid, because
/// all databases use the same lock table and shared memory.
pub fn current() -> Oid {
    // SAFETY: `MyDatabaseId` is a global variable of this process, which has only one thread.
    unsafe { pg_sys::MyDatabaseId }
}

/// Returns whether the current database has `IS_TEMPLATE`. Needs a transaction.
pub fn is_template() -> bool {
    // SAFETY: the row is read before it is released.
    unsafe {
        let tuple = pg_sys::SearchSysCache1(pg_sys::SysCacheIdentifier::DATABASEOID as i32, current().into());
        if tuple.is_null() {
            return false;
        }
        let is_template = (*pg_sys::GETSTRUCT!(tuple).get().cast::<pg_sys::FormData_pg_database>()).datistemplate;
        pg_sys::ReleaseSysCache(tuple);
        is_template
    }
}

pub fn is_standby() -> bool {
    // SAFETY: `RecoveryInProgress` only reads the state of the server.
    unsafe { pg_sys::RecoveryInProgress() }
}
