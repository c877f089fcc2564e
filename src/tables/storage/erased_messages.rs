//! Counts the messages that `erase` has deleted from a queue. The table `trimmed` has the count, under a key that neither a
//! partition nor [`super::removed_messages`] uses.

use crate::pg::rows::table::Tables;
use crate::tables::storage::segment;

pub fn of_queue(tables: &Tables, qid: i64) -> i64 {
    segment::trimmed(tables, i64::MIN + qid) + 1
}

/// The caller holds the lock of maintenance.
pub fn add(tables: &Tables, qid: i64, messages: i64) {
    if messages > 0 {
        segment::set_trimmed(tables, i64::MIN + qid, of_queue(tables, qid) + messages - 1);
    }
}
