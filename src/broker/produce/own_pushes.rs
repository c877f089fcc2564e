//! **A call that changes messages also changes those that its transaction has pushed,** as if each call had a transaction of
//! its own. Such a call begins with one of these functions. `docs/guarantees.md` lists the intended differences.
//!
//! Storing a push locks its partition until the transaction ends, so these functions store nothing unless the call concerns a
//! pending push. Then they store all, because the commit would otherwise lock the other partitions out of order.

use crate::broker::produce::message::{Push, TransactionPhase};
use crate::broker::produce::{pending, pending_timers};
use crate::broker::storage::find_message;
use crate::error::Result;
use crate::pg::process::clock;
use crate::pg::rows::index_scan::Visibility;
use crate::pg::rows::table::Tables;
use crate::tables::queues::queue;
use crate::tables::storage::partition::{self, Partition};
use crate::tables::storage::segment;
use queen_core::jobs::job_filter::JobFilter;
use queen_core::types::{MessageId, TenantId, Timestamp};

/// For a call that may concern any push or timer. Returns the number of stored messages.
pub fn store_all() -> Result<i64> {
    pending::append_all(TransactionPhase::Running)
}

/// For a call that settles one message, or deletes its timer. Other groups must still get the message, so it is stored.
pub fn before_settling(tenant: TenantId, queue: &str, message_id: MessageId) -> Result<()> {
    if pending::contains(tenant, queue, message_id) {
        store_all()?;
    }
    pending_timers::write_for_message(tenant, queue, message_id);
    Ok(())
}

/// For a call that settles the waiting jobs that match a filter.
pub fn before_settling_matches(tables: &Tables, tenant: TenantId, queue: &str, filter: &JobFilter) -> Result<()> {
    store_if_any(tenant, queue, |push| {
        let is_beyond = |last| {
            let stored = stored_partition(tables, push)?;
            Ok(stored.is_some_and(|one| last <= segment::tail(tables, one.pid, Visibility::CommittedNow).offset))
        };
        Ok(filter.partition.as_ref().is_none_or(|name| *name == push.partition)
            && filter.times.contains(&clock::now())
            && filter.matches_headers(push.headers.as_deref())
            && filter.matches_payload(&push.payload, || None)
            && !filter.up_to_offset.map_or(Result::Ok(false), is_beyond)?)
    })
}

/// For a call that moves a group to a time, in one partition or in all. It never skips a pending push: programs push a
/// snapshot and seek to the end in one transaction, and would lose that message.
pub fn before_seek(tables: &Tables, tenant: TenantId, queue: &str, only: Option<&str>, time: Timestamp) -> Result<()> {
    store_if_any(tenant, queue, |push| {
        // The seek would fail without its queue or partition.
        let creates_target = || match only {
            Some(_) => Result::Ok(stored_partition(tables, push)?.is_none()),
            None => Ok(queue::find(tables, tenant, queue)?.is_none()),
        };
        Ok(time <= clock::now()
            && only.is_none_or(|name| name == push.partition)
            && (creates_target()? || reuses_unique_key(tables, push)?))
    })
}

/// For a call that forgets what a group has settled.
pub fn before_group_drop(tables: &Tables, tenant: TenantId, queue: &str) -> Result<()> {
    store_if_any(tenant, queue, |push| reuses_unique_key(tables, push))
}

/// For a call that deletes the messages and timers of a queue, or of one partition. No duplicate stays pending there, because
/// the commit would find its original gone, and store it.
pub fn before_deleting(tenant: TenantId, queue: &str, only: Option<&str>) -> Result<()> {
    pending_timers::write_all();
    let is_deleted = |push: &Push<'_>| {
        (push.tenant, &*push.queue) == (tenant, queue) && only.is_none_or(|name| name == push.partition)
    };
    if pending::any(tenant, queue, |push| Ok(is_deleted(push)))? {
        pending::append_all_dropping(TransactionPhase::Running, &is_deleted)?;
    }
    Ok(())
}

fn store_if_any(tenant: TenantId, queue: &str, is_concerned: impl Fn(&Push<'_>) -> Result<bool>) -> Result<()> {
    if pending::any(tenant, queue, is_concerned)? {
        store_all()?;
    }
    Ok(())
}

fn stored_partition(tables: &Tables, push: &Push<'_>) -> Result<Option<Partition>> {
    Ok(queue::find(tables, push.tenant, &push.queue)?
        .and_then(|queue| partition::find(tables, queue.qid, &push.partition)))
}

/// Such a push would become a duplicate if a group had to read the key's earlier message again.
fn reuses_unique_key(tables: &Tables, push: &Push<'_>) -> Result<bool> {
    let (Some(key), Some(_)) = (&push.transaction_id, push.unique_until) else { return Ok(false) };
    let Some(partition) = stored_partition(tables, push)? else { return Ok(false) };
    Ok(!find_message::find(tables, partition.pid, key)?.is_empty())
}
