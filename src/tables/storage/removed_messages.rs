//! Counts the messages that were once stored in the removed partitions of a queue. The table `trimmed` has the count, as
//! if a partition with the key `-qid` had lost all these messages.

use crate::pg::rows::table::Tables;
use crate::tables::storage::segment;

pub fn of_queue(tables: &Tables, qid: i64) -> i64 {
    segment::trimmed(tables, -qid) + 1
}

/// The caller holds the lock of maintenance.
pub fn add(tables: &Tables, qid: i64, messages: i64) {
    segment::set_trimmed(tables, -qid, segment::trimmed(tables, -qid) + messages);
}
