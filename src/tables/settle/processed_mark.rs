//! Stores the marks of `process_once`: in `processed_in_group` for one group, and in `processed_message` for all.
//! Rows are never updated, so a scan cannot miss one.

use crate::pg::process::clock;
use crate::pg::rows::index_scan::{InProgress, Key, Visibility, eq};
use crate::pg::rows::table::{Table, Tables};
use crate::pg::values::datum::Value;
use crate::pg::values::row::{Origin, Row};
use pgrx::pg_sys::TEXTARRAYOID;

/// Says that a consumer has processed a message.
#[derive(Clone, Copy)]
pub struct Mark<'a> {
    pub tenant: u128,
    pub consumer: &'a str,
    pub message_id: u128,
    /// `None` stands for all groups.
    pub group: Option<&'a str>,
}

/// A stored mark of the same consumer and message, with a group in common.
pub struct Rival {
    pub origin: Origin,
    pub open_writer: Option<InProgress>,
}

/// Also returns uncommitted marks, and those that housekeeping is just deleting.
pub fn rivals(tables: &Tables, mark: Mark<'_>) -> Vec<Rival> {
    let mut keys =
        vec![eq(1, Value::Uuid(mark.tenant)), eq(2, Value::Text(mark.consumer)), eq(3, Value::Uuid(mark.message_id))];
    let for_all = tables.processed_message().borrow();
    let mut rivals = find(&for_all, &keys, |row| mark.group.is_none_or(|group| covers_group(&for_all, row, group)));
    keys.extend(mark.group.map(|group| eq(4, Value::Text(group))));
    rivals.extend(find(&tables.processed_in_group().borrow(), &keys, |_| true));
    rivals
}

/// The releases 0.2.0 to 0.4.0 have listed groups in the rows of `processed_message`.
fn covers_group(table: &Table, row: &Row<'_>, group: &str) -> bool {
    let listed = table.position_of("consumer_groups", TEXTARRAYOID).and_then(|column| row.opt_texts(column));
    listed.is_none_or(|groups| groups.iter().any(|name| name == group))
}

fn find(table: &Table, keys: &[Key<'_>], is_rival: impl Fn(&Row<'_>) -> bool) -> Vec<Rival> {
    let mut scan = table.scan(0, keys, Visibility::IncludingUncommitted);
    let mut rivals = Vec::new();
    while let Some(row) = scan.forward() {
        if is_rival(&row) {
            rivals.push(Rival { origin: row.origin, open_writer: scan.open_writer() });
        }
    }
    rivals
}

/// The mark must have no rival.
pub fn insert(tables: &Tables, mark: Mark<'_>) {
    let [tenant, message_id] = [mark.tenant, mark.message_id].map(Value::Uuid);
    let consumer = Value::Text(mark.consumer);
    let at = Value::Time(clock::now());
    match mark.group {
        Some(group) => {
            tables.processed_in_group().borrow().insert(&[tenant, message_id, at, consumer, Value::Text(group)])
        }
        None => tables.processed_message().borrow().insert(&[tenant, consumer, message_id, at]),
    };
}
