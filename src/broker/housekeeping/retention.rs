//! Retention: deletes the oldest messages of partitions according to the options of their queue. Messages that share a
//! table row (a segment) are only deleted together.

use super::empty_partitions::{Removals, reader_to_remember};
use super::losses::Losses;
use crate::broker::groups::start;
use crate::broker::outcomes::watch::{self, Lookout};
use crate::broker::position::Consumer;
use crate::broker::position::parallel::first_in_use;
use crate::broker::position::progress::Readers;
use crate::broker::storage::{delivery_hints, late_ids};
use crate::error::Result;
use crate::pg::commit::transaction;
use crate::pg::process::clock;
use crate::pg::rows::reserve;
use crate::pg::rows::table::Tables;
use crate::tables::changed_partition;
use crate::tables::maintenance_progress::Held;
use crate::tables::partition::{self, Partition};
use crate::tables::queue::Queue;
use crate::tables::segment::Head;
use crate::tables::{
    early_loss, group_offsets, job_value, overlap, segment, stored_time, subscription, transaction_id,
};
use queen_core::defaults::Rule;
use queen_core::jobs::outcome::Outcome;
use std::cell::LazyCell;
use std::ops::Deref;

/// Number of segments that [`trim`] deletes between two looks at the clock.
const BATCH_SEGMENTS: usize = 1000;
/// Time that a partition gets even if its turn comes at the end of a step, in microseconds.
const SHORTEST_TURN: i64 = 25_000;

#[derive(Default)]
pub struct Removed {
    pub segments: i64,
    pub messages: i64,
    /// How long deleting them took, in microseconds.
    pub took: i64,
    /// Whether a partition's turn has ended before all its expired messages were deleted.
    pub has_left_some: bool,
    /// Whether it has stopped, because the disk had no room to record a deletion.
    pub lacked_room: bool,
    /// What groups have kept retention from deleting.
    pub held: Vec<Held>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum EmptyPartition {
    Keep,
    /// Remove it, if [nothing needs it](super::empty_partitions).
    Drop,
}

/// Deletes a queue's expired messages, in the partitions whose ids are greater than the argument `after`. If the
/// deadline `until` (a [steady](clock::steady) time) passes, stops and returns the id of the last partition that
/// has had its turn. Returns `None` after cleaning up all partitions of the queue.
pub fn apply(
    tables: &Tables,
    queue: &Queue,
    after: i64,
    until: Option<i64>,
    empty_partition: EmptyPartition,
    removed: &mut Removed,
) -> Result<Option<i64>> {
    let (o, now) = (&queue.options, clock::now());
    let seconds = |n: i32| (n > 0).then(|| now - i64::from(n) * 1_000_000);
    let age = if o.retention_enabled { seconds(o.retention_seconds) } else { None };
    let completed = if o.retention_enabled { seconds(o.completed_retention_seconds) } else { None };
    let evict = seconds(o.max_wait_time_seconds);
    if age.is_none() && evict.is_none() && completed.is_none() {
        return Ok(None);
    }
    let groups = subscription::of_queue(tables, queue.qid);
    let waits_for_all = queue.setup.follows(Rule::RetentionWaitsForAllGroups);
    let asked_since = LazyCell::new(|| {
        early_loss::absent_groups(queue).iter().filter_map(|group| start::asked_since(tables, queue, group)).min()
    });
    let is_awaited = |head: &Head| waits_for_all && asked_since.is_some_and(|since| head.created_at >= since);
    let (mut removals, mut stopped_at) = (Removals::default(), None);
    let (mut losses, mut room) = (Losses::default(), reserve::Room::default());
    for partition in in_turn(tables, queue, after, until) {
        let readers = LazyCell::new(|| Readers::of(tables, queue, &partition, &groups));
        let slowest = LazyCell::new(|| {
            let by_name = groups.iter().filter(|group| waits_for_all && !group.registered);
            let by_name = by_name.map(|group| Consumer { tables, queue, partition: &partition, group });
            let settled =
                readers.all.iter().copied().chain(by_name).map(|reader| (reader.settled_upto(), reader.group.gid));
            settled.min().filter(|_| readers.is_certain)
        });
        let first_in_use = LazyCell::new(|| readers.all.iter().filter_map(|reader| first_in_use(reader, age?)).min());
        let is_older = |head: &Head, limit: Option<i64>| {
            limit.is_some_and(|time| stored_time::of(tables, partition.pid, head.end, head.created_at, now) < time)
        };
        let is_too_old = |head: &Head| {
            is_older(head, evict) || (is_older(head, age) && first_in_use.is_none_or(|first| head.end < first))
        };
        let is_expired = |head: &Head| {
            is_too_old(head)
                || (is_older(head, completed)
                    && slowest.is_some_and(|(settled, _)| head.end <= settled)
                    && !is_awaited(head))
        };
        let mut lacks_room = false;
        let deletable = |expired: &[Head]| {
            lacks_room = !room.for_a_row();
            let too_old = expired.partition_point(is_too_old);
            if lacks_room { 0 } else { too_old + before_fresh_result(&readers, &expired[too_old..], completed) }
        };
        let before_deletion = |deleted: &[Head]| {
            if is_too_old(&deleted[0]) {
                losses.count_unread(&readers, deleted);
            }
            losses.count_awaited(tables, queue, deleted);
            losses.judge_canaries(&readers, &partition, deleted[0].base, deleted[deleted.len() - 1].end);
        };
        let turn_ends = until.map(|until| until.max(clock::steady() + SHORTEST_TURN));
        let trimmed = trim(
            tables,
            queue,
            &partition,
            Rules { is_expired, deletable, before_deletion, if_unfinished: Outcome::Expired },
            turn_ends,
            removed,
        );
        if lacks_room {
            removed.lacked_room = true;
            break;
        }
        if age.or(evict).is_some() {
            end_pauses_of_deleted(tables, &partition, &readers);
        }
        let held_by = |gid| Held { qid: queue.qid, gid, pid: partition.pid, ..Held::default() };
        match trimmed {
            Trimmed::OutOfTime => removed.has_left_some = true,
            Trimmed::WasEmpty if empty_partition == EmptyPartition::Drop => {
                if let Some(gid) = reader_to_remember(&readers) {
                    Held { empty_partitions: 1, ..held_by(gid) }.add_to(&mut removed.held);
                }
                removals.try_remove(tables, &readers, &partition);
            }
            Trimmed::UpTo(kept) => {
                if stored_time::is_ahead(kept.created_at, now) {
                    stored_time::note_if_ahead(tables, partition.pid);
                }
                if let Some(limit) = completed.filter(|&limit| kept.created_at < limit)
                    && let Some((settled, gid)) = *slowest
                    && (settled < kept.end || !is_awaited(&kept))
                {
                    let messages = overlap::offset_before(tables, partition.pid, limit) + 1 - kept.base;
                    let offset = kept.base.max(settled + 1);
                    Held { offset, messages, ..held_by(gid) }.add_to(&mut removed.held);
                }
            }
            Trimmed::WasEmpty | Trimmed::Done => {}
        }
        pgrx::check_for_interrupts!();
        if until.is_some_and(|until| clock::steady() >= until) {
            stopped_at = Some(partition.pid);
            break;
        }
    }
    losses.finish(tables, queue);
    removals.finish(tables, queue.qid);
    Ok(stopped_at)
}

/// On a full disk, the room may not last for all partitions, so a call without a deadline begins with the longest.
fn in_turn<'t>(
    tables: &'t Tables,
    queue: &Queue,
    after: i64,
    until: Option<i64>,
) -> Box<dyn Iterator<Item = Partition> + 't> {
    let partitions = partition::all_after(tables, queue.qid, after);
    if until.is_some() || !reserve::is_disk_low() {
        return Box::new(partitions);
    }
    let mut pids: Vec<i64> = partitions.map(|partition| partition.pid).collect();
    pids.sort_by_cached_key(|&pid| segment::trimmed(tables, pid) - overlap::settled_tail(tables, pid).offset);
    Box::new(pids.into_iter().filter_map(|pid| partition::by_pid(tables, pid)))
}

