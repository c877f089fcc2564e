//! Decides which messages of a queue have expired, lets [retention](super::retention) delete them, and counts what groups keep.

use super::candidates::{Candidate, Candidates};
use super::empty_partitions::{Removals, reader_to_remember};
use super::losses::Losses;
use super::retention::{EmptyPartition, Removed, Rules, Trimmed, trim};
use crate::broker::groups::holders::{Hold, Holders};
use crate::broker::position::Consumer;
use crate::broker::position::parallel::first_in_use;
use crate::broker::position::progress::Readers;
use crate::broker::storage::delivery_hints;
use crate::pg::commit::transaction;
use crate::pg::process::{clock, interrupts};
use crate::pg::rows::reserve;
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::housekeeping::maintenance_bookmarks::{Bookmarks, Limits};
use crate::tables::housekeeping::maintenance_progress::Held;
use crate::tables::outcomes::job_value;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition::{self, Partition};
use crate::tables::storage::segment::{self, Head};
use crate::tables::storage::{overlap, queue_summary, stored_time};
use queen_core::jobs::outcome::Outcome;
use queen_core::types::{Micros, Offset, PartitionNo, Steady, Timestamp};
use std::cell::{LazyCell, OnceCell};

/// Time that a partition gets even if its turn comes at the end of a step.
const SHORTEST_TURN: Micros = Micros::from_millis(25);

/// Deletes a queue's expired messages, from where `bookmarks` say. Returns `false` if it has to stop at `until`.
pub fn apply(
    tables: &Tables,
    queue: &Queue,
    bookmarks: &mut Bookmarks,
    until: Option<Steady>,
    empty_partition: EmptyPartition,
    removed: &mut Removed,
) -> bool {
    let now = clock::now();
    let limits = limits_of(queue, now);
    if limits == Limits::default() {
        return true;
    }
    if bookmarks.pass.limits == Limits::default() {
        bookmarks.pass.limits = limits;
    }
    let mut summarized_upto =
        queue_summary::find(tables, queue.qid).map_or(PartitionNo::NONE, |(summary, _)| summary.upto_pid);
    // With summaries, each deletion and each next push would need one more row, for which the reserve has no room.
    if summarized_upto > PartitionNo::NONE && reserve::is_disk_low() {
        queue_summary::forget(tables, queue.qid);
        summarized_upto = PartitionNo::NONE;
    }
    let groups = &subscription::of_queue(tables, queue.qid);
    let mut candidates = Candidates {
        tables,
        qid: queue.qid,
        groups,
        summarized_upto,
        empty_partition,
        // A pop moves a hint that is due too early to the end of its pause, where a later round finds it.
        hints_from: if until.is_some() { now } else { Timestamp::MIN },
        shortcut: bookmarks.shortcuts.get(&queue.qid).copied(),
        pass: &mut bookmarks.pass,
    };
    let mut expiry = Expiry {
        tables,
        queue,
        groups,
        holders: OnceCell::new(),
        now,
        limits,
        until,
        empty_partition,
        removals: Removals::default(),
        losses: Losses::default(),
        room: reserve::Room::default(),
        lacks_room: false,
        removed,
    };
    if until.is_none() && reserve::is_disk_low() {
        expiry.visit_longest_first(&mut candidates);
        expiry.finish();
        return true;
    }
    let has_ended = expiry.visit_in_order(&mut candidates);
    if has_ended {
        match candidates.next_shortcut().filter(|_| !expiry.lacks_room) {
            Some(shortcut) => bookmarks.shortcuts.insert(queue.qid, shortcut),
            None => bookmarks.shortcuts.remove(&queue.qid),
        };
    }
    expiry.finish();
    has_ended
}

fn limits_of(queue: &Queue, now: Timestamp) -> Limits {
    let options = &queue.options;
    let ago = |seconds: i32| (seconds > 0).then(|| now - Micros::from_seconds(seconds.into()));
    Limits {
        age: ago(options.retention_seconds).filter(|_| options.retention_enabled),
        completed: ago(options.completed_retention_seconds).filter(|_| options.retention_enabled),
        evict: ago(options.max_wait_time_seconds),
    }
}

