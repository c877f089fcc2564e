//! Finds one partition of a tenant, or all of a queue.

use crate::broker::position::progress::StoredRange;
use crate::error::Result;
use crate::pg::rows::table::Tables;
use crate::tables::partition::{self, Partition};
use crate::tables::queue::{self, Queue};

/// Returns the partition with this id and its queue. Returns `None` if the partition does not exist or belongs to
/// another tenant.
pub fn partition_of(tables: &Tables, tenant: u128, partition_id: u128) -> Result<Option<(Partition, Queue)>> {
    let Some(partition) = partition::by_id(tables, partition_id) else { return Ok(None) };
    let queue = queue::by_qid(tables, partition.qid)?.filter(|q| q.tenant == tenant);
    Ok(queue.map(|queue| (partition, queue)))
}

/// Calls `visit` with each partition of a queue, sorted by the partitions' primary key (`pid`).
pub fn each_partition(
    tables: &Tables,
    queue: &Queue,
    mut visit: impl FnMut(&Partition, &mut StoredRange) -> Result<()>,
) -> Result<()> {
    for partition in partition::all(tables, queue.qid) {
        visit(&partition, &mut StoredRange::read(tables, partition.pid))?;
        pgrx::check_for_interrupts!();
    }
    Ok(())
}