/// Returns how many of the segments lie before the first result that was stored at or after the time `since`.
fn before_fresh_result(readers: &Readers<'_>, segments: &[Head], since: Option<i64>) -> usize {
    let fresh_of = |reader: &Consumer<'_>| {
        job_value::first_result_since(
            reader.tables,
            reader.ids(),
            segments.first()?.base..=segments.last()?.end,
            since?,
        )
    };
    let fresh = readers.all.iter().filter_map(fresh_of).min().unwrap_or(i64::MAX);
    segments.partition_point(|head| head.end < fresh)
}

struct Rules<E, D, B> {
    is_expired: E,
    /// Returns how many of the first of these expired segments may go.
    deletable: D,
    before_deletion: B,
    /// How a flow counts a member that is deleted before it has ended.
    if_unfinished: Outcome,
}

/// Deletes all messages of a partition, and returns their number. The caller keeps appends and housekeeping out.
pub fn delete_all(tables: &Tables, queue: &Queue, partition: &Partition) -> i64 {
    let (groups, mut removed) = (subscription::of_queue(tables, queue.qid), Removed::default());
    let (readers, losses) = (Readers::of(tables, queue, partition, &groups), Losses::default());
    loop {
        let rules = Rules {
            is_expired: |_: &Head| true,
            deletable: <[Head]>::len,
            before_deletion: |deleted: &[Head]| {
                losses.judge_canaries(&readers, partition, deleted[0].base, deleted[deleted.len() - 1].end)
            },
            if_unfinished: Outcome::Cancelled,
        };
        let before = removed.messages;
        match trim(tables, queue, partition, rules, None, &mut removed) {
            Trimmed::WasEmpty => return before,
            // Another transaction is storing the outcome of a flow's member.
            _ if removed.messages == before => watch::before_erasure(queue),
            _ => {}
        }
        pgrx::check_for_interrupts!();
    }
}

