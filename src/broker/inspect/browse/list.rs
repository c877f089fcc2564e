//! Merges the messages of many partitions, newest first. A partition has a reader only from its first listed segment to
//! its last one.

use super::candidates::{Candidates, ListedQueue};
use super::{MessageFilter, Source, StoredMessage};
use crate::broker::inspect::status::{MessageStatus, PartitionProgress};
use crate::error::Result;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition::{self, Partition};
use crate::tables::storage::segment;
use queen_core::types::{Offset, PartitionNo, TenantId, Timestamp};
use std::collections::{BTreeMap, HashSet};
use std::ops::ControlFlow;

/// Calls `visit` with at most `max_rows` messages that match the filter, newest first, until `visit` returns
/// [`ControlFlow::Break`].
pub fn newest_first(
    tables: &Tables,
    tenant: TenantId,
    filter: &MessageFilter<'_>,
    mut visit: impl FnMut(&StoredMessage<'_>) -> ControlFlow<()>,
) -> Result<()> {
    let candidates = Candidates::find(tables, tenant, filter)?;
    let mut unopened = candidates.newest_first().peekable();
    let mut readers: BTreeMap<(Timestamp, PartitionNo), BackwardReader<'_>> = BTreeMap::new();
    let (mut skipped, mut visited) = (0, 0);
    while visited < filter.max_rows {
        while let Some(next) = unopened.next_if(|next| Some(next) > readers.keys().next_back()) {
            readers.extend(BackwardReader::open(tables, &candidates, filter, next).map(BackwardReader::with_sort_key));
        }
        let Some((_, mut reader)) = readers.pop_last() else { break };
        let progress = &reader.progress;
        let mut offsets: Vec<Offset> = reader.segment.base.through(reader.segment.end).rev().collect();
        match filter.status {
            Some(MessageStatus::DeadLetter) if !progress.has_dead_letters => continue,
            Some(MessageStatus::DeadLetter) => {
                let dead_letters = reader.dead_letters.get_or_insert_with(|| dead_letter::offsets(reader.partition.id));
                offsets.retain(|offset| dead_letters.contains(offset));
            }
            Some(status) => offsets.retain(|&offset| progress.status_by_offset(offset) == status),
            None => {}
        }
        // To filter messages by their status in a partition with dead letters, decode each message, because its offset
        // does not show whether it became a dead letter.
        let must_read =
            progress.has_dead_letters && filter.status.is_some_and(|status| status != MessageStatus::DeadLetter);
        if !must_read {
            let skip = offsets.len().min(filter.skip - skipped);
            offsets.drain(..skip);
            skipped += skip;
            offsets.truncate(filter.max_rows - visited);
        }
        // Skip the segment if retention has deleted it since this listing found it.
        if !offsets.is_empty()
            && let Some(segment) = segment::holding(tables, reader.partition.pid, reader.segment.base)
        {
            let source = Source { queue: reader.queue, partition: &reader.partition, progress };
            let opened = segment.open()?;
            for offset in offsets {
                let frame = segment.frame_of(&opened, (offset - segment.base) as usize)?;
                let flow = source.visit(&segment, offset, &frame, |message| {
                    if filter.status.is_some_and(|status| status != message.status) {
                        return ControlFlow::Continue(());
                    }
                    if skipped < filter.skip {
                        skipped += 1;
                        return ControlFlow::Continue(());
                    }
                    visited += 1;
                    visit(message)
                });
                if flow.is_break() {
                    return Ok(());
                }
                if visited == filter.max_rows {
                    break;
                }
            }
        }
        readers.extend(reader.go_back(tables, filter.from).map(BackwardReader::with_sort_key));
    }
    Ok(())
}

/// Reads a partition's segments, newest first.
struct BackwardReader<'a> {
    queue: &'a Queue,
    partition: Partition,
    progress: PartitionProgress<'a>,
    /// Offsets of all dead letters of the partition, or `None` until this reader first needs them.
    dead_letters: Option<HashSet<Offset>>,
    segment: segment::Head,
}

impl<'a> BackwardReader<'a> {
    /// Leaves out what was pushed after `time`, because the list has passed its place. Returns `None` if the messages
    /// were deleted meanwhile.
    fn open(
        tables: &'a Tables,
        candidates: &'a Candidates<'_>,
        filter: &MessageFilter<'_>,
        (time, pid): (Timestamp, PartitionNo),
    ) -> Option<Self> {
        let segment = filter.last_segment(tables, pid, time)?;
        let partition = partition::by_pid(tables, pid)?;
        let ListedQueue { queue, groups } = candidates.queues.get(&partition.qid)?;
        let progress = PartitionProgress::read(tables, queue, groups, &partition);
        Some(Self { queue, partition, progress, dead_letters: None, segment })
    }

    /// Moves on to the next older segment, unless none was stored at or after the time `from`.
    fn go_back(self, tables: &Tables, from: Timestamp) -> Option<Self> {
        let segment = segment::at_or_before(tables, self.partition.pid, self.segment.base - 1)?;
        (segment.created_at >= from).then_some(Self { segment, ..self })
    }

    fn with_sort_key(self) -> ((Timestamp, PartitionNo), Self) {
        ((self.segment.created_at, self.partition.pid), self)
    }
}