/// The work on one queue in one transaction.
struct Expiry<'a> {
    tables: &'a Tables,
    queue: &'a Queue,
    groups: &'a [Subscription],
    holders: OnceCell<Holders<'a>>,
    now: Timestamp,
    limits: Limits,
    until: Option<Steady>,
    empty_partition: EmptyPartition,
    removals: Removals,
    losses: Losses,
    room: reserve::Room,
    lacks_room: bool,
    removed: &'a mut Removed,
}

impl Expiry<'_> {
    /// Returns `false` if the time is up.
    fn visit_in_order(&mut self, candidates: &mut Candidates<'_>) -> bool {
        while !self.lacks_room {
            let began = clock::steady();
            let deleted_before = self.removed.segments + self.removed.partitions;
            let Some(candidate) = candidates.next() else { break };
            self.visit(&candidate);
            let is_kept = matches!(candidate, Candidate::Partition(_))
                && self.removed.segments + self.removed.partitions == deleted_before;
            // The shortcut limits this work, so it need not put off the next round of all queues.
            if is_kept && candidates.note_kept() {
                self.removed.took += clock::steady() - began;
            }
            if !self.lacks_room && clock::has_passed(self.until) {
                return false;
            }
        }
        true
    }

    /// On a full disk, the room may not last for all partitions.
    fn visit_longest_first(&mut self, candidates: &mut Candidates<'_>) {
        let mut all: Vec<_> = candidates.collect();
        all.sort_by_cached_key(|candidate| match *candidate {
            Candidate::Partition(pid) => {
                segment::trimmed(self.tables, pid) - overlap::settled_tail(self.tables, pid).offset
            }
            Candidate::Pause(..) | Candidate::Nothing => 0,
        });
        for candidate in &all {
            self.visit(candidate);
            if self.lacks_room {
                return;
            }
        }
    }

    fn visit(&mut self, candidate: &Candidate<'_>) {
        interrupts::check();
        let Self { tables, queue, .. } = *self;
        match *candidate {
            Candidate::Partition(pid) => {
                if let Some(partition) = partition::by_pid(tables, pid) {
                    self.expire(&partition);
                }
            }
            Candidate::Pause(group, pid) => {
                if let Some(trimmed) = segment::last_deleted(tables, pid)
                    && let Some(partition) = &partition::by_pid(tables, pid)
                {
                    end_pause_up_to(&Consumer { tables, queue, partition, group }, trimmed);
                }
            }
            Candidate::Nothing => {}
        }
    }

    fn expire(&mut self, partition: &Partition) {
        let Self { tables, queue, groups, now, limits: Limits { age, completed, evict }, .. } = *self;
        let readers = LazyCell::new(|| Readers::of(tables, queue, partition, groups));
        let holders = &self.holders;
        let holds = LazyCell::new(|| {
            holders.get_or_init(|| Holders::of(tables, queue, groups)).in_partition(partition, &readers)
        });
        let first_in_use = LazyCell::new(|| readers.all.iter().filter_map(|reader| first_in_use(reader, age?)).min());
        let is_older = |head: &Head, limit: Option<Timestamp>| {
            limit.is_some_and(|time| stored_time::of(tables, partition.pid, head.end, head.created_at, now) < time)
        };
        let is_too_old = |head: &Head| {
            is_older(head, evict) || (is_older(head, age) && first_in_use.is_none_or(|first| head.end < first))
        };
        let is_free = |head: &Head| holds.as_ref().is_some_and(|holds| !holds.iter().any(|hold| hold.keeps(head)));
        let is_expired = |head: &Head| is_too_old(head) || (is_older(head, completed) && is_free(head));
        let deletable = |expired: &[Head]| {
            self.lacks_room = !self.room.for_a_row();
            let too_old = expired.partition_point(is_too_old);
            if self.lacks_room { 0 } else { too_old + before_fresh_result(&readers, &expired[too_old..], completed) }
        };
        let before_deletion = |deleted: &[Head]| {
            if is_too_old(&deleted[0]) {
                self.losses.count_unread(&readers, deleted);
            }
            self.losses.count_awaited(tables, queue, deleted);
            self.losses.judge_canaries(&readers, partition, deleted[0].base, deleted[deleted.len() - 1].end);
        };
        let turn_ends = self.until.map(|until| until.max(clock::steady() + SHORTEST_TURN));
        let rules = Rules { is_expired, deletable, before_deletion, if_unfinished: Outcome::Expired };
        let trimmed = trim(tables, queue, partition, rules, turn_ends, self.removed);
        if self.lacks_room {
            return;
        }
        if age.or(evict).is_some()
            && let Some(deleted_upto) = segment::last_deleted(tables, partition.pid)
        {
            readers.all.iter().for_each(|reader| end_pause_up_to(reader, deleted_upto));
        }
        match trimmed {
            Trimmed::OutOfTime => self.removed.has_left_some = true,
            Trimmed::WasEmpty if self.empty_partition == EmptyPartition::Drop => {
                if let Some(gid) = reader_to_remember(&readers) {
                    let held = Held { qid: queue.qid, gid, pid: partition.pid, empty_partitions: 1, ..Held::default() };
                    held.add_to(&mut self.removed.held);
                }
                let began = clock::steady();
                if self.removals.try_remove(tables, &readers, partition) {
                    self.removed.partitions += 1;
                    self.removed.took += clock::steady() - began;
                }
            }
            Trimmed::UpTo(kept) => {
                if stored_time::is_ahead(kept.created_at, now) {
                    stored_time::note_if_ahead(tables, partition.pid);
                }
                if let Some(limit) = completed.filter(|&limit| kept.created_at < limit)
                    && let Some(holds) = &*holds
                {
                    let last_old = overlap::offset_before(tables, partition.pid, limit);
                    let found = holds.iter().filter_map(|hold| count_held(tables, partition, hold, &kept, last_old));
                    found.for_each(|held| held.add_to(&mut self.removed.held));
                }
            }
            Trimmed::WasEmpty | Trimmed::Done => {}
        }
    }

    fn finish(self) {
        self.removed.lacked_room |= self.lacks_room;
        self.losses.finish(self.tables, self.queue);
        self.removals.finish(self.tables, self.queue.qid);
    }
}

