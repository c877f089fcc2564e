//! Finds out whether a replay would come after newer messages of its key.
//!
//! A message's **first place** is its offset, or for a group's own replay that of the original. A dead letter is
//! **overtaken** if its group has handled a message with a later first place.

use crate::broker::dead_letters::replay::Destination;
use crate::broker::position::{Consumer, ConsumerRows, Position, blocked};
use crate::broker::storage::partitions::partition_of;
use crate::error::Result;
use crate::pg::process::{interrupts, report};
use crate::pg::rows::index_scan::Visibility;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter_place::{self, Place};
use crate::tables::dead_letters::dead_letter_record::Record;
use crate::tables::groups::{ignored_event, subscription};
use crate::tables::outcomes::outcome;
use crate::tables::position::cursor::Cursor;
use crate::tables::storage::segment::{self, Stored};
use queen_core::replay::replay_headers::has_replay_prefix;
use queen_core::types::{DeadLetterId, MessageId, Offset, TenantId};
use serde_json::Value;

/// The partitions of one call share so many handled messages that are counted one by one.
const MAX_COUNTED: usize = 10_000;
/// Without these limits, moving a key's dead letters one by one would take quadratic time.
const FOR_WARNING: Budget = Budget { steps: 200, replays: 5, originals: 1 };

/// How far a search may read.
#[derive(Clone, Copy)]
struct Budget {
    steps: usize,
    replays: usize,
    originals: usize,
}

/// The messages in a range of offsets that a group has handled, or may still handle.
struct Found {
    /// Their first places, sorted.
    places: Vec<Offset>,
    /// The search has not read the offsets up to here, because they are deleted or its budget has ended.
    unread_upto: Offset,
}

impl Found {
    fn count_after(&self, place: Offset) -> i64 {
        count_after(&self.places, place)
    }
}

fn count_after(sorted: &[Offset], offset: Offset) -> i64 {
    (sorted.len() - sorted.partition_point(|&other| other <= offset)) as i64
}

/// Counts the offsets behind `after` and up to `upto` that have no dead letter.
fn count_without_dead(dead: &[Offset], after: Offset, upto: Offset) -> i64 {
    if upto <= after { 0 } else { upto - after - (count_after(dead, after) - count_after(dead, upto)) }
}

/// Returns the overtaken ones of these dead letters, each with the number of newer messages.
pub fn overtaken(tenant: TenantId, ids: &[DeadLetterId]) -> Result<Vec<(DeadLetterId, i64)>> {
    let (tables, places) = (Tables::default(), dead_letter_place::of(ids));
    let keys: Vec<_> = places.chunk_by(|a, b| (a.partition_id, &a.group) == (b.partition_id, &b.group)).collect();
    // One handled original has overtaken everything before it, so the budget limits only the precision of the counts.
    let budget = Budget { steps: usize::MAX, replays: usize::MAX, originals: MAX_COUNTED.div_ceil(keys.len().max(1)) };
    let mut overtaken = Vec::new();
    for letters in keys {
        interrupts::check();
        let Some((rows, cursor)) = ordered_reader(&tables, tenant, &letters[0])? else { continue };
        let consumer = rows.consumer(&tables);
        let letters = letters.iter().filter(|letter| cursor.blocked_by != Some(letter.dlq_id));
        let letters: Vec<_> = letters.map(|letter| (letter.dlq_id, place_of(&consumer, letter))).collect();
        let Some(oldest) = letters.iter().map(|&(_, place)| place).min() else { continue };
        let found = search(&consumer, oldest, cursor.committed, budget);
        let dead =
            (found.unread_upto > oldest).then(|| dead_offsets(&consumer, usize::MAX)).flatten().unwrap_or_default();
        let newer = |place| found.count_after(place) + count_without_dead(&dead, place, found.unread_upto);
        overtaken.extend(letters.iter().map(|&(id, place)| (id, newer(place))).filter(|&(_, newer)| newer > 0));
    }
    Ok(overtaken)
}

