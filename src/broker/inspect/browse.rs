//! Reads stored messages without consuming them.

use crate::broker::inspect::status::{MessageStatus, PartitionProgress};
use crate::broker::storage::find_message;
use crate::broker::storage::partitions::partition_of;
use crate::error::Result;
use crate::pg::commit::early_release::Unflushed;
use crate::pg::commit::statement_snapshot::StatementSnapshot;
use crate::pg::rows::index_scan::Visibility;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letter;
use crate::tables::delivery;
use crate::tables::overlap;
use crate::tables::partition::{self, Partition};
use crate::tables::queue::{self, Queue};
use crate::tables::segment::{self, Stored};
use crate::tables::subscription::{self, Subscription};
use queen_core::segment::Frame;
use std::collections::{BinaryHeap, HashMap, HashSet};
use std::ops::ControlFlow;
use std::rc::Rc;

pub struct StoredMessage<'a> {
    pub queue: &'a Queue,
    pub partition: &'a Partition,
    pub segment: &'a Stored,
    pub offset: i64,
    pub frame: &'a Frame<'a>,
    pub transaction_id: &'a str,
    pub status: MessageStatus,
}

impl StoredMessage<'_> {
    /// Returns the pagination token with which a client lists the messages after this one.
    pub fn page_cursor(&self) -> String {
        // Pad the token's numbers with zeros, so that pagination tokens sort in the same order as their messages.
        format!("{:016x}-{:016x}-{:016x}", self.segment.created_at, self.partition.pid, self.offset)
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
        offset: i64,
        frame: &Frame<'_>,
        visit: impl FnOnce(&StoredMessage<'_>) -> T,
    ) -> T {
        let transaction_id = &frame.transaction_id_text();
        let status = self.progress.status(offset, transaction_id);
        let Source { queue, partition, .. } = *self;
        visit(&StoredMessage { queue, partition, segment, offset, frame, transaction_id, status })
    }
}

/// The key by which [`newest_first`] sorts messages: creation time, partition id and offset.
#[derive(Clone, Copy)]
pub struct Place {
    pub created_at: i64,
    pub pid: i64,
    pub offset: i64,
}

impl Place {
    /// Parses a pagination token that [`StoredMessage::page_cursor`] has returned.
    pub fn parse(text: &str) -> Option<Place> {
        let mut numbers = text.split('-').map(|number| i64::from_str_radix(number, 16).ok());
        let place = Place { created_at: numbers.next()??, pid: numbers.next()??, offset: numbers.next()?? };
        numbers.next().is_none().then_some(place)
    }
}

/// Selects messages for [`newest_first`].
pub struct MessageFilter<'a> {
    pub queue: Option<&'a str>,
    pub partition: Option<&'a str>,
    pub partition_ids: Option<HashSet<u128>>,
    /// Selects only messages stored at or after this time.
    pub from: i64,
    /// Selects only messages stored before this time. The value `i64::MAX` means that there is no upper time limit.
    pub to: i64,
    /// Selects only messages that follow this one, the last message of the previous page of results.
    pub after: Option<Place>,
    pub status: Option<MessageStatus>,
    pub skip: usize,
    pub max_rows: usize,
}