/// Counts the messages from the segment `oldest` to the offset `last_old` that would stay if this were the only hold.
fn count_held(
    tables: &Tables,
    partition: &Partition,
    hold: &Hold<'_>,
    oldest: &Head,
    last_old: Offset,
) -> Option<Held> {
    let Partition { qid, pid, .. } = *partition;
    let mut offset = oldest.base.max(hold.settled + 1);
    if hold.since > oldest.created_at {
        offset = offset.max(overlap::offset_before(tables, pid, hold.since) + 1);
    }
    if offset > last_old {
        return None;
    }
    let first = if offset <= oldest.end { oldest.base } else { segment::at_or_before(tables, pid, offset)?.base };
    Some(Held {
        qid,
        gid: hold.gid.unwrap_or_default(),
        absent_group: hold.gid.is_none().then(|| hold.name.to_owned()),
        pid,
        offset,
        messages: last_old + 1 - first,
        empty_partitions: 0,
    })
}

/// Returns how many of the segments lie before the first result that was stored at or after the time `since`.
fn before_fresh_result(readers: &Readers<'_>, segments: &[Head], since: Option<Timestamp>) -> usize {
    let fresh_of = |reader: &Consumer<'_>| {
        job_value::first_result_since(
            reader.tables,
            reader.ids(),
            segments.first()?.base..=segments.last()?.end,
            since?,
        )
    };
    let fresh = readers.all.iter().filter_map(fresh_of).min().unwrap_or(Offset::MAX);
    segments.partition_point(|head| head.end < fresh)
}

/// Lets a group go on that waits in an ordered partition for the retry of a message which is deleted. A cursor that is
/// locked now has its turn in the next round.
fn end_pause_up_to(reader: &Consumer<'_>, deleted_upto: Offset) {
    if let Some(before) = reader.lock_pause_up_to(deleted_upto) {
        let mut after = before.clone();
        after.forget_failures();
        delivery_hints::replace_cursor(reader, &before, &after);
        transaction::wake_consumers(reader.queue.qid);
    }
}
