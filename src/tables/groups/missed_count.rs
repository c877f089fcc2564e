//! Counts the messages that a group has not processed, although none of its calls has failed.

use crate::pg::calls::spi;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::pg::values::column::Column;
use crate::pg::values::datum::Value;
use crate::pg::values::row::{Row, Tid};
use crate::tables::groups::subscription;
use queen_core::types::GroupNo;
use std::cell::Cell;

const GID: Column<GroupNo> = Column::at(0);
const CAUSE: Column<&str> = Column::at(1);
const MESSAGES: Column<i64> = Column::at(3);

#[derive(Clone, Copy)]
pub enum Cause {
    /// Retention has deleted them before the group had settled them.
    DeletedUnread,
    /// `erase` has deleted them before the group had settled them.
    Erased,
}

pub fn add(tables: &Tables, gid: GroupNo, cause: Cause, messages: i64) {
    let cause = match cause {
        Cause::DeletedUnread => "deleted_unread",
        Cause::Erased => "erased",
    };
    let row = [gid.into(), Value::Text(cause), Value::Time(clock::now()), Value::Int8(messages)];
    tables.missed_count().borrow().insert(&row);
}

/// Counts events of types that the group does not want. Most pops of a subscriber do, so a session replaces its last row.
pub fn add_passed(tables: &Tables, gid: GroupNo, events: i64) {
    thread_local! {
        static LAST: Cell<Option<Tid>> = const { Cell::new(None) };
    }
    let (table, earlier) = (tables.missed_count().borrow(), Cell::new(0));
    let is_count = |row: &Row<'_>| {
        earlier.set(row.get(MESSAGES));
        row.get(GID) == gid && row.get(CAUSE) == "passed"
    };
    let sum = events + if LAST.take().is_some_and(|tid| table.delete_if(tid, is_count)) { earlier.get() } else { 0 };
    LAST.set(Some(table.insert_next_state(&[
        gid.into(),
        Value::Text("passed"),
        Value::Time(clock::now()),
        Value::Int8(sum),
    ])));
}

/// Leaves a row for each hour of the last day, which `queen.status` reports, and one for all earlier times.
pub fn merge() {
    subscription::delete_rows_without_group("missed_count");
    let statement = "WITH free AS MATERIALIZED (SELECT ctid AS tid, * FROM queen.missed_count FOR UPDATE SKIP LOCKED), \
        part AS (SELECT gid, cause, least(max(at), $1) AS at, sum(messages) AS messages, array_agg(tid) AS tids \
            FROM free GROUP BY gid, cause, CASE WHEN at > $1 - interval '24 hours' THEN date_trunc('hour', at, 'UTC') END \
            HAVING count(*) > 1), \
        gone AS (DELETE FROM queen.missed_count WHERE ctid = ANY (ARRAY(SELECT unnest(tids) FROM part))) \
        INSERT INTO queen.missed_count SELECT gid, cause, at, messages FROM part";
    spi::execute("merging counts of missed messages", statement, &[spi::time(clock::now())]);
}
