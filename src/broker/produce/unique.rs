//! Implements the push option `unique_until`, which drops duplicates until the original is delivered or, alternatively,
//! until all groups are done with it.

use crate::broker::position::Consumer;
use crate::broker::position::parallel::taker_of;
use crate::broker::position::progress::{Readers, State};
use crate::broker::produce::kept_duplicates::{self, Original};
use crate::broker::produce::message::{Push, TransactionPhase, UniqueUntil};
use crate::broker::storage::encryption::Opener;
use crate::broker::storage::find_message::{self, FoundMessage};
use crate::error::Result;
use crate::pg::rows::table::Tables;
use crate::tables::groups::group_cache;
use crate::tables::outcomes::outcome;
use crate::tables::produce::duplicate_commit;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition::Partition;
use crate::tables::storage::{segment, transaction_id};
use queen_core::headers;
use queen_core::jobs::outcome::Outcome;
use queen_core::segment::transaction_hash;
use queen_core::types::{Offset, PartitionNo};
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
) -> Result<Option<FoundMessage>> {
    let found = find_message::find(tables, partition.pid, wanted)?;
    Ok(first_original(tables, queue, partition, wanted, until, caller, &found))
}

/// Like [`original`], for a push that is about to be stored.
pub fn original_at_append(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    push: &Push<'_>,
    until: UniqueUntil,
    phase: TransactionPhase,
) -> Result<Option<Original>> {
    let kept = kept_duplicates::original_of_push(push);
    let suffices = |kept| kept_original_suffices(tables, queue, partition, kept, phase);
    // The search takes the key from an ended original, which later calls of the transaction may still need. A commit
    // searches first, because most originals still wait.
    let is_running = phase == TransactionPhase::Running;
    if is_running && kept.map_or(Ok(false), suffices)? {
        return Ok(kept);
    }
    let key = push.transaction_id.as_deref().unwrap_or_default();
    let with_key = find_message::find(tables, partition.pid, key)?;
    let found = (kept.and_then(|_| stored_successor(tables, partition, push, &with_key)))
        .or_else(|| first_original(tables, queue, partition, key, until, Caller::Append(phase), &with_key))
        .map(Original::from);
    // A kept duplicate stays with its original, even if a later push has taken over the key.
    Ok(if !is_running && found != kept && kept.map_or(Ok(false), suffices)? { kept } else { found })
}

/// Returns the last of these messages that this transaction has pushed after `push`, which must not be stored behind it.
fn stored_successor(
    tables: &Tables,
    partition: &Partition,
    push: &Push<'_>,
    with_key: &[FoundMessage],
) -> Option<FoundMessage> {
    let is_own = |offset| segment::at_or_before(tables, partition.pid, offset).is_some_and(|head| head.origin.is_own());
    with_key.iter().copied().rfind(|one| push.id.is_some_and(|id| id < one.message_id) && is_own(one.offset))
}

/// Like [`original`], among these messages with the key.
fn first_original(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    wanted: &str,
    until: UniqueUntil,
    caller: Caller,
    found: &[FoundMessage],
) -> Option<FoundMessage> {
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
        if until == UniqueUntil::Settled || may_drop_duplicate(tables, partition, &readers.all, offset, caller, waits) {
            return Some(message);
        }
    }
    None
}

/// Returns whether the message at `offset` can do the work of a duplicate that is unique until it starts. `waits` tells
/// whether it waits for all of the `readers`.
///
/// The consumer of the original must see what this transaction has written. So a push is dropped only if nobody can pop the
/// original until the commit. Earlier checks are repeated then.
fn may_drop_duplicate(
    tables: &Tables,
    partition: &Partition,
    readers: &[Consumer<'_>],
    offset: Offset,
    caller: Caller,
    waits: impl Fn() -> bool,
) -> bool {
    match caller {
        Caller::Push | Caller::Append(TransactionPhase::Running) => waits(),
        Caller::Append(TransactionPhase::Preparing) => false,
        Caller::Append(TransactionPhase::Committing) => {
            let is_wanted = || duplicate_commit::is_wanted(tables, partition.pid, offset);
            let is_held = waits() && !is_wanted() && readers.iter().all(|reader| reader.hold_back(offset));
            let is_dropped = is_held && waits_for_all(readers, offset) && !is_wanted();
            if is_dropped {
                duplicate_commit::insert(tables, partition.pid, offset);
            }
            is_dropped
        }
    }
}

fn waits_for_all(readers: &[Consumer<'_>], offset: Offset) -> bool {
    readers.iter().all(|reader| is_waiting(reader, offset, &state_as_original(reader, offset)))
}

/// Returns whether the original of a [kept duplicate](kept_duplicates) can do its work for each group for which this
/// transaction has not ended it. For the other groups, storing the duplicate would undo the cancel.
fn kept_original_suffices(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    Original { message_id, offset }: Original,
    phase: TransactionPhase,
) -> Result<bool> {
    let groups = group_cache::of_queue(tables, queue.qid);
    let (ended, others): (Vec<_>, Vec<_>) = Readers::of(tables, queue, partition, &groups)
        .all
        .into_iter()
        .partition(|reader| has_ended_here(reader, offset));
    if !ended.is_empty() && others.is_empty() {
        return Ok(true);
    }
    let waits = || waits_for_all(&others, offset);
    Ok(find_message::is_at(tables, partition.pid, offset, message_id)?
        && may_drop_duplicate(tables, partition, &others, offset, Caller::Append(phase), waits))
}

/// Returns whether the original of a kept duplicate has stopped waiting, without this transaction having ended it.
pub fn has_started(tables: &Tables, queue: &Queue, partition: &Partition, Original { offset, .. }: Original) -> bool {
    let groups = group_cache::of_queue(tables, queue.qid);
    let readers = Readers::of(tables, queue, partition, &groups).all;
    !readers.iter().any(|reader| has_ended_here(reader, offset)) && !waits_for_all(&readers, offset)
}

/// An expiry does not count, because the duplicate has a deadline of its own.
fn has_ended_here(reader: &Consumer<'_>, offset: Offset) -> bool {
    let (gid, pid) = reader.ids();
    outcome::find_own(reader.tables, gid, pid, offset).is_some_and(|outcome| outcome != Outcome::Expired)
}

/// A group that reads a discarded message again will skip it, so that cannot do the work of a duplicate.
fn state_as_original(reader: &Consumer<'_>, offset: Offset) -> State {
    let is_skipped = reader.substitutes().in_place(offset).is_some_and(|one| one.is_empty()) && !reader.is_parallel();
    if is_skipped { State::Settled } else { reader.state_of(offset) }
}

/// Returns whether no consumer of the group has started the message, which has this state.
fn is_waiting(reader: &Consumer<'_>, offset: Offset, state: &State) -> bool {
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
) -> Result<Option<FoundMessage>> {
    let caller = Caller::Append(TransactionPhase::Running);
    let waiting =
        |found: &[FoundMessage]| first_original(tables, queue, partition, wanted, UniqueUntil::Started, caller, found);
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
pub fn stored_payload(tables: &Tables, pid: PartitionNo, offset: Offset) -> Result<Option<String>> {
    let Some(stored) = segment::holding(tables, pid, offset) else { return Ok(None) };
    let frame = stored.frame(offset)?;
    let frame = frame.as_frame();
    Ok(Some(Opener::new().open_for_list(frame.payload, frame.encrypted).0.into_owned()))
}
