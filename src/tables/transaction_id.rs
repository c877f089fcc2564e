//! Finds messages by their transaction ids: texts such as `order-1`, by which queen recognises a repeated push. The
//! table `transaction_id` contains only hashes of the ids, so the caller must also compare the id in the message
//! itself.

use crate::pg::datum::Value;
use crate::pg::index_scan::{Key, Visibility, eq};
use crate::pg::row::{IfLocked, Lock, Row, Strength};
use crate::pg::table::Tables;

/// Returns the offsets of a partition's messages whose id for detecting duplicates has this hash.
pub fn candidates(tables: &Tables, pid: i64, hash: u64) -> Vec<i64> {
    let table = tables.transaction_id().borrow();
    let mut scan = table.scan(0, &[eq(1, Value::Int8(pid)), eq(2, Value::Int8(hash as i64))], Visibility::CommittedNow);
    let mut found = Vec::new();
    while let Some(row) = scan.forward() {
        found.push(row.int8(2));
    }
    found
}

pub fn insert(tables: &Tables, pid: i64, hash: u64, offset: i64) {
    tables.transaction_id().borrow().insert(&[Value::Int8(pid), Value::Int8(hash as i64), Value::Int8(offset)]);
}

pub fn delete(tables: &Tables, pid: i64, hash: u64, offset: i64) {
    delete_where(tables, &[eq(1, Value::Int8(pid)), eq(2, Value::Int8(hash as i64))], |row| row.int8(2) == offset);
}

pub fn delete_of_partition(tables: &Tables, pid: i64) {
    delete_where(tables, &[eq(1, Value::Int8(pid))], |_| true);
}

fn delete_where(tables: &Tables, keys: &[Key<'_>], matches: impl Fn(&Row<'_>) -> bool) {
    let table = tables.transaction_id().borrow();
    let mut found = Vec::new();
    {
        let mut scan = table.scan(0, keys, Visibility::CommittedNow);
        while let Some(row) = scan.forward() {
            if matches(&row) {
                found.push(row.tid);
            }
        }
    }
    // Skip rows that another transaction is deleting. Retention may delete the row for an old message's id at the same
    // time as a push that reuses the id.
    found.retain(|&tid| table.lock(tid, Strength::Change, IfLocked::Skip) == Lock::Held);
    found.into_iter().for_each(|tid| table.delete(tid));
}
