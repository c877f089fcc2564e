//! Applies acknowledgments to leased messages, and releases and renews leases. The messages of one lease can belong to
//! several partitions and queues.

use crate::broker::consume::delivery_hints;
use crate::broker::settle::acks::{self, Ack};
use crate::error::{ErrorKind, Result, error};
use crate::pg::table::Tables;
use crate::pg::{clock, transaction};
use crate::tables::delivery::Delivery;
use crate::tables::subscription::{self, QUEUE_MODE};
use crate::tables::{cursor, delivery, partition};
use queen_core::ack::{AckResult, INVALID_LEASE, UNRESOLVABLE};
use queen_core::names;

/// Returns the name of the consumer group that holds the given lease on the partition.
pub fn group_of(tables: &Tables, partition_id: u128, lease: u128) -> Option<String> {
    let partition = partition::by_id(tables, partition_id)?;
    let has_lease = |gid| cursor::newest(tables, gid, partition.pid)?.lease.filter(|current| current.id == lease);
    let of_cursor = cursor::of_lease(tables, lease)
        .into_iter()
        .find(|&(gid, pid)| pid == partition.pid && has_lease(gid).is_some());
    let of_parallel = || delivery::of_lease(tables, lease).into_iter().find(|one| one.pid == partition.pid);
    let gid = of_cursor.map(|(gid, _)| gid).or_else(|| of_parallel().map(|one| one.gid))?;
    subscription::by_gid(tables, gid).map(|group| group.name)
}

/// Applies an acknowledgment of a client that names no consumer group. Acknowledges the message for the group that
/// holds the lease, or for the default group `__QUEUE_MODE__` if no group holds it.
pub fn settle_by_lease(
    tables: &Tables,
    tenant: u128,
    partition_id: u128,
    lease: Option<u128>,
    ack: Ack<'_>,
) -> Result<AckResult> {
    let group = lease.and_then(|lease| group_of(tables, partition_id, lease));
    let group = group.as_deref().unwrap_or(QUEUE_MODE);
    let result = settle_one(tables, tenant, partition_id, group, lease, ack)?;
    Ok(if lease.is_some() { blame_lease(result) } else { result })
}

pub fn settle_one(
    tables: &Tables,
    tenant: u128,
    partition_id: u128,
    group: &str,
    lease: Option<u128>,
    ack: Ack<'_>,
) -> Result<AckResult> {
    let results = acks::acks(tables, tenant, partition_id, group, lease, &[ack])?;
    Ok(results.first().copied().unwrap_or_default())
}

/// Replaces the error "consumer not found" by "invalid or expired lease", which is clearer to a client that sent a
/// lease id but no group.
pub fn blame_lease(result: AckResult) -> AckResult {
    if result.error == Some(acks::NO_CONSUMER) { acks::refused(INVALID_LEASE) } else { result }
}

/// Applies an acknowledgment that identifies its message by lease and transaction id, without a partition. Returns a
/// result with an error text if the lease has no message with this transaction id. Returns `AmbiguousNack` if several
/// partitions of the lease have a message with this transaction id (deduplication key).
pub fn settle_in_lease(tables: &Tables, tenant: u128, lease: u128, ack: Ack<'_>) -> Result<AckResult> {
    let (mut with_message, mut without) = (Vec::new(), Vec::new());
    for (gid, pid) in cursor::of_lease(tables, lease) {
        let Some(partition) = partition::by_pid(tables, pid) else { continue };
        let Some(group) = subscription::by_gid(tables, gid) else { continue };
        if acks::partition_of(tables, tenant, partition.id)?.is_none() {
            continue;
        }
        let Some(cursor) = cursor::newest(tables, gid, pid) else { continue };
        let has_message = acks::in_span(tables, &cursor, &group, ack.transaction_id)?;
        (if has_message { &mut with_message } else { &mut without }).push((partition.id, group.name));
    }
    for ((gid, pid), has_message) in acks::parallel::find_in_lease(tables, lease, ack.transaction_id)? {
        let Some(partition) = partition::by_pid(tables, pid) else { continue };
        let Some(group) = subscription::by_gid(tables, gid) else { continue };
        if acks::partition_of(tables, tenant, partition.id)?.is_some() {
            (if has_message { &mut with_message } else { &mut without }).push((partition.id, group.name));
        }
    }
    match with_message.as_slice() {
        [(partition_id, group)] => settle_one(tables, tenant, *partition_id, group, Some(lease), ack),
        // No leased message has this transaction id, so the acknowledgment fails. Each leased partition may refuse the
        // acknowledgment for a different reason, so try them all and return the most helpful error text.
        [] => {
            let helpfulness = |result: &AckResult| match result.error {
                Some(INVALID_LEASE) => 0,
                Some(UNRESOLVABLE) => 1,
                _ => 2,
            };
            let mut best = acks::refused(INVALID_LEASE);
            for (partition_id, group) in &without {
                let result = settle_one(tables, tenant, *partition_id, group, Some(lease), ack)?;
                if helpfulness(&result) > helpfulness(&best) {
                    best = result;
                }
            }
            Ok(best)
        }
        several => {
            let transaction_id = names::cut(ack.transaction_id, 64);
            let message = format!(
                "the lease has messages with transaction id \"{transaction_id}\" in {} partitions",
                several.len()
            );
            Err(error(ErrorKind::AmbiguousNack, message)
                .with_hint("Name the partition: queen.ack(partition_id, transaction_id, 'failed', ...)."))
        }
    }
}

