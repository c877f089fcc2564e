//! Applies several acknowledgments, which can belong to several partitions.

use super::acks::{self, Ack, Call, refused};
use super::whole_lease::{self, Part};
use super::{lease, parallel};
use crate::broker::position::{ConsumerRows, Position};
use crate::error::{Error, Result};
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::QUEUE_MODE;
use crate::tables::storage::partition;
use queen_core::delivery::ack::{AckResult, INVALID_LEASE};
use queen_core::names;
use queen_core::options::Interface;
use queen_core::request::{AckItem, AckRequest};
use queen_core::types::{Id, LeaseId, PartitionId, PartitionNo, TenantId};
use std::collections::BTreeMap;

pub struct Acknowledged {
    pub transaction_id: String,
    pub result: AckResult,
}

/// The acknowledgments of one request that have the same partition and lease id.
struct LeaseAcks<'a> {
    /// Index of the request.
    request: usize,
    lease: Option<LeaseId>,
    acks: Vec<Ack<'a>>,
    /// The index of each acknowledgment in its request.
    positions: Vec<usize>,
}

/// Applies the acknowledgments of several requests, each for one consumer group, and returns each request's results. If
/// a request fails, calls `name_request` to add the request's index to the error.
///
/// To prevent deadlocks, first locks the consumer groups' cursors in partitions that are consumed in order, and then
/// the acknowledged messages in partitions that are consumed in parallel. Consumer group cursors and acknowledged
/// messages are each locked in order of group name, then of partition number.
pub fn settle_all(
    tables: &Tables,
    tenant: TenantId,
    requests: &[(&str, &[AckItem])],
    interface: Interface,
    name_request: impl Fn(usize, Error) -> Error,
) -> Result<Vec<Vec<Acknowledged>>> {
    let mut results = Vec::with_capacity(requests.len());
    let mut by_cursor: BTreeMap<(&str, PartitionNo, PartitionId), Vec<LeaseAcks<'_>>> = BTreeMap::new();
    for (request, &(group, items)) in requests.iter().enumerate() {
        let mut by_lease: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        let mut of_request = Vec::with_capacity(items.len());
        for (position, item) in items.iter().enumerate() {
            let mut result = AckResult::default();
            match cursor_of(tables, item) {
                Ok(cursor) => by_lease.entry(cursor).or_default().push(position),
                Err(error) => result.error = Some(error),
            }
            of_request.push(Acknowledged { transaction_id: item.transaction_id.clone().unwrap_or_default(), result });
        }
        results.push(of_request);
        for ((pid, partition_id, lease), positions) in by_lease {
            let acks = positions.iter().map(|&position| ack_of(&items[position])).collect();
            by_cursor.entry((group, pid, partition_id)).or_default().push(LeaseAcks {
                request,
                lease,
                acks,
                positions,
            });
        }
    }
    let mut store = |part: &LeaseAcks<'_>, settled: Vec<AckResult>| {
        for (&position, result) in part.positions.iter().zip(settled) {
            results[part.request][position].result = result;
        }
    };
    let mut locked = Vec::with_capacity(by_cursor.len());
    for ((group, _, partition_id), parts) in by_cursor {
        match acks::find(tables, tenant, partition_id, group).map_err(|e| name_request(parts[0].request, e))? {
            Ok(rows) => locked.push((rows.consumer(tables).lock_for_ack(), rows, parts)),
            Err(why) => parts.iter().for_each(|part| store(part, vec![refused(why); part.acks.len()])),
        }
    }
    let calls = reports_on_leases(tables, &locked, interface);
    let received_at = Some(clock::now());
    for (mut position, rows, mut parts) in locked {
        parts.iter_mut().flat_map(|part| &mut part.acks).for_each(|ack| ack.received_at = received_at);
        let (consumer, is_parallel) = (&rows.consumer(tables), matches!(position, Position::Parallel(_)));
        // All transactions lock deliveries in the order of their lease ids. If an acknowledgment has none, lock all
        // acknowledged messages in one step.
        let by_lease = is_parallel && parts.iter().all(|part| part.lease.is_some());
        if by_lease {
            parts.sort_by_key(|part| part.lease);
        }
        for step in parts.chunk_by(|a, b| !by_lease || a.lease == b.lease) {
            if is_parallel && step.len() > 1 {
                let lease = step[0].lease.filter(|_| by_lease);
                let acks: Vec<Ack<'_>> = step.iter().flat_map(|part| &part.acks).copied().collect();
                parallel::lock_acknowledged(consumer, lease, &acks).map_err(|e| name_request(step[0].request, e))?;
            }
            for (n, part) in step.iter().enumerate() {
                // Earlier acknowledgments may have moved the cursor.
                if n > 0 && !is_parallel {
                    position = consumer.lock_for_ack();
                }
                let call = part.lease.and_then(|lease| calls.get(&(part.request, lease)).copied());
                let settled =
                    acks::apply(consumer, &position, part.lease, &part.acks, call.unwrap_or(Call::new(interface)));
                store(part, settled.map_err(|e| name_request(part.request, e))?);
            }
        }
    }
    Ok(results)
}

