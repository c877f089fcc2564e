//! Decides whether a consumer processes a message for the first time.
//!
//! No unique index can say that a mark for all groups excludes that of each group. So a call searches for such rivals,
//! also uncommitted ones, and inserts its mark under the same advisory locks. It releases them at once: from then on,
//! others find the row and wait for its transaction. A large batch therefore takes no room in the lock table.

use crate::broker::rights;
use crate::broker::storage::find_message;
use crate::error::Result;
use crate::pg::commit::advisory_lock::{Guard, Resource};
use crate::pg::commit::statement_snapshot::StatementSnapshot;
use crate::pg::commit::transaction;
use crate::pg::process::interrupts;
use crate::pg::rows::table::Tables;
use crate::pg::values::row::IfLocked;
use crate::tables::groups::subscription;
use crate::tables::queues::queue;
use crate::tables::settle::processed_mark::{self, Mark};
use queen_core::id::PartitionTag;
use queen_core::types::{MessageId, TenantId};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Refuses marks for the group of another service. A mark for all groups needs the right for a group with the consumer's name.
///
/// A mark names no queue, so the right to any group of its own queues would let a service mark the messages of a shared queue
/// for the other readers. Such queues are therefore searched for the messages.
pub fn require_right(
    tables: &Tables,
    tenant: TenantId,
    consumer: &str,
    group: Option<&str>,
    ids: &[MessageId],
) -> Result<()> {
    let owner = group.unwrap_or(consumer);
    rights::require_group(owner)?;
    for name in rights::consumed_only_as_others(tables, tenant, owner)? {
        let Some(queue) = queue::find(tables, tenant, &name)? else { continue };
        if group.is_some_and(|group| subscription::find(tables, queue.qid, group).is_none()) {
            continue;
        }
        // Only ids of the oldest releases and those that queen has not made lack a tag, and their search reads every partition.
        for &id in ids.iter().filter(|&&id| PartitionTag::of(id).is_some()) {
            interrupts::check();
            if find_message::in_queue(tables, queue.qid, id)?.is_some() {
                rights::require_consume(&name, owner)?;
            }
        }
    }
    Ok(())
}

/// Returns whether a committed transaction, or this one, has stored a rival. Waits for nobody.
pub fn is_marked(tables: &Tables, mark: Mark<'_>) -> bool {
    processed_mark::rivals(tables, mark).iter().any(|rival| rival.open_writer.is_none())
}

/// Stores the mark and returns true, unless its consumer has marked the message for one of the same groups. Waits
/// for such a mark that is not committed.
pub fn mark_if_new(tables: &Tables, mark: Mark<'_>) -> bool {
    let snapshot = StatementSnapshot::of_transaction();
    loop {
        let locks = lock(mark);
        let rivals = processed_mark::rivals(tables, mark);
        if rivals.is_empty() {
            processed_mark::insert(tables, mark);
            return true;
        }
        drop(locks);
        if rivals.iter().any(|rival| rival.open_writer.is_none() && snapshot.sees(rival.origin)) {
            return false;
        }
        match rivals.iter().find_map(|rival| rival.open_writer) {
            Some(writer) => writer.wait(),
            // The caller would be told of work whose results it cannot read.
            None => transaction::fail_to_serialize("another transaction has processed the message"),
        }
    }
}

/// Makes the calls wait that would mark the same consumer and message for one of the same groups, and no other calls.
fn lock(mark: Mark<'_>) -> [Option<Guard>; 2] {
    let ids = [mark.tenant.to_le_bytes(), mark.message_id.to_le_bytes()];
    let message = xxh3_64_with_seed(mark.consumer.as_bytes(), xxh3_64(ids.as_flattened()));
    let all_groups = Resource::ProcessedMark(message);
    let Some(group) = mark.group else { return [Guard::exclusive(all_groups, IfLocked::Wait), None] };
    let one_group = Resource::ProcessedMark(xxh3_64_with_seed(group.as_bytes(), message));
    [Guard::shared(all_groups, IfLocked::Wait), Guard::exclusive(one_group, IfLocked::Wait)]
}
