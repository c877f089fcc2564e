//! Remembers the time of the newest mark of `process_once` that housekeeping has deleted, for each tenant and group.
//!
//! Such a **horizon** is a row of `processed_in_group` that never expires. Its consumer is a line feed and the group's name,
//! which no caller can choose, and the upper half of its message id is the time.

use crate::pg::process::clock;
use crate::pg::rows::index_scan::{Visibility, eq};
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::pg::values::row::Row;
use crate::tables::settle::processed_mark::BY_TIME;
use std::collections::BTreeMap;

/// Stands for the group of marks that any group may have made.
pub const ANY_GROUP: &str = "";
const NEVER: Value<'static> = Value::Time(i64::MAX);

fn time_of(row: &Row<'_>) -> i64 {
    (row.uuid(1) >> 64) as i64
}

pub fn find(tables: &Tables, tenant: u128, group: &str) -> Option<i64> {
    let (table, consumer) = (tables.processed_in_group().borrow(), format!("\n{group}"));
    let keys = [eq(1, Value::Uuid(tenant)), eq(2, Value::Text(&consumer))];
    table.scan(0, &keys, Visibility::LatestSnapshot).backward().map(|row| time_of(&row))
}

/// The horizons of a batch of deleted marks.
#[derive(Default)]
pub struct Horizons(BTreeMap<(u128, String), i64>);

impl Horizons {
    pub fn add(&mut self, tenant: u128, group: &str, at: i64) {
        let newest = self.0.entry((tenant, group.to_owned())).or_insert(at);
        *newest = at.max(*newest);
    }

    /// Advances the stored horizons, and deletes those of groups that are gone.
    pub fn store(mut self, tables: &Tables, has_group: impl Fn(u128, &str) -> bool) {
        if self.0.is_empty() {
            return;
        }
        let is_needed = |(tenant, group): &(u128, String)| group == ANY_GROUP || has_group(*tenant, group);
        let (table, keys) = (tables.processed_in_group().borrow(), [eq(1, NEVER)]);
        let mut scan = table.scan(BY_TIME, &keys, Visibility::CommittedNow);
        while let Some(row) = scan.forward() {
            let Some(group) = row.text(3).strip_prefix('\n') else { continue };
            let key = (row.uuid(0), group.to_owned());
            if !is_needed(&key) || self.0.get(&key).is_some_and(|&at| at > time_of(&row)) {
                table.delete_unless_locked(row.tid);
            } else {
                self.0.remove(&key);
            }
        }
        drop(scan);
        for ((tenant, group), at) in self.0.into_iter().filter(|(key, _)| is_needed(key)) {
            // The lower half keeps the key apart from one that a running restore has yet to load.
            let id = ((at.max(0) as u128) << 64) | u128::from(clock::now().unsigned_abs());
            let consumer = format!("\n{group}");
            table.insert(&[Value::Uuid(tenant), Value::Uuid(id), NEVER, Value::Text(&consumer), Value::Text("")]);
        }
    }
}
