//! The database to which this process is connected.
#![allow(unsafe_code)]

use pgrx::pg_sys::{self, Oid};

/// Returns the oid of the database. Lock tags and keys in shared memory must include the database's oid, because all
/// databases share them.
pub fn current() -> Oid {
    // SAFETY: `MyDatabaseId` is a global variable of this process, which has only one thread.
    unsafe { pg_sys::MyDatabaseId }
}