/// Ends a lease without counting a failure, so that its messages can be delivered again. Returns the number of
/// partitions in the lease.
pub fn release(tables: &Tables, tenant: u128, lease: u128) -> Result<i64> {
    let mut partitions = 0;
    for (gid, pid) in cursor::of_lease(tables, lease) {
        let Some(held) = acks::held(tables, tenant, lease, gid, pid)? else { continue };
        let mut cursor = held.cursor.clone();
        cursor.lease = None;
        delivery_hints::replace_cursor(tables, &held.cursor, &cursor, &held.group);
        transaction::require_durable();
        transaction::wake_consumers(held.queue.qid);
        partitions += 1;
    }
    Ok(partitions + acks::parallel::release_lease(tables, tenant, lease)?)
}

/// A range of offsets in one partition whose lease was extended.
pub struct Renewed {
    pub pid: i64,
    pub first: i64,
    pub last: i64,
    pub expires_at: i64,
}

/// Extends leases so that they end at least `seconds` from now. Never shortens a lease. Returns for each lease a list
/// of the messages that it still contains. If a lease had already ended, its list of messages is empty.
pub fn renew(tables: &Tables, tenant: u128, leases: &[u128], seconds: i32) -> Result<Vec<Vec<Renewed>>> {
    let mut cursors = Vec::new();
    for (n, &lease) in leases.iter().enumerate() {
        for (gid, pid) in cursor::of_lease(tables, lease) {
            if let Some(group) = subscription::by_gid(tables, gid) {
                cursors.push((group.name, pid, gid, n));
            }
        }
    }
    // To avoid deadlocks, lock the consumer groups' cursors in order of group name and numeric partition id.
    cursors.sort_unstable();
    let mut renewed: Vec<Vec<Renewed>> = leases.iter().map(|_| Vec::new()).collect();
    for (_, pid, gid, n) in cursors {
        let Some(held) = acks::held(tables, tenant, leases[n], gid, pid)? else { continue };
        let mut cursor = held.cursor.clone();
        let Some(current) = cursor.lease.as_mut() else { continue };
        let end = current.expires_at.max(clock::now() + i64::from(seconds) * 1_000_000);
        let last = current.batch_end;
        if end > current.expires_at {
            current.expires_at = end;
            delivery_hints::replace_cursor(tables, &held.cursor, &cursor, &held.group);
        }
        renewed[n].push(Renewed { pid, first: cursor.committed + 1, last, expires_at: end });
    }
    // To avoid deadlocks with acknowledgments, lock rows of the table `delivery` only after the groups' cursors.
    let end = clock::now() + i64::from(seconds) * 1_000_000;
    for (&lease, renewed) in leases.iter().zip(&mut renewed) {
        let of_parallel = acks::parallel::renew_lease(tables, tenant, lease, end)?;
        renewed.extend(of_parallel.into_iter().map(|delivery| {
            let Delivery { pid, first, last, due_at, .. } = delivery;
            Renewed { pid, first, last, expires_at: due_at }
        }));
    }
    Ok(renewed)
}
