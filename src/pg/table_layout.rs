//! Names and oids of the broker's tables and indexes.
#![allow(unsafe_code)]

use pgrx::pg_sys::{self, Datum, Oid};
use std::ffi::CStr;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// The names of a table in `sql/20-tables.sql` and of its indexes, in the order in which index scans number them.
pub struct Layout {
    pub name: &'static CStr,
    pub columns: usize,
    pub indexes: &'static [&'static CStr],
    /// Cached oids of the table and its indexes, each 0 until it has been looked up in the catalog.
    oids: [AtomicU32; 6],
}

const fn layout(name: &'static CStr, columns: usize, indexes: &'static [&'static CStr]) -> Layout {
    Layout { name, columns, indexes, oids: [const { AtomicU32::new(0) }; 6] }
}

pub static LAYOUTS: [Layout; 19] = [
    layout(c"queue", 5, &[c"queue_tenant_name_key", c"queue_pkey"]),
    layout(
        c"partition",
        5,
        &[
            c"partition_qid_name_key",
            c"partition_pkey",
            c"partition_partition_id_key",
            c"partition_qid_pid_idx",
            c"partition_tag_idx",
        ],
    ),
    layout(c"segment", 5, &[c"segment_pkey"]),
    layout(c"trimmed", 2, &[c"trimmed_pid_upto_idx"]),
    layout(c"transaction_id", 3, &[c"transaction_id_pid_hash_idx"]),
    layout(c"subscription", 11, &[c"subscription_qid_name_key", c"subscription_pkey"]),
    layout(c"cursor", 13, &[c"cursor_pkey", c"cursor_indexed_lease_id_idx"]),
    layout(c"ready", 3, &[c"ready_gid_due_at_pid_idx"]),
    layout(c"dropped_duplicate", 2, &[c"dropped_duplicate_qid_idx"]),
    layout(
        c"dead_letter_record",
        35,
        &[
            c"dead_letter_record_message_key",
            c"dead_letter_record_pkey",
            c"dead_letter_record_failed_at_idx",
            c"dead_letter_record_kind_idx",
        ],
    ),
    layout(c"dlq_tally_filed", 13, &[]),
    layout(c"parallel_cursor", 6, &[c"parallel_cursor_gid_pid_seq_idx"]),
    layout(c"delivery", 10, &[c"delivery_partition_idx", c"delivery_lease_idx"]),
    layout(c"compatible_release", 1, &[c"compatible_release_idx"]),
    layout(c"group_activity", 2, &[c"group_activity_gid_at_idx"]),
    layout(c"first_wait", 4, &[c"first_wait_group_idx"]),
    layout(c"failed_attempt", 8, &[c"failed_attempt_message_idx"]),
    layout(c"worker_report", 11, &[c"worker_report_name_idx"]),
    layout(c"rate_window", 5, &[c"rate_window_gid_total_idx"]),
];

/// Positions of the tables `queue`, `partition`, `subscription` and `compatible_release` in [`LAYOUTS`].
pub const QUEUE: usize = 0;
pub const PARTITION: usize = 1;
pub const SUBSCRIPTION: usize = 5;
pub const COMPATIBLE_RELEASE: usize = 13;

/// Clears the cached oids when the catalog `pg_class` changes, because the extension may have been created again.
unsafe extern "C-unwind" fn forget_oids(_arg: Datum, _cache: std::ffi::c_int, _hash: u32) {
    for oid in LAYOUTS.iter().flat_map(|l| &l.oids) {
        oid.store(0, Relaxed);
    }
}

/// When the library is loaded, registers the callback that clears the cached oids of tables and indexes.
pub fn register() {
    // SAFETY: the pointer to the function `forget_oids` stays valid until the process ends.
    unsafe {
        let cache = pg_sys::SysCacheIdentifier::RELNAMENSP as i32;
        pg_sys::CacheRegisterSyscacheCallback(cache, Some(forget_oids), Datum::null());
    }
}

impl Layout {
    /// Returns the oid of the table if `n` is 0, and otherwise the oid of `indexes[n - 1]`.
    pub fn oid(&self, n: usize) -> Oid {
        let known = self.oids[n].load(Relaxed);
        if known != 0 {
            return Oid::from(known);
        }
        let oid = oid_of(if n == 0 { self.name } else { self.indexes[n - 1] });
        self.oids[n].store(oid.to_u32(), Relaxed);
        oid
    }

    /// Returns the cached oid of the table, or 0 if it was not looked up yet.
    pub fn known_oid(&self) -> u32 {
        self.oids[0].load(Relaxed)
    }

    pub fn forget_oid(&self) {
        self.oids[0].store(0, Relaxed);
    }
}

fn schema() -> Oid {
    // SAFETY: `get_namespace_oid` searches the catalog, and raises no error if the schema is missing.
    let oid = unsafe { pg_sys::get_namespace_oid(c"queen".as_ptr(), true) };
    if oid == Oid::INVALID {
        pgrx::error!("schema \"queen\" does not exist: the extension is not installed in this database");
    }
    oid
}

/// Returns the oid of a table, index or sequence of the extension.
fn oid_of(name: &CStr) -> Oid {
    // SAFETY: `get_relname_relid` only searches the catalog.
    let oid = unsafe { pg_sys::get_relname_relid(name.as_ptr(), schema()) };
    if oid == Oid::INVALID {
        pgrx::error!(
            "relation queen.{} does not exist: the extension was dropped, or is just being created",
            name.to_string_lossy()
        );
    }
    oid
}

/// Returns the next value of one of the extension's sequences, without checking the current user's privileges.
pub fn next_value(sequence: &CStr) -> i64 {
    unsafe extern "C-unwind" {
        fn nextval_internal(relid: Oid, check_permissions: bool) -> i64;
    }
    let oid = oid_of(sequence);
    // SAFETY: the oid belongs to a sequence, and `pg_guard_ffi_boundary` turns a PostgreSQL error into a Rust panic.
    unsafe { pg_sys::ffi::pg_guard_ffi_boundary(|| nextval_internal(oid, false)) }
}
