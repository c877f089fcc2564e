//! The database to which this process is connected.
#![allow(unsafe_code)]

use pgrx::pg_sys::{self, Oid};

/// Returns the oid of the current database. Lock tags and keys in shared memory must include a database's oid, because
/// all databases use the same lock table and shared memory.
pub fn current() -> Oid {
    // SAFETY: `MyDatabaseId` is a global variable of this process, which has only one thread.
    unsafe { pg_sys::MyDatabaseId }
}
