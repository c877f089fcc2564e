//! Reads stored messages without consuming them.

mod candidates;
mod filter;
mod list;

use crate::broker::inspect::status::{MessageStatus, PartitionProgress};
use crate::broker::storage::find_message;
use crate::broker::storage::partitions::partition_of;
use crate::error::Result;
use crate::pg::commit::early_release::Unflushed;
use crate::pg::commit::statement_snapshot::StatementSnapshot;
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription;
use crate::tables::position::delivery;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::overlap;
use crate::tables::storage::partition::Partition;
use crate::tables::storage::segment::{self, Stored};
pub use filter::MessageFilter;
pub use list::newest_first;
use queen_core::list_place::ListPlace;
use queen_core::segment::Frame;
use queen_core::types::{Offset, PartitionId, TenantId};

pub struct StoredMessage<'a> {
    pub queue: &'a Queue,
    pub partition: &'a Partition,
    pub segment: &'a Stored,
    pub offset: Offset,
    pub frame: &'a Frame<'a>,
    pub transaction_id: &'a str,
    pub status: MessageStatus,
}

impl StoredMessage<'_> {
    /// Returns the pagination token with which a client lists the messages after this one.
    pub fn page_cursor(&self) -> String {
        ListPlace { created_at: self.segment.created_at, pid: self.partition.pid, offset: self.offset }.to_text()
    }
}

struct Source<'a> {
    queue: &'a Queue,
    partition: &'a Partition,
    progress: &'a PartitionProgress<'a>,
}

impl Source<'_> {
    fn visit<T>(
        &self,
        segment: &Stored,
        offset: Offset,
        frame: &Frame<'_>,
        visit: impl FnOnce(&StoredMessage<'_>) -> T,
    ) -> T {
        let transaction_id = &frame.transaction_id_text();
        let status = self.progress.status(offset, transaction_id);
        let Source { queue, partition, .. } = *self;
        visit(&StoredMessage { queue, partition, segment, offset, frame, transaction_id, status })
    }
}

/// Calls `visit` with the partition's newest message whose deduplication key is `transaction_id`. Returns `None` if the
/// partition has no message with this key.
pub fn one<T>(
    tables: &Tables,
    tenant: TenantId,
    partition_id: PartitionId,
    transaction_id: &str,
    visit: impl FnOnce(&StoredMessage<'_>) -> T,
) -> Result<Option<T>> {
    let Some((partition, queue)) = partition_of(tables, tenant, partition_id)? else { return Ok(None) };
    let Some(found) = find_message::find(tables, partition.pid, transaction_id)?.pop() else { return Ok(None) };
    let Some(segment) = segment::holding(tables, partition.pid, found.offset) else { return Ok(None) };
    let progress = PartitionProgress::read(tables, &queue, &subscription::one_per_name(tables, queue.qid), &partition);
    let source = Source { queue: &queue, partition: &partition, progress: &progress };
    let frame = segment.frame(found.offset)?;
    Ok(Some(source.visit(&segment, found.offset, &frame.as_frame(), visit)))
}

/// Calls `visit` with at most `max_rows` messages of a partition, in the order of their offsets, starting at
/// `from_offset`. Like a pop, it ends before a message that the calling statement cannot see.
pub fn in_order(
    tables: &Tables,
    tenant: TenantId,
    partition_id: PartitionId,
    from_offset: Offset,
    max_rows: usize,
    mut visit: impl FnMut(&StoredMessage<'_>),
) -> Result<()> {
    let caller = StatementSnapshot::of_caller();
    let Some((partition, queue)) = partition_of(tables, tenant, partition_id)? else { return Ok(()) };
    let progress = PartitionProgress::read(tables, &queue, &subscription::one_per_name(tables, queue.qid), &partition);
    let source = Source { queue: &queue, partition: &partition, progress: &progress };
    let from = from_offset.max(segment::trimmed(tables, partition.pid) + 1);
    let mut left = max_rows;
    if left == 0 {
        return Ok(());
    }
    let mut unflushed = Unflushed::default();
    overlap::walk(tables, partition.pid, from, Offset::MAX, |segment| {
        if !caller.sees(segment.origin) {
            return Ok(false);
        }
        unflushed.add(segment.origin);
        let opened = segment.open()?;
        for i in ((from - segment.base).max(0)..segment.frames).take(left) {
            let frame = segment.frame_of(&opened, i as usize)?;
            source.visit(&segment, segment.base + i, &frame, &mut visit);
            left -= 1;
        }
        Ok(left > 0)
    })?;
    unflushed.flush();
    Ok(())
}

/// Calls `visit` with the messages at these addresses (partition id and offset), in any order. Skips messages that do
/// not exist.
pub fn at(
    tables: &Tables,
    tenant: TenantId,
    addresses: &[(PartitionId, Offset)],
    mut visit: impl FnMut(&StoredMessage<'_>),
) -> Result<()> {
    let mut addresses = addresses.to_vec();
    addresses.sort_unstable();
    for in_partition in addresses.chunk_by(|one, next| one.0 == next.0) {
        let Some((partition, queue)) = partition_of(tables, tenant, in_partition[0].0)? else { continue };
        let groups = subscription::one_per_name(tables, queue.qid);
        let stored = |ids| delivery::leased_and_holding(tables, ids, in_partition.iter().map(|&(_, offset)| offset));
        let progress = PartitionProgress::read_with(tables, &queue, &groups, &partition, stored);
        let source = Source { queue: &queue, partition: &partition, progress: &progress };
        let mut rest = in_partition;
        while let Some(&(_, first)) = rest.first() {
            let Some(segment) = segment::holding(tables, partition.pid, first) else {
                rest = &rest[1..];
                continue;
            };
            let opened = segment.open()?;
            let (inside, later) = rest.split_at(rest.partition_point(|&(_, offset)| offset <= segment.end()));
            for &(_, offset) in inside {
                let frame = segment.frame_of(&opened, (offset - segment.base) as usize)?;
                source.visit(&segment, offset, &frame, &mut visit);
            }
            rest = later;
        }
    }
    Ok(())
}
