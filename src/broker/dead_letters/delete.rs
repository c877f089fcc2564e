//! Deletes dead letters. Each deletion of dead letters is recorded in the audit log.

use crate::broker::dead_letters::unblock::{self, Closing};
use crate::broker::groups::gaps;
use crate::broker::groups::gaps::decisions::{Decisions, InPlace};
use crate::error::Result;
use crate::pg::process::{interrupts, report};
use crate::pg::rows::reserve;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter::{self, Deletable, Deleted, Page};
use crate::tables::dead_letters::dead_letter_filter::Filter;
use crate::tables::dead_letters::dlq_event;
use crate::tables::queues::queue;
use queen_core::id;
use queen_core::options::QueueOptions;
use queen_core::types::{DeadLetterId, PartitionId, TenantId};
use serde_json::json;
use std::collections::HashSet;

pub fn deletable_with(options: &QueueOptions) -> Deletable {
    if options.require_discard_approval { Deletable::Decided } else { Deletable::All }
}

fn deletable_in(tenant: TenantId, name: &str) -> Result<Deletable> {
    Ok(queue::find(&Tables::default(), tenant, name)?.map_or(Deletable::All, |queue| deletable_with(&queue.options)))
}

/// Lets the keys go on that have waited for deleted dead letters. Returns the number of all deleted ones.
fn free_keys(deleted: &Deleted) -> i64 {
    let tables = Tables::default();
    let mut keys = HashSet::new();
    let mut decisions = Decisions::default();
    for letter in &deleted.maybe_blocking {
        interrupts::check();
        decisions.add_closing(&tables, letter, InPlace::Other);
        if unblock::after_closing(&tables, letter, Closing::Skipped) {
            keys.insert((letter.partition_id, &letter.group));
        }
    }
    if !keys.is_empty() {
        report::warning!("{} blocked key(s) go on without the messages of the deleted dead letters", keys.len());
    }
    gaps::tell(&decisions.warnings());
    deleted.count
}

/// Deletes the dead letters that consumer groups have for one message. Returns the number of deleted dead letters.
pub fn of_message(tenant: TenantId, partition_id: PartitionId, transaction_id: &str) -> Result<i64> {
    // Read the queue's name for the audit log before the dead letters are deleted.
    let mut queue = None;
    let (any_status, first) =
        (Filter { status: Some("all"), ..Filter::default() }, Page { limit: 1, ..Page::default() });
    dead_letter::at(tenant, Some(partition_id), Some(transaction_id), None, &any_status, &first).each(|record| {
        queue = Some(record.queue);
        Ok(false)
    })?;
    let Some(queue) = queue else { return Ok(0) };
    let deleted =
        free_keys(&dead_letter::delete_message(tenant, partition_id, transaction_id, deletable_in(tenant, &queue)?)?);
    if deleted > 0 {
        let detail = json!({
            "records": deleted, "partitionId": id::format(partition_id), "transactionId": transaction_id,
        });
        dlq_event::note("deleted", None, Some(&queue), &detail);
    }
    Ok(deleted)
}

/// Deletes one dead letter and returns 1, or returns 0 if the dead letter does not exist.
pub fn one(tenant: TenantId, dlq_id: DeadLetterId) -> Result<i64> {
    let Some(record) = dead_letter::find(tenant, dlq_id) else { return Ok(0) };
    let deleted = free_keys(&dead_letter::delete_row(tenant, dlq_id, deletable_in(tenant, &record.queue)?)?);
    if deleted > 0 {
        let detail = json!({
            "records": deleted, "consumerGroup": record.group, "status": record.status,
            "originalMessageId": id::format(record.message_id), "originalTransactionId": record.transaction_id,
        });
        dlq_event::note("deleted", Some(dlq_id), Some(&record.queue), &detail);
    }
    Ok(deleted)
}

/// Deletes the dead letters of a queue, or only those of one consumer group, and returns their number.
pub fn of_queue(tenant: TenantId, queue: &str, group: Option<&str>) -> Result<i64> {
    reserve::release_if_full();
    let deleted = free_keys(&dead_letter::purge(tenant, queue, group, deletable_in(tenant, queue)?)?);
    dlq_event::note("purged", None, Some(queue), &json!({"records": deleted, "consumerGroup": group}));
    Ok(deleted)
}
