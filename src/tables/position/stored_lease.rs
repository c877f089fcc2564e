//! Finds leases, also those that open transactions are writing or ending.

use crate::pg::process::interrupts;
use crate::pg::rows::index_scan::{InProgress, Key, Visibility, eq};
use crate::pg::rows::table::{Table, Tables};
use crate::pg::values::datum::Value;

/// In both tables.
const LEASE_ID: usize = 5;
const CURSOR_EXPIRES_AT: usize = 7;
const DELIVERY_DUE_AT: usize = 2;

pub struct StoredLease {
    pub id: u128,
    pub ends_at: i64,
    /// The open transaction that changes it, as `pg_stat_activity` shows it. No pop takes its messages meanwhile.
    pub writer: Option<u32>,
}

pub fn of_cursor(tables: &Tables, gid: i64, pid: i64) -> Vec<StoredLease> {
    find(&tables.cursor().borrow(), &[eq(1, Value::Int8(gid)), eq(2, Value::Int8(pid))], CURSOR_EXPIRES_AT)
}

pub fn of_deliveries(tables: &Tables, gid: i64) -> Vec<StoredLease> {
    find(&tables.delivery().borrow(), &[eq(1, Value::Int8(gid))], DELIVERY_DUE_AT)
}

fn find(table: &Table, keys: &[Key<'_>], end_column: usize) -> Vec<StoredLease> {
    let mut scan = table.scan(0, keys, Visibility::IncludingUncommitted);
    let mut found = Vec::new();
    while let Some(lease) = scan.forward().map(|row| row.opt_uuid(LEASE_ID).zip(row.opt_int8(end_column))) {
        if let Some((id, ends_at)) = lease {
            found.push(StoredLease { id, ends_at, writer: scan.in_progress().map(InProgress::top_transaction) });
        }
        interrupts::check();
    }
    found
}