/// Calls `visit` with at most `max_rows` messages that match the filter, newest first, until `visit` returns
/// [`ControlFlow::Break`].
pub fn newest_first(
    tables: &Tables,
    tenant: u128,
    filter: &MessageFilter<'_>,
    mut visit: impl FnMut(&StoredMessage<'_>) -> ControlFlow<()>,
) -> Result<()> {
    let mut readers = readers(tables, tenant, filter)?;
    // A heap of the partitions that still have messages to list. The heap's top is the partition with the newest
    // message that has not been listed yet.
    let mut next: BinaryHeap<(i64, i64, usize)> =
        readers.iter().enumerate().map(|(n, reader)| (reader.segment.created_at, reader.partition.pid, n)).collect();
    let (mut skipped, mut visited) = (0, 0);
    while visited < filter.max_rows
        && let Some((_, pid, n)) = next.pop()
    {
        let reader = &mut readers[n];
        let progress = match &mut reader.progress {
            Some(progress) => progress,
            none => none.insert(PartitionProgress::read(tables, &reader.queue, &reader.groups, &reader.partition)),
        };
        let mut offsets: Vec<i64> = (reader.segment.base..=reader.segment.end).rev().collect();
        match filter.status {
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
            let source = Source { queue: &reader.queue, partition: &reader.partition, progress };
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
        if reader.go_back(tables) {
            next.push((reader.segment.created_at, pid, n));
        }
    }
    Ok(())
}

/// Reads a partition's segments (table rows of consecutive messages), newest first.
struct BackwardReader<'t> {
    queue: Rc<Queue>,
    groups: Rc<[Subscription]>,
    partition: Partition,
    /// How far each consumer group has processed the partition, or `None` until this reader first needs to know.
    progress: Option<PartitionProgress<'t>>,
    /// Offsets of all dead letters of the partition, or `None` until this reader first needs them.
    dead_letters: Option<HashSet<i64>>,
    from: i64,
    segment: segment::Head,
}

/// Returns a reader for each partition that has messages in the time range of the filter.
fn readers<'t>(tables: &'t Tables, tenant: u128, filter: &MessageFilter<'_>) -> Result<Vec<BackwardReader<'t>>> {
    let queues = match filter.queue {
        Some(name) => queue::find(tables, tenant, name)?.into_iter().collect(),
        None => queue::of_tenant(tables, tenant)?,
    };
    let mut partitions_by_id: HashMap<i64, Vec<Partition>> = HashMap::new();
    for partition in filter.partition_ids.iter().flatten().filter_map(|&id| partition::by_id(tables, id)) {
        partitions_by_id.entry(partition.qid).or_default().push(partition);
    }
    let mut readers = Vec::new();
    for queue in queues {
        let selected = partitions_by_id.remove(&queue.qid);
        if filter.partition_ids.is_some() && selected.is_none() {
            continue;
        }
        let qid = queue.qid;
        let groups: Rc<[Subscription]> = subscription::one_per_name(tables, qid).into();
        let queue = Rc::new(queue);
        let add = |partition: Partition| {
            let Some(segment) = last_segment(tables, &partition, filter) else { return };
            let (queue, groups, from) = (queue.clone(), groups.clone(), filter.from);
            readers.push(BackwardReader {
                queue,
                groups,
                partition,
                progress: None,
                dead_letters: None,
                from,
                segment,
            });
        };
        if let Some(partitions) = selected {
            let has_name = |partition: &Partition| filter.partition.is_none_or(|name| partition.name == name);
            partitions.into_iter().filter(has_name).for_each(add);
            continue;
        }
        if let Some(name) = filter.partition {
            partition::find(tables, qid, name).into_iter().for_each(add);
            continue;
        }
        partition::all(tables, qid).for_each(add);
    }
    Ok(readers)
}

/// Returns a partition's newest segment (table row of messages) in the time range that `filter` selects.
fn last_segment(tables: &Tables, partition: &Partition, filter: &MessageFilter<'_>) -> Option<segment::Head> {
    // The previous page of results may have ended among the messages of one table row, so include that row's creation
    // time in the time range to list.
    let to =
        filter.after.map_or(i64::MAX, |after| after.created_at.saturating_add(i64::from(partition.pid <= after.pid)));
    let to = filter.to.min(to);
    let after_range = if to < i64::MAX { segment::first_since(tables, partition.pid, to) } else { None };
    let last = match after_range {
        Some(base) => base - 1,
        None => segment::tail(tables, partition.pid, Visibility::CommittedNow).offset,
    };
    let mut segment = segment::at_or_before(tables, partition.pid, last)?;
    if let Some(after) =
        filter.after.filter(|after| (after.created_at, after.pid) == (segment.created_at, partition.pid))
    {
        segment.end = segment.end.min(after.offset - 1);
    }
    (segment.created_at >= filter.from).then_some(segment)
}

impl BackwardReader<'_> {
    /// Moves on to the partition's next older segment (row with messages). Returns `false` if the partition has no
    /// older segment in the requested time range.
    fn go_back(&mut self, tables: &Tables) -> bool {
        match segment::at_or_before(tables, self.partition.pid, self.segment.base - 1) {
            Some(segment) if segment.created_at >= self.from => {
                self.segment = segment;
                true
            }
            _ => false,
        }
    }
}

/// Calls `visit` with the partition's newest message whose deduplication key is `transaction_id`. Returns `None` if the
/// partition has no message with this key.
pub fn one<T>(
    tables: &Tables,
    tenant: u128,
    partition_id: u128,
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
    tenant: u128,
    partition_id: u128,
    from_offset: i64,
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
    overlap::walk(tables, partition.pid, from, i64::MAX, |segment| {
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
    tenant: u128,
    addresses: &[(u128, i64)],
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