/// Returns what each request says about a lease as a whole, by the request's index and the lease id. Without a failure, that
/// does not matter.
fn reports_on_leases(
    tables: &Tables,
    locked: &[(Position, ConsumerRows, Vec<LeaseAcks<'_>>)],
    interface: Interface,
) -> BTreeMap<(usize, LeaseId), Call> {
    let all = || locked.iter().flat_map(|(position, rows, parts)| parts.iter().map(move |part| (position, rows, part)));
    let mut by_lease: BTreeMap<_, Vec<Part<'_>>> = BTreeMap::new();
    if all().any(|(_, _, part)| part.acks.iter().any(|ack| ack.status.is_failure())) {
        for (position, rows, LeaseAcks { request, lease, acks, .. }) in all() {
            if let Some(lease) = *lease {
                by_lease.entry((*request, lease)).or_default().push(Part { rows, position, acks });
            }
        }
    }
    by_lease.into_iter().map(|(key, parts)| (key, whole_lease::report_on(tables, key.1, &parts, interface))).collect()
}

pub(super) fn ack_of(item: &AckItem) -> Ack<'_> {
    Ack {
        transaction_id: item.transaction_id.as_deref().unwrap_or_default(),
        status: item.status,
        error: item.error.as_deref(),
        reason: item.reason.as_deref(),
        delay: item.delay,
        job: item.job.as_deref(),
        traceback: item.traceback.as_deref(),
        own_retries: item.retries.as_ref(),
        result: item.result.as_ref(),
        received_at: None,
    }
}

/// Returns an acknowledgment's partition (numeric id and UUID) and lease id, or an error text if the acknowledgment is
/// invalid.
fn cursor_of(
    tables: &Tables,
    item: &AckItem,
) -> std::result::Result<(PartitionNo, PartitionId, Option<LeaseId>), &'static str> {
    let partition_id = item.partition_id.as_deref().ok_or("partitionId is required")?;
    let partition_id = parse_uuid(partition_id).ok_or("partitionId is not a UUID")?;
    let lease = match item.lease_id.as_deref() {
        None | Some("") => None,
        Some(lease) => Some(parse_uuid(lease).ok_or(INVALID_LEASE)?),
    };
    let partition = partition::by_id(tables, partition_id).ok_or(acks::NO_PARTITION)?;
    Ok((partition.pid, partition_id, lease))
}

fn parse_uuid<Of>(text: &str) -> Option<Id<Of>> {
    queen_core::input::id::read(text).ok().map(Id::from)
}

/// Applies the acknowledgments of a call in SQL for one consumer group.
pub fn settle_batch(tables: &Tables, tenant: TenantId, group: &str, items: &[AckItem]) -> Result<Vec<Acknowledged>> {
    Ok(settle_all(tables, tenant, &[(group, items)], Interface::Sql, |_, e| e)?.pop().unwrap_or_default())
}

/// Applies acknowledgments of a call in SQL that names no consumer group. Uses the group that holds the first valid lease
/// in the request, or the default group `__QUEUE_MODE__` if no lease is valid.
pub fn settle_batch_by_lease(tables: &Tables, tenant: TenantId, items: &[AckItem]) -> Result<Vec<Acknowledged>> {
    let group = items.iter().find_map(|item| {
        let (pid, _, lease) = cursor_of(tables, item).ok()?;
        lease::group_of(tables, pid, lease?).map(|group| group.name)
    });
    // If all acknowledgments name leases that have ended, the group only decides which of them are repeats.
    let group = group.or_else(|| acks::former_holder(tables, parse_uuid(items.first()?.lease_id.as_deref()?)?));
    let mut results = settle_batch(tables, tenant, group.as_deref().unwrap_or(QUEUE_MODE), items)?;
    results.iter_mut().for_each(|acknowledged| acknowledged.result = lease::blame_lease(acknowledged.result));
    Ok(results)
}

/// Applies the acknowledgments of several requests, with the same results as if each request were applied after the one
/// before it. An error names the index of the request that has caused it.
pub fn settle_requests(tables: &Tables, tenant: TenantId, requests: &[AckRequest]) -> Result<Vec<Vec<Acknowledged>>> {
    let name_request = |n: usize, mut e: Error| {
        e.message = format!("request {n}: {}", e.message);
        e
    };
    let mut checked = Vec::with_capacity(requests.len());
    for (n, request) in requests.iter().enumerate() {
        let group = request.consumer_group.as_deref().unwrap_or(QUEUE_MODE);
        names::check_group(group).map_err(|e| name_request(n, e.into()))?;
        checked.push((group, request.items.as_slice()));
    }
    settle_all(tables, tenant, &checked, Interface::QueenMq, name_request)
}
