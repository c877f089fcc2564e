//! Lists in `transaction_id` the messages that were stored too late for a search by the time in their id.
//!
//! A push is late if it has waited for its partition, and a row for each message would make the next push wait even
//! longer. So neighbours whose ids are in one block share a row, which leads to their segment. Releases up to 0.1.0 have
//! written a row for each message.

use crate::error::Result;
use crate::pg::rows::table::Tables;
use crate::tables::storage::segment::{self, Stored};
use crate::tables::storage::transaction_id;
use queen_core::id;
use queen_core::segment::{Segment, transaction_hash};
use queen_core::types::{MessageId, Micros, Offset, PartitionNo, Timestamp};
use xxhash_rust::xxh3::xxh3_64;

/// A search by message id reads the messages stored up to this long after the timestamp in the id. The
/// lookup table `transaction_id` lists the messages that a search by timestamp cannot find: those stored more than 10
/// ms after their id was generated, and those whose producer chose their transaction id.
pub const MAX_DELAY_TO_FIND_BY_TIME: Micros = Micros::from_millis(10);

/// Returns whether a message was stored so soon after the timestamp in its id that a search by this timestamp finds it.
fn is_found_by_time(message_id: MessageId, created_at: Timestamp) -> bool {
    id::time_of(message_id).is_some_and(|t| (Micros::ZERO..=MAX_DELAY_TO_FIND_BY_TIME).contains(&(created_at - t)))
}

/// The ids of a block differ only in this many low bits. Stored rows depend on it.
const BLOCK_BITS: u32 = 10;

fn block_hash(message_id: MessageId) -> u64 {
    xxh3_64(&message_id.block(BLOCK_BITS).to_le_bytes())
}

fn own_hash(message_id: MessageId) -> u64 {
    transaction_hash(&id::format(message_id))
}

/// Returns offset and id of the late messages among those of a segment.
fn late(base: Offset, ids: impl Iterator<Item = MessageId>, created_at: Timestamp) -> Vec<(Offset, MessageId)> {
    base.onward().zip(ids).filter(|&(_, id)| !is_found_by_time(id, created_at)).collect()
}

fn blocks(messages: &[(Offset, MessageId)]) -> impl Iterator<Item = &[(Offset, MessageId)]> {
    messages.chunk_by(|(_, a), (_, b)| a.block(BLOCK_BITS) == b.block(BLOCK_BITS))
}

/// Inserts the rows for a new segment, whose messages have these `ids`.
pub fn insert(
    tables: &Tables,
    pid: PartitionNo,
    base: Offset,
    ids: impl Iterator<Item = MessageId>,
    created_at: Timestamp,
) {
    for block in blocks(&late(base, ids, created_at)) {
        match *block {
            [(offset, id)] => transaction_id::insert(tables, pid, own_hash(id), offset),
            [(offset, id), ..] => transaction_id::insert(tables, pid, block_hash(id), offset),
            [] => {}
        }
    }
}

/// Deletes the rows of a segment, whichever release has written them.
pub fn delete(tables: &Tables, stored: &Stored, parsed: &Segment<'_>) {
    for block in blocks(&late(stored.base, (0..parsed.len()).filter_map(|i| parsed.id(i)), stored.created_at)) {
        if let [(offset, id), _, ..] = *block {
            transaction_id::delete(tables, stored.pid, block_hash(id), offset);
        }
        for &(offset, id) in block {
            transaction_id::delete(tables, stored.pid, own_hash(id), offset);
        }
    }
}

/// Returns the offset of a message that shares its row. A row of its own is found like that of a transaction id.
pub fn find_in_block(tables: &Tables, pid: PartitionNo, message_id: MessageId) -> Result<Option<Offset>> {
    for offset in transaction_id::candidates(tables, pid, block_hash(message_id)) {
        let Some(stored) = segment::holding(tables, pid, offset) else { continue };
        let parsed = stored.parse()?;
        if let Some(i) = (0..parsed.len()).find(|&i| parsed.id(i) == Some(message_id)) {
            return Ok(Some(stored.base + i as i64));
        }
    }
    Ok(None)
}
