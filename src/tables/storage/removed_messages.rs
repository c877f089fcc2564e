//! Counts the messages that were once stored in the removed partitions of a queue. The table `trimmed` has the count, as
//! if a partition with the key `-qid` had lost all these messages.

use crate::pg::rows::table::Tables;
use crate::tables::storage::segment;
use queen_core::types::{PartitionNo, QueueNo};

/// Returns the `pid` of the queue's rows in `trimmed`.
pub fn key(qid: QueueNo) -> PartitionNo {
    PartitionNo::new(-qid.raw())
}

pub fn of_queue(tables: &Tables, qid: QueueNo) -> i64 {
    segment::trimmed(tables, key(qid)).messages_before() + 1
}

/// The caller holds the lock of maintenance.
pub fn add(tables: &Tables, qid: QueueNo, messages: i64) {
    segment::set_trimmed(tables, key(qid), segment::trimmed(tables, key(qid)) + messages);
}