/// Lets the groups go on that wait in an ordered partition for the retry of a message which is deleted. A cursor that is
/// locked now has its turn in the next round.
fn end_pauses_of_deleted<'a>(tables: &Tables, partition: &Partition, readers: &impl Deref<Target = Readers<'a>>) {
    let trimmed = segment::trimmed(tables, partition.pid);
    if trimmed < 0 {
        return;
    }
    for reader in &readers.all {
        if let Some(before) = reader.lock_pause_up_to(trimmed) {
            let mut after = before.clone();
            after.forget_failures();
            delivery_hints::replace_cursor(reader, &before, &after);
            transaction::wake_consumers(partition.qid);
        }
    }
}

enum Trimmed {
    WasEmpty,
    /// This segment has not expired, and is the first that stays.
    UpTo(Head),
    Done,
    /// More segments may have expired.
    OutOfTime,
}

/// Deletes expired segments from the start of a partition, until none is left or the time `until` has passed.
fn trim(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    rules: Rules<impl Fn(&Head) -> bool, impl FnMut(&[Head]) -> usize, impl FnMut(&[Head])>,
    until: Option<i64>,
    removed: &mut Removed,
) -> Trimmed {
    let Rules { is_expired, mut deletable, mut before_deletion, if_unfinished } = rules;
    // Begin behind the rows that are deleted already, which the index keeps until vacuum.
    let first = segment::trimmed(tables, partition.pid) + 1;
    let mut oldest = None;
    segment::heads(tables, partition.pid, first, i64::MAX, |head| oldest.replace(head).is_some());
    match oldest {
        None => return Trimmed::WasEmpty,
        Some(oldest) if !is_expired(&oldest) => return Trimmed::UpTo(oldest),
        Some(_) => {}
    }
    let (mut next, end) = (first, overlap::settled_tail(tables, partition.pid).offset);
    let outcome = loop {
        let began = clock::steady();
        let (mut expired, mut kept) = (Vec::new(), None);
        segment::heads(tables, partition.pid, next, end, |head| {
            let is_taken = expired.len() < BATCH_SEGMENTS && is_expired(&head);
            if is_taken {
                expired.push(head)
            } else {
                kept = Some(head)
            }
            is_taken
        });
        let at_end = kept.map_or(Trimmed::Done, Trimmed::UpTo);
        if expired.is_empty() {
            break at_end;
        }
        let ready = deletable(&expired);
        // No group is to blame for what stays behind a spared segment.
        let at_end = if ready < expired.len() { Trimmed::Done } else { at_end };
        expired.truncate(ready);
        if expired.is_empty() || !partition::keep(tables, partition) {
            break Trimmed::Done;
        }
        // A flow's members commit with their messages, so look for them after the segments.
        let mut is_cut_short = false;
        if let Some(mut lookout) = Lookout::if_needed(tables, queue) {
            let is_ready = |head: &&Head| {
                is_cut_short = head.base > expired[0].base && until.is_some_and(|until| clock::steady() >= until);
                !is_cut_short && lookout.before_deletion(partition, head.base, if_unfinished)
            };
            let ready = expired.iter().take_while(is_ready).count();
            expired.truncate(ready);
        }
        let Some(last) = expired.last() else { break Trimmed::Done };
        before_deletion(&expired);
        for head in &expired {
            forget_ids(tables, partition, head);
            removed.segments += 1;
            removed.messages += head.end - head.base + 1;
        }
        let deleted = segment::delete(tables, partition.pid, next, last.end);
        changed_partition::note_deletion(tables, queue.qid, partition.pid, deleted);
        for group in subscription::of_queue(tables, queue.qid) {
            group_offsets::delete_range(tables, group.gid, partition.pid, next..=last.end);
        }
        next = last.end + 1;
        let now = clock::steady();
        removed.took += now - began;
        if expired.len() < BATCH_SEGMENTS && !is_cut_short {
            break at_end;
        }
        if until.is_some_and(|until| now >= until) {
            break Trimmed::OutOfTime;
        }
    };
    if next > first {
        segment::set_trimmed(tables, partition.pid, next - 1);
    }
    outcome
}

/// Deletes the rows of `transaction_id` that lead to a segment. Those of a damaged one stay, which is harmless.
fn forget_ids(tables: &Tables, partition: &Partition, head: &Head) {
    let Some(stored) = segment::holding(tables, partition.pid, head.base) else { return };
    let Ok(parsed) = stored.parse() else { return };
    late_ids::delete(tables, &stored, &parsed);
    for i in 0..parsed.len() {
        if let Some(hash) = parsed.hash(i).filter(|&hash| hash != 0) {
            transaction_id::delete(tables, partition.pid, hash, stored.base + i as i64);
        }
    }
}
