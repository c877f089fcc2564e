//! The functions of PostgreSQL that pgrx does not bind. Each gets the guard that pgrx gives to its own, which turns an
//! error into an unwind. The exceptions come last, with their reasons.
#![allow(unsafe_code, non_snake_case)]

use pgrx::pg_sys::{self, BlockNumber, Oid, QueryDesc, Relation};
use std::ffi::{c_char, c_int};

macro_rules! guarded {
    ($(fn $name:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {$(
        pub(in crate::pg) unsafe fn $name($($argument: $type),*) $(-> $result)? {
            unsafe extern "C-unwind" {
                fn $name($($argument: $type),*) $(-> $result)?;
            }
            // SAFETY: the caller has the duties of the C function. The closure owns nothing that needs a drop.
            unsafe { pg_sys::ffi::pg_guard_ffi_boundary(|| $name($($argument),*)) }
        }
    )*};
}

guarded! {
    fn AtPrepare_Notify();
    fn GetDatabasePath(database: Oid, tablespace: Oid) -> *mut c_char;
    fn RegisterTimeout(id: c_int, handler: extern "C" fn()) -> c_int;
    fn RelationTruncate(relation: Relation, blocks: BlockNumber);
    fn disable_timeout(id: c_int, keeps_indicator: bool);
    fn enable_timeout_every(id: c_int, first: pg_sys::TimestampTz, interval_ms: c_int);
    fn nextval_internal(sequence: Oid, checks_permissions: bool) -> i64;
    fn pq_check_connection() -> bool;
}

unsafe extern "C-unwind" {
    /// The handler for SIGTERM, which only PostgreSQL calls.
    pub(in crate::pg) fn die(signal: c_int);
    /// Raises no error.
    pub(in crate::pg) fn hash_bytes(bytes: *const u8, length: c_int) -> u32;
    /// Every statement comes here, so it is spared the cost of a guard. Only a hook without destructors may call it.
    pub(in crate::pg) fn standard_ExecutorStart(query: *mut QueryDesc, flags: c_int);
}
