//! Implements the push option `unique_until`, which drops duplicates until the original is delivered or, alternatively,
//! until all groups are done with it.

use crate::broker::position::Consumer;
use crate::broker::position::parallel::taker_of;
use crate::broker::position::progress::{Readers, State};
use crate::broker::produce::message::{Push, TransactionPhase, UniqueUntil};
use crate::broker::storage::encryption::Opener;
use crate::broker::storage::find_message::{self, Found};
use crate::error::Result;
use crate::pg::rows::table::Tables;
use crate::tables::groups::group_cache;
use crate::tables::produce::duplicate_commit;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition::Partition;
use crate::tables::storage::{segment, transaction_id};
use queen_core::headers;
use queen_core::segment::transaction_hash;
use std::cell::LazyCell;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    /// The duplicate check runs without the partition's lock, so its result may be outdated when the pushing
    /// transaction commits.
    Push,
    /// The duplicate check runs under the partition's lock, just before the pushed message is stored.
    Append(TransactionPhase),
}

/// Returns the stored message, if any, that makes a new push with the same deduplication key a duplicate.
pub fn original(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    wanted: &str,
    until: UniqueUntil,
    caller: Caller,
) -> Result<Option<Found>> {
    let found = find_message::find(tables, partition.pid, wanted)?;
    Ok(first_original(tables, queue, partition, wanted, until, caller, &found))
}

/// Like [`original`], among these messages with the key.
fn first_original(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    wanted: &str,
    until: UniqueUntil,
    caller: Caller,
    found: &[Found],
) -> Option<Found> {
    if found.is_empty() {
        return None;
    }
    let groups = group_cache::of_queue(tables, queue.qid);
    let readers = Readers::of(tables, queue, partition, &groups);
    for &message in found {
        let offset = message.offset;
        // Several checks need a group's state, and each may stop at the first group.
        let states: Vec<_> =
            readers.all.iter().map(|reader| LazyCell::new(move || state_as_original(reader, offset))).collect();
        if readers.is_certain && states.iter().all(|state| matches!(**state, State::Settled)) {
            if caller != Caller::Push {
                transaction_id::give_up(tables, partition.pid, transaction_hash(wanted), offset);
            }
            continue;
        }
        let waits = || readers.all.iter().zip(&states).all(|(reader, state)| is_waiting(reader, offset, state));
        // The consumer of the original must see what this transaction has written. So a push is dropped only if nobody
        // can pop the original until the commit. Earlier checks are repeated then.
        let is_duplicate = match caller {
            _ if until == UniqueUntil::Settled => true,
            Caller::Push | Caller::Append(TransactionPhase::Running) => waits(),
            Caller::Append(TransactionPhase::Preparing) => false,
            Caller::Append(TransactionPhase::Committing) => {
                let is_wanted = || duplicate_commit::is_wanted(tables, partition.pid, offset);
                let is_held = waits() && !is_wanted() && readers.all.iter().all(|reader| reader.hold_back(offset));
                let still_waits = |reader: &Consumer<'_>| is_waiting(reader, offset, &reader.state_of(offset));
                let is_dropped = is_held && readers.all.iter().all(still_waits) && !is_wanted();
                if is_dropped {
                    duplicate_commit::insert(tables, partition.pid, offset);
                }
                is_dropped
            }
        };
        if is_duplicate {
            return Some(message);
        }
    }
    None
}

/// A group that reads a discarded message again will skip it, so that cannot do the work of a duplicate.
fn state_as_original(reader: &Consumer<'_>, offset: i64) -> State {
    let is_skipped = reader.substitutes().in_place(offset).is_some_and(|one| one.is_empty()) && !reader.is_parallel();
    if is_skipped { State::Settled } else { reader.state_of(offset) }
}

/// Returns whether no consumer of the group has started the message, which has this state.
fn is_waiting(reader: &Consumer<'_>, offset: i64, state: &State) -> bool {
    match state {
        State::Unsettled(delivery) if delivery.attempts > 0 => false,
        State::Settled => false,
        _ => taker_of(reader, offset).is_none(),
    }
}

/// Returns the message that makes a [due one](UniqueUntil::Due) a duplicate. The caller has locked the partition.
pub fn waiting_twin(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    wanted: &str,
    push: &Push<'_>,
) -> Result<Option<Found>> {
    let caller = Caller::Append(TransactionPhase::Running);
    let waiting =
        |found: &[Found]| first_original(tables, queue, partition, wanted, UniqueUntil::Started, caller, found);
    let found = find_message::find(tables, partition.pid, wanted)?;
    let (older, newest) = found.split_at(found.len().saturating_sub(1));
    // This forgets the settled ones.
    waiting(older);
    let Some(twin) = waiting(newest) else { return Ok(None) };
    let Some(stored) = segment::holding(tables, partition.pid, twin.offset) else { return Ok(None) };
    let frame = stored.frame(twin.offset)?;
    let frame = frame.as_frame();
    // A twin with another deadline may never run.
    let has_same_headers =
        headers::are_alike(frame.headers.and_then(|raw| str::from_utf8(raw).ok()), push.headers.as_deref());
    Ok((has_same_headers && Opener::new().open_for_list(frame.payload, frame.encrypted).0 == push.payload)
        .then_some(twin))
}

/// Returns the payload of a message. Without its key, it stays encrypted.
pub fn stored_payload(tables: &Tables, pid: i64, offset: i64) -> Result<Option<String>> {
    let Some(stored) = segment::holding(tables, pid, offset) else { return Ok(None) };
    let frame = stored.frame(offset)?;
    let frame = frame.as_frame();
    Ok(Some(Opener::new().open_for_list(frame.payload, frame.encrypted).0.into_owned()))
}
