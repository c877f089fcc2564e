//! Counts the messages that a group could not process, although none of its calls has failed.

use crate::pg::datum::Value;
use crate::pg::table::Tables;
use crate::pg::{clock, spi};
use crate::tables::subscription;

#[derive(Clone, Copy)]
pub enum Cause {
    /// Retention has deleted them before the group had settled them.
    DeletedUnread,
    /// A pop has delivered them still encrypted.
    Undecrypted,
}

pub fn add(tables: &Tables, gid: i64, cause: Cause, messages: i64) {
    let cause = match cause {
        Cause::DeletedUnread => "deleted_unread",
        Cause::Undecrypted => "undecrypted",
    };
    let row = [Value::Int8(gid), Value::Text(cause), Value::Time(clock::now()), Value::Int8(messages)];
    tables.missed_count().borrow().insert(&row);
}

/// Leaves a row for each hour of the last day, which `queen.status` reports, and one for all earlier times.
pub fn merge() {
    subscription::delete_rows_without_group("missed_count");
    let statement = "WITH part AS (SELECT gid, cause, least(max(at), $1) AS at, sum(messages) AS messages, array_agg(ctid) AS tids \
            FROM queen.missed_count GROUP BY gid, cause, CASE WHEN at > $1 - interval '24 hours' THEN date_trunc('hour', at, 'UTC') END \
            HAVING count(*) > 1), \
        gone AS (DELETE FROM queen.missed_count WHERE ctid = ANY (ARRAY(SELECT unnest(tids) FROM part))) \
        INSERT INTO queen.missed_count SELECT gid, cause, at, messages FROM part";
    spi::execute("merging counts of missed messages", statement, &[spi::time(clock::now())]);
}
