//! Applies several acknowledgments, which can belong to several partitions.

use crate::broker::lease;
use crate::broker::settle::{self, Ack, Reached};
use crate::error::{Error, Result};
use crate::pg::table::Tables;
use crate::tables::partition;
use crate::tables::subscription::QUEUE_MODE;
use queen_core::ack::{AckResult, INVALID_LEASE};
use queen_core::names;
use queen_core::payload::{AckItem, AckRequest};
use std::collections::BTreeMap;

pub struct Acknowledged {
    pub transaction_id: String,
    pub result: AckResult,
}

/// The acknowledgments of one request, which are all for one consumer group.
struct Batch<'a> {
    group: &'a str,
    items: &'a [AckItem],
    results: Vec<Acknowledged>,
    /// The indexes in `items` of the valid acknowledgments, grouped by `pid`, partition id and lease id. The map is
    /// sorted, so that all transactions lock cursors in the same order.
    by_cursor: BTreeMap<(i64, u128, Option<u128>), Vec<usize>>,
}

impl<'a> Batch<'a> {
    fn new(tables: &Tables, group: &'a str, items: &'a [AckItem]) -> Batch<'a> {
        let mut batch = Batch { group, items, results: Vec::with_capacity(items.len()), by_cursor: BTreeMap::new() };
        for (position, item) in items.iter().enumerate() {
            let mut result = AckResult::default();
            match cursor_of(tables, item) {
                Ok(cursor) => batch.by_cursor.entry(cursor).or_default().push(position),
                Err(error) => result.error = Some(error),
            }
            let transaction_id = item.transaction_id.clone().unwrap_or_default();
            batch.results.push(Acknowledged { transaction_id, result });
        }
        batch
    }

    /// Applies the acknowledgments of this request. If a cursor is listed in `unavailable`, its acknowledgments fail
    /// with the listed error text.
    fn settle(
        mut self,
        tables: &Tables,
        tenant: u128,
        unavailable: &UnavailableCursors<'_>,
    ) -> Result<Vec<Acknowledged>> {
        for ((pid, partition_id, lease), positions) in self.by_cursor {
            if let Some(error) = unavailable.get(&(self.group, pid)) {
                positions.into_iter().for_each(|n| self.results[n].result = settle::refused(error));
                continue;
            }
            let acks: Vec<Ack<'_>> = positions
                .iter()
                .map(|&n| Ack {
                    transaction_id: self.items[n].transaction_id.as_deref().unwrap_or_default(),
                    status: self.items[n].status,
                    error: self.items[n].error.as_deref(),
                    reason: self.items[n].reason.as_deref(),
                    delay: self.items[n].delay,
                })
                .collect();
            let results = settle::acks(tables, tenant, partition_id, self.group, lease, &acks)?;
            for (n, result) in positions.into_iter().zip(results) {
                self.results[n].result = result;
            }
        }
        Ok(self.results)
    }
}

/// Returns the `pid`, partition id and lease id of an acknowledgment, or an error text if the acknowledgment is
/// invalid.
fn cursor_of(tables: &Tables, item: &AckItem) -> std::result::Result<(i64, u128, Option<u128>), &'static str> {
    let partition_id = item.partition_id.as_deref().ok_or("partitionId is required")?;
    let partition_id = parse_uuid(partition_id).ok_or("partitionId is not a UUID")?;
    let lease = match item.lease_id.as_deref() {
        None | Some("") => None,
        Some(lease) => Some(parse_uuid(lease).ok_or(INVALID_LEASE)?),
    };
    let partition = partition::by_id(tables, partition_id).ok_or(settle::NO_PARTITION)?;
    Ok((partition.pid, partition_id, lease))
}

fn parse_uuid(text: &str) -> Option<u128> {
    uuid::Uuid::parse_str(text).ok().map(|id| id.as_u128())
}

/// Applies acknowledgments for one consumer group. Concurrent calls of this function cannot deadlock, because all of
/// them lock cursors in the same order.
pub fn settle_batch(tables: &Tables, tenant: u128, group: &str, items: &[AckItem]) -> Result<Vec<Acknowledged>> {
    Batch::new(tables, group, items).settle(tables, tenant, &UnavailableCursors::new())
}

/// Applies acknowledgments of a request that names no consumer group. Uses the group that holds the first valid lease
/// in the request, or the default group `__QUEUE_MODE__` if no lease is valid.
pub fn settle_batch_by_lease(tables: &Tables, tenant: u128, items: &[AckItem]) -> Result<Vec<Acknowledged>> {
    let group = items.iter().find_map(|item| {
        let partition_id = parse_uuid(item.partition_id.as_deref()?)?;
        lease::group_of(tables, partition_id, parse_uuid(item.lease_id.as_deref()?)?)
    });
    let mut results = settle_batch(tables, tenant, group.as_deref().unwrap_or(QUEUE_MODE), items)?;
    for (acknowledged, item) in results.iter_mut().zip(items) {
        if item.lease_id.is_some() {
            acknowledged.result = lease::blame_lease(acknowledged.result);
        }
    }
    Ok(results)
}

/// An error text for each cursor that could not be locked, by group name and `pid`.
type UnavailableCursors<'a> = BTreeMap<(&'a str, i64), &'static str>;

/// Applies the acknowledgments of several requests, one request after the other.
///
/// To avoid deadlocks, first locks all cursors, in the order of group name and `pid`. If a cursor does not exist yet,
/// its acknowledgments fail, because locking it later would break the lock order.
pub fn settle_requests(tables: &Tables, tenant: u128, requests: &[AckRequest]) -> Result<Vec<Vec<Acknowledged>>> {
    let numbered = |n: usize| {
        move |mut e: Error| {
            e.message = format!("request {n}: {}", e.message);
            e
        }
    };
    let mut batches = Vec::with_capacity(requests.len());
    let mut cursors: BTreeMap<(&str, i64), (usize, u128)> = BTreeMap::new();
    for (n, request) in requests.iter().enumerate() {
        let group = request.consumer_group.as_deref().unwrap_or(QUEUE_MODE);
        names::check_group(group).map_err(|e| numbered(n)(e.into()))?;
        let batch = Batch::new(tables, group, &request.items);
        for &(pid, partition_id, _) in batch.by_cursor.keys() {
            cursors.entry((group, pid)).or_insert((n, partition_id));
        }
        batches.push(batch);
    }
    let mut unavailable = UnavailableCursors::new();
    for ((group, pid), (n, partition_id)) in cursors {
        if let Reached::Refused(error) = settle::reach(tables, tenant, partition_id, group).map_err(numbered(n))? {
            unavailable.insert((group, pid), error);
        }
    }
    let settle = |(n, batch): (usize, Batch<'_>)| batch.settle(tables, tenant, &unavailable).map_err(numbered(n));
    batches.into_iter().enumerate().map(settle).collect()
}
