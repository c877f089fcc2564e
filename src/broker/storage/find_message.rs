//! Finds messages by their transaction id, the text by which queen recognises a repeated push. A search for a message
//! is equally fast in small and in large partitions.

use crate::broker::storage::late_ids::{self, MAX_DELAY_TO_FIND_BY_TIME};
use crate::error::Result;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::storage::partition::{self, Partition};
use crate::tables::storage::{segment, stored_time, transaction_id};
use queen_core::id::{self, PartitionTag};
use queen_core::segment::{Frame, transaction_hash};
use queen_core::types::{MessageId, Offset, PartitionNo, QueueNo, Timestamp};

/// The offset, the id and the storage time of a message that was found by its transaction id.
#[derive(Clone, Copy, Debug)]
pub struct FoundMessage {
    pub offset: Offset,
    pub message_id: MessageId,
    pub created_at: Timestamp,
}

/// Returns the partition's messages that have the given transaction id, in order of offsets.
pub fn find(tables: &Tables, pid: PartitionNo, wanted: &str) -> Result<Vec<FoundMessage>> {
    search(tables, pid, wanted, |frame| frame.transaction_id_text() == wanted)
}

/// Returns the partition and offset of the queue's message with this id. Only for an id without a tag, as releases up
/// to 0.1.0 have stored them, does it try every partition.
pub fn in_queue(tables: &Tables, qid: QueueNo, message_id: MessageId) -> Result<Option<(Partition, Offset)>> {
    let Some(time) = id::time_of(message_id) else { return Ok(None) };
    let partitions: Box<dyn Iterator<Item = Partition>> = match PartitionTag::of(message_id) {
        Some(tag) => {
            // Of a million partitions, 15 share a tag. With so many keys, most get their messages soon after they begin.
            let mut tagged = partition::with_tag(tables, qid, tag);
            tagged.sort_by_key(|partition| partition.created_at.distance_from(time));
            Box::new(tagged.into_iter())
        }
        None => Box::new(partition::all(tables, qid)),
    };
    let wanted = id::format(message_id);
    for partition in partitions {
        if let Some(found) = search(tables, partition.pid, &wanted, |frame| frame.id == message_id)?.pop() {
            return Ok(Some((partition, found.offset)));
        }
    }
    Ok(None)
}

/// Returns the partition's messages that have the given transaction id or message id, in order of offsets.
pub fn find_by_any_id(tables: &Tables, pid: PartitionNo, wanted: &str) -> Result<Vec<FoundMessage>> {
    let message_id = id::parse_canonical(wanted);
    search(tables, pid, wanted, |frame| Some(frame.id) == message_id || frame.transaction_id_text() == wanted)
}

/// Returns whether the message is still stored at `offset`.
pub fn is_at(tables: &Tables, pid: PartitionNo, offset: Offset, message_id: MessageId) -> Result<bool> {
    let Some(stored) = segment::holding(tables, pid, offset) else { return Ok(false) };
    Ok(stored.frame(offset)?.as_frame().id == message_id)
}

/// Returns the messages with the given transaction id or message id that pass the filter `matches`, sorted by offset.
fn search(
    tables: &Tables,
    pid: PartitionNo,
    wanted: &str,
    matches: impl Fn(&Frame<'_>) -> bool,
) -> Result<Vec<FoundMessage>> {
    let mut offsets = transaction_id::candidates(tables, pid, transaction_hash(wanted));
    if let Some(message_id) = id::parse_canonical(wanted)
        && let Some(time) = id::time_of(message_id)
    {
        match segment::find_by_id(tables, pid, message_id, time, time + MAX_DELAY_TO_FIND_BY_TIME)? {
            Some(offset) => offsets.push(offset),
            None => offsets.extend(late_ids::find_in_block(tables, pid, message_id)?),
        }
    }
    offsets.sort_unstable();
    offsets.dedup();
    let mut found = Vec::new();
    for offset in offsets {
        let Some(stored) = segment::holding(tables, pid, offset) else { continue };
        let frame = stored.frame(offset)?;
        let frame = frame.as_frame();
        if matches(&frame) {
            found.push(FoundMessage { offset, message_id: frame.id, created_at: stored.created_at });
        }
    }
    Ok(found)
}

/// Returns the stored message that a new push with this transaction id (deduplication key) would duplicate. Ignores
/// messages that were stored before the time `since`.
pub fn duplicate(tables: &Tables, pid: PartitionNo, wanted: &str, since: Timestamp) -> Result<Option<FoundMessage>> {
    let is_recent =
        |found: &FoundMessage| stored_time::of(tables, pid, found.offset, found.created_at, clock::now()) >= since;
    Ok(find(tables, pid, wanted)?.into_iter().find(is_recent))
}

/// Returns the offset of the last settled message whose unique key was used again, so that [`find`] misses it.
pub fn former_owner(tables: &Tables, pid: PartitionNo, key: &str) -> Option<Offset> {
    transaction_id::last_given_up(tables, pid, transaction_hash(key))
}
