//! How far back `once` protects a group from handling a message twice.

use crate::broker::groups::mark_lifetime::{self, Lifetime};
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::queues::queue::Queue;

/// Returns the time before which housekeeping deletes the group's marks. A mark is never older than its message.
pub(super) fn kept_since(tables: &Tables, queue: &Queue, group: &str) -> i64 {
    // Another queue with damaged options must not stop a seek or a replay.
    mark_lifetime::remembered_since(tables, queue.tenant, group)
        .unwrap_or_else(|_| Lifetime::shortest().limit_at(clock::now()))
}

pub(super) fn warning(subject: &str, messages: i64) -> String {
    format!(
        "{subject} gets {messages} message(s) again that are older than what once and process_once remember, so their \
         work may be done twice; see queen.processed_message_days"
    )
}
