//! Stores when consumers first waited for a group that does not exist yet. Its queue may not exist either.

use crate::pg::datum::Value;
use crate::pg::index_scan::{Visibility, eq};
use crate::pg::row::Tid;
use crate::pg::table::Tables;

pub fn find(tables: &Tables, tenant: u128, queue: &str, group: &str) -> Option<i64> {
    let table = tables.first_wait().borrow();
    let keys = [eq(1, Value::Uuid(tenant)), eq(2, Value::Text(queue)), eq(3, Value::Text(group))];
    let mut scan = table.scan(0, &keys, Visibility::IncludingUncommitted);
    // Consumers that begin to wait at the same time may each insert a row.
    std::iter::from_fn(|| scan.forward().map(|row| row.int8(3))).min()
}

/// Returns a group other than `group` that waits for the queue.
pub fn other_group(tables: &Tables, tenant: u128, queue: &str, group: &str) -> Option<String> {
    let table = tables.first_wait().borrow();
    let keys = [eq(1, Value::Uuid(tenant)), eq(2, Value::Text(queue))];
    let mut scan = table.scan(0, &keys, Visibility::IncludingUncommitted);
    std::iter::from_fn(|| scan.forward().map(|row| row.text(2).to_owned())).find(|name| name != group)
}

pub fn insert(tables: &Tables, tenant: u128, queue: &str, group: &str, at: i64) {
    let row = [Value::Uuid(tenant), Value::Text(queue), Value::Text(group), Value::Time(at)];
    tables.first_wait().borrow().insert(&row);
}

/// Deletes the rows of a queue and a group. `None` stands for all queues or all groups.
pub fn remove(tables: &Tables, tenant: u128, queue: Option<&str>, group: Option<&str>) {
    let table = tables.first_wait().borrow();
    let mut keys = vec![eq(1, Value::Uuid(tenant))];
    keys.extend(queue.map(|queue| eq(2, Value::Text(queue))));
    keys.extend(group.map(|group| eq(3, Value::Text(group))));
    let mut scan = table.scan(0, &keys, Visibility::CommittedNow);
    let rows: Vec<Tid> = std::iter::from_fn(|| scan.forward().map(|row| row.tid)).collect();
    rows.into_iter().for_each(|tid| _ = table.delete_unless_locked(tid));
}
