//! Finds the leases that open transactions are writing or ending. No pop takes their messages, even after their end.

use crate::pg::rows::index_scan::{Key, Visibility, eq};
use crate::pg::rows::table::{Table, Tables};
use crate::pg::values::datum::Value;
use crate::pg::values::row::Row;

pub struct OpenLease {
    /// The id of the top transaction, as `pg_stat_activity` shows it.
    pub transaction: u32,
    pub ends_at: i64,
}

pub fn of_cursor(tables: &Tables, gid: i64, pid: i64) -> Vec<OpenLease> {
    let expires_at = |row: &Row<'_>| row.opt_uuid(5).and(row.opt_int8(7));
    find(&tables.cursor().borrow(), &[eq(1, Value::Int8(gid)), eq(2, Value::Int8(pid))], expires_at)
}

pub fn of_deliveries(tables: &Tables, gid: i64) -> Vec<OpenLease> {
    let due_at = |row: &Row<'_>| row.opt_uuid(5).map(|_| row.int8(2));
    find(&tables.delivery().borrow(), &[eq(1, Value::Int8(gid))], due_at)
}

fn find(table: &Table, keys: &[Key<'_>], lease_end: impl Fn(&Row<'_>) -> Option<i64>) -> Vec<OpenLease> {
    let mut scan = table.scan(0, keys, Visibility::IncludingUncommitted);
    let mut found = Vec::new();
    while let Some(end) = scan.forward().map(|row| lease_end(&row)) {
        if let (Some(ends_at), Some(writer)) = (end, scan.in_progress()) {
            found.push(OpenLease { transaction: writer.top_transaction(), ends_at });
        }
        pgrx::check_for_interrupts!();
    }
    found
}
