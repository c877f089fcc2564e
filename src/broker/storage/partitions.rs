//! Finds one partition of a tenant.

use crate::error::Result;
use crate::pg::rows::table::Tables;
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::partition::{self, Partition};
use queen_core::types::{PartitionId, TenantId};

/// Returns the partition with this id and its queue. Returns `None` if the partition does not exist or belongs to
/// another tenant.
pub fn partition_of(
    tables: &Tables,
    tenant: TenantId,
    partition_id: PartitionId,
) -> Result<Option<(Partition, Queue)>> {
    let Some(partition) = partition::by_id(tables, partition_id) else { return Ok(None) };
    let queue = queue::by_qid(tables, partition.qid)?.filter(|q| q.tenant == tenant);
    Ok(queue.map(|queue| (partition, queue)))
}
