//! Counts what a queue still has of its messages, without a visit to idle partitions.

use crate::broker::position::progress::StoredRange;
use crate::broker::storage::survey::Survey;
use crate::pg::process::interrupts;
use crate::pg::rows::table::Tables;
use crate::tables::storage::{erased_messages, removed_messages};
use queen_core::types::{PartitionNo, QueueNo, Timestamp};

pub(super) struct History {
    pub stored: i64,
    /// By retention, also in partitions that are removed. No group is meant to get what was erased.
    pub deleted: i64,
}

impl History {
    pub fn of(tables: &Tables, qid: QueueNo) -> Self {
        let survey = Survey::of(tables, qid);
        let idle = survey.idle_totals();
        let mut history = History { stored: idle.messages, deleted: idle.appended - idle.messages };
        for partition in survey.active() {
            interrupts::check();
            let range = StoredRange::read(tables, partition.pid);
            history.stored += (range.last + 1 - range.first).max(0);
            history.deleted += range.first.messages_before();
        }
        // Read last, so that a partition which is removed meanwhile cannot hide a gap.
        history.deleted += removed_messages::of_queue(tables, qid);
        history.deleted = (history.deleted - erased_messages::of_queue(tables, qid)).max(0);
        history
    }
}

pub(super) fn has_message_before(tables: &Tables, qid: QueueNo, time: Timestamp) -> bool {
    let survey = Survey::of(tables, qid);
    let oldest_idle = survey.idle_oldest_first((Timestamp::MIN, PartitionNo::MAX)).next();
    oldest_idle.is_some_and(|summary| summary.oldest_at < time)
        || survey.active().any(|partition| {
            let mut range = StoredRange::read(tables, partition.pid);
            range.stored_at(tables, range.first).is_some_and(|at| at < time)
        })
}
