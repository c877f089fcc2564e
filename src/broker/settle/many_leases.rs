//! Completes several leases in one call. It locks in the order of [`super::ack_batch::settle_all`]: all cursors, and then all
//! deliveries, each by group name and partition.

use super::last_lease::{self, LeasedFrom};
use super::{ordered, parallel};
use crate::broker::groups::activity;
use crate::broker::position::Consumer;
use crate::broker::rights;
use crate::error::Result;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::pg::values::row::{IfLocked, Lock};
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::position::{cursor, delivery};
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::partition;
use queen_core::types::{GroupNo, LeaseId, PartitionNo, TenantId};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Returns the number of completed messages for each lease that had not ended.
pub fn complete(tables: &Tables, tenant: TenantId, leases: &BTreeSet<LeaseId>) -> Result<BTreeMap<LeaseId, i64>> {
    let mut completion = Completion { tables, tenant, groups: BTreeMap::new(), messages: BTreeMap::new() };
    completion.complete_ordered(leases)?;
    let may_be_parallel = |lease: &LeaseId| !matches!(last_lease::partitions_of(*lease), LeasedFrom::OneOrdered { .. });
    let others: Vec<LeaseId> = leases.iter().copied().filter(may_be_parallel).collect();
    while !completion.try_complete_parallel(&others)? {}
    Ok(completion.messages)
}

struct Group {
    queue: Queue,
    row: Subscription,
}

impl Group {
    /// Returns `None` if the group's queue has no such partition.
    fn in_partition<T>(&self, tables: &Tables, pid: PartitionNo, work: impl FnOnce(&Consumer<'_>) -> T) -> Option<T> {
        let partition = partition::by_pid(tables, pid).filter(|partition| partition.qid == self.queue.qid)?;
        Some(work(&Consumer { tables, queue: &self.queue, partition: &partition, group: &self.row }))
    }
}

struct Completion<'a> {
    tables: &'a Tables,
    tenant: TenantId,
    groups: BTreeMap<GroupNo, Rc<Group>>,
    messages: BTreeMap<LeaseId, i64>,
}

impl Completion<'_> {
    /// Returns `None` if the tenant has no such group.
    fn group(&mut self, gid: GroupNo) -> Result<Option<Rc<Group>>> {
        if !self.groups.contains_key(&gid)
            && let Some(row) = subscription::by_gid(self.tables, gid)
            && let Some(queue) = queue::by_qid(self.tables, row.qid)?.filter(|queue| queue.tenant == self.tenant)
        {
            rights::require_for_lease(&queue.name, &row.name)?;
            activity::note_use(self.tables, &queue, gid);
            self.groups.insert(gid, Rc::new(Group { queue, row }));
        }
        Ok(self.groups.get(&gid).cloned())
    }

    fn complete_ordered(&mut self, leases: &BTreeSet<LeaseId>) -> Result<()> {
        let mut cursors = Vec::new();
        for &lease in leases {
            let of_lease = match last_lease::partitions_of(lease) {
                LeasedFrom::OneOrdered { gid, pid } => vec![(gid, pid)],
                LeasedFrom::OneDelivery { .. } | LeasedFrom::OnlyParallel => continue,
                LeasedFrom::Any => cursor::of_lease(self.tables, lease),
            };
            for (gid, pid) in of_lease {
                cursors.extend(self.group(gid)?.map(|group| (group, pid, lease)));
            }
        }
        cursors.sort_by_cached_key(|(group, pid, _)| (group.row.name.clone(), *pid));
        for (group, pid, lease) in cursors {
            group.in_partition(self.tables, pid, |consumer| {
                if let Some(cursor) = consumer.lock_ordered_lease(lease) {
                    *self.messages.entry(lease).or_default() += ordered::complete_lease(consumer, &cursor);
                }
            });
        }
        Ok(())
    }

    /// Returns `false` if another transaction has replaced a delivery. The replacement must be locked before the later ones.
    fn try_complete_parallel(&mut self, leases: &[LeaseId]) -> Result<bool> {
        let mut deliveries = Vec::new();
        for &lease in leases {
            for delivery in delivery::of_lease(self.tables, lease) {
                deliveries.extend(self.group(delivery.gid)?.map(|group| (group, lease, delivery)));
            }
        }
        deliveries.sort_by_cached_key(|(group, lease, one)| (group.row.name.clone(), one.pid, *lease, one.first));
        for (group, lease, delivery) in deliveries.iter().filter(|(_, _, one)| one.is_leased(clock::now())) {
            if delivery::lock(self.tables, delivery, IfLocked::Wait) != Lock::Held {
                return Ok(false);
            }
            group.in_partition(self.tables, delivery.pid, |consumer| {
                parallel::delete(consumer, delivery);
                *self.messages.entry(*lease).or_default() += delivery.messages();
            });
        }
        Ok(true)
    }
}