/// Returns a warning if the replay of this dead letter would break the order of its key. Ask before the replay.
pub fn warning(record: &Record, to: Destination<'_>) -> Result<Option<&'static str>> {
    if to.queue.is_some_and(|name| name != record.queue) || to.partition.is_some_and(|name| name != record.partition) {
        return Ok(None);
    }
    let (tables, letter) = (Tables::default(), Place::from(record));
    let Some((rows, cursor)) = ordered_reader(&tables, record.tenant, &letter)? else { return Ok(None) };
    let (consumer, pid) = (rows.consumer(&tables), rows.partition.pid);
    // A leased message may yet be completed, and its replay then comes last.
    let leased_upto = cursor.lease.as_ref().filter(|_| !cursor.is_held_up()).map(|lease| lease.batch_end);
    let is_ahead = || consumer.place_ahead(record.offset) > leased_upto;
    if cursor.blocked_by == Some(record.id)
        || blocked::reserved_place(consumer.substitutes(), record.id, record.offset).is_some()
        || is_ahead()
    {
        return Ok(None);
    }
    let place = place_of(&consumer, &letter);
    let has_newer = |after, upto| search(&consumer, after, upto, FOR_WARNING).count_after(place) > 0;
    let deleted_upto = segment::trimmed(&tables, pid).min(cursor.committed);
    let had_newer = || {
        dead_offsets(&consumer, FOR_WARNING.steps)
            .is_some_and(|dead| count_without_dead(&dead, place, deleted_upto) > 0)
    };
    Ok(if has_newer(place, cursor.committed) {
        Some("the replay is out of order: its group has already handled newer messages of the same key")
    } else if has_newer(cursor.committed.max(place), segment::tail(&tables, pid, Visibility::CommittedNow).offset) {
        Some("the replay is out of order: newer messages of the same key wait before it")
    } else if deleted_upto > place && had_newer() {
        Some(
            "the replay may be out of order: its group is past newer messages of the same key, which retention has deleted",
        )
    } else {
        None
    })
}

/// Raises a [`warning`], and adds it to the replay's answer.
pub fn report(warning: Option<&str>, answer: &mut Value) {
    if let Some(warning) = warning {
        report::warning!("{warning}");
        answer["warning"] = warning.into();
    }
}

/// Returns `None` unless the dead letter's group reads its partition in order.
fn ordered_reader(tables: &Tables, tenant: TenantId, letter: &Place) -> Result<Option<(ConsumerRows, Cursor)>> {
    let Some((partition, queue)) = partition_of(tables, tenant, letter.partition_id)? else { return Ok(None) };
    let Some(group) = subscription::find(tables, queue.qid, &letter.group) else { return Ok(None) };
    let rows = ConsumerRows { queue, partition, group };
    Ok(match rows.consumer(tables).position() {
        Position::Ordered(cursor) => Some((rows, cursor)),
        Position::Parallel(_) | Position::Unread => None,
    })
}

fn place_of(consumer: &Consumer<'_>, letter: &Place) -> Offset {
    if letter.may_be_replay { place_of_replay(consumer, letter.message_id, letter.offset) } else { letter.offset }
}

/// An original whose offset is unknown was deleted, so it lies before all stored messages.
fn place_of_replay(consumer: &Consumer<'_>, message_id: MessageId, offset: Offset) -> Offset {
    dead_letter_place::first_offset(consumer.partition.id, &consumer.group.name, message_id, offset)
        .unwrap_or_else(|| segment::trimmed(consumer.tables, consumer.partition.pid).min(offset))
}

fn dead_offsets(consumer: &Consumer<'_>, limit: usize) -> Option<Vec<Offset>> {
    dead_letter_place::offsets(consumer.tables, consumer.partition.id, &consumer.group.name, limit)
}

/// Reads the stored messages behind `after` and up to `upto`, the newest first.
fn search(consumer: &Consumer<'_>, after: Offset, upto: Offset, mut budget: Budget) -> Found {
    let (tables, (gid, pid)) = (consumer.tables, consumer.ids());
    let after = after.max(segment::trimmed(tables, pid));
    let mut found = Found { places: Vec::new(), unread_upto: upto };
    let mut loaded: Option<Stored> = None;
    while found.unread_upto > after && budget.steps > 0 && budget.replays > 0 && budget.originals > 0 {
        interrupts::check();
        budget.steps -= 1;
        let offset = found.unread_upto;
        let unhandled_from = outcome::holding(tables, gid, pid, offset).map(|(first, _)| first);
        found.unread_upto = unhandled_from.unwrap_or(offset) - 1;
        if unhandled_from.is_some() || is_left_out(consumer, offset) {
            continue;
        }
        loaded = loaded.filter(|stored| stored.base <= offset).or_else(|| segment::holding(tables, pid, offset));
        // Neither a hole nor a damaged neighbour may stop a replay.
        let Some(Ok(frame)) = loaded.as_ref().map(|stored| stored.frame(offset)) else { continue };
        let frame = frame.as_frame();
        let transaction_id = frame.transaction_id_text();
        // Releases up to 0.2.0 have recorded no outcomes.
        if dead_letter_place::exists(tables, consumer.partition.id, &consumer.group.name, &transaction_id, offset) {
            continue;
        }
        if has_replay_prefix(&transaction_id) {
            budget.replays -= 1;
            found.places.push(place_of_replay(consumer, frame.id, offset));
        } else {
            budget.originals -= 1;
            found.places.push(offset);
        }
    }
    found.places.sort_unstable();
    found
}

/// Returns whether the message is of a type that the group has ignored, or a replay for another group.
fn is_left_out(consumer: &Consumer<'_>, offset: Offset) -> bool {
    ignored_event::contains(consumer.tables, consumer.ids(), offset)
        || (consumer.foreign_replays().contains(offset) && consumer.substitutes().of_replay(offset).is_none())
}
