//! Counts the messages that `erase` has deleted from a queue. The table `trimmed` has the count, under a key that neither a
//! partition nor [`super::removed_messages`] uses.

use crate::pg::rows::table::Tables;
use crate::tables::storage::segment;
use queen_core::types::{PartitionNo, QueueNo};

/// Returns the `pid` of the queue's rows in `trimmed`.
pub fn key(qid: QueueNo) -> PartitionNo {
    PartitionNo::new(i64::MIN + qid.raw())
}

pub fn of_queue(tables: &Tables, qid: QueueNo) -> i64 {
    segment::trimmed(tables, key(qid)).messages_before() + 1
}

/// The caller holds the lock of maintenance.
pub fn add(tables: &Tables, qid: QueueNo, messages: i64) {
    if messages > 0 {
        segment::set_trimmed(tables, key(qid), segment::trimmed(tables, key(qid)) + messages);
    }
}
