//! Remembers the events that this session's subscriber has left to another process of its group, because only that one has
//! a handler for them.
//!
//! They stay due, and `wait` does not know its caller's types. Without this memory, it would send the subscriber to pop
//! again and again, and those pops would lock the partitions that the other process needs. The memory lasts for a second, so
//! it hides nothing for longer: not if the other process ends, nor if a pooler gives the session to another client.

use super::readable_at;
use crate::broker::position::{Consumer, Outlook, RECHECK, Redeliveries};
use crate::pg::commit::transaction;
use crate::pg::process::clock;
use crate::tables::position::delivery::{self, Due};
use queen_core::types::{GroupNo, Offset, PartitionNo, QueueNo, Timestamp};
use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeSet;

/// Each pop and wait passes the events that were left, so their number needs a limit. Further ones are delivered, and the
/// library gives them back with a pause.
const MAX_EVENTS: usize = 1000;
/// A pop or wait that has found so many partitions unchanged assumes that of the others. The other process takes them from
/// the front of the line.
const MAX_CHECKED_PARTITIONS: usize = 32;
/// After so many empty pops without a wait between them, the client evidently waits in another session
/// or by sleeping. It would spin, so it gets the events, and gives them back with a pause.
const MAX_EMPTY_POPS: usize = 3;

thread_local! {
    static OF_GROUPS: RefCell<Vec<LeftEvents>> = RefCell::default();
}

#[derive(Clone, Default)]
pub struct LeftEvents {
    gid: GroupNo,
    qid: QueueNo,
    group: String,
    /// Tells subscribers with different handlers apart.
    settings_hash: u64,
    /// When the first event was left.
    since: Timestamp,
    /// Partition and offset.
    events: BTreeSet<(PartitionNo, Offset)>,
    /// How many partitions the current pop or wait has found unchanged.
    unchanged_partitions: usize,
    /// How many pops since the session's last wait have found nothing but these events.
    empty_pops: usize,
}

impl LeftEvents {
    /// Takes the memory out of the session, until [`Self::keep`]. That of a subscriber with other settings is dropped.
    pub fn for_pop(gid: GroupNo, settings: &str) -> Self {
        let settings_hash = xxhash_rust::xxh3::xxh3_64(settings.as_bytes());
        let kept = OF_GROUPS.with_borrow_mut(|all| {
            all.retain(Self::is_fresh);
            all.iter().position(|left| left.gid == gid).map(|position| all.swap_remove(position))
        });
        kept.filter(|left| left.settings_hash == settings_hash).unwrap_or(Self {
            gid,
            settings_hash,
            ..Self::default()
        })
    }

    /// Ends a pop that has returned so many leases.
    pub fn keep(mut self, leases: usize) {
        self.empty_pops += usize::from(leases == 0 && self.unchanged_partitions > 0);
        self.unchanged_partitions = 0;
        if self.empty_pops >= MAX_EMPTY_POPS {
            self.events.clear();
        }
        if self.is_fresh() {
            OF_GROUPS.with_borrow_mut(|all| all.push(self));
        }
    }

    pub fn for_wait(gid: GroupNo) -> Self {
        OF_GROUPS.with_borrow_mut(|all| {
            let Some(left) = all.iter_mut().find(|left| left.gid == gid && left.is_fresh()) else {
                return Self::default();
            };
            left.empty_pops = 0;
            left.clone()
        })
    }

    fn is_fresh(&self) -> bool {
        (self.since..self.expires_at()).contains(&clock::now())
    }

    pub fn expires_at(&self) -> Timestamp {
        self.since + RECHECK
    }

    pub fn has_room(&self) -> bool {
        self.events.len() < MAX_EVENTS && self.empty_pops < MAX_EMPTY_POPS
    }

    /// Notes an event by the offsets at which a position can point to it. The commit wakes all consumers, because nothing
    /// tells which of them has the handler.
    pub fn add(&mut self, consumer: &Consumer<'_>, offsets: [Offset; 2]) {
        if self.events.is_empty() {
            self.qid = consumer.queue.qid;
            self.group.clone_from(&consumer.group.name);
            self.since = clock::now();
        }
        self.events.extend(offsets.map(|offset| (consumer.partition.pid, offset)));
        transaction::wake_consumers(consumer.queue.qid);
    }

    pub fn has(&self, pid: PartitionNo, offset: Offset) -> bool {
        self.events.contains(&(pid, offset))
    }

    pub fn count_in(&self, pid: PartitionNo) -> usize {
        self.events.range((pid, Offset::MIN)..=(pid, Offset::MAX)).count()
    }

    /// Like [`delivery::due`], without the events that were left.
    pub fn other_due(&self, consumer: &Consumer<'_>, now: Timestamp, wanted: usize) -> Due {
        let (gid, pid) = consumer.ids();
        // Twice their number, so that a pop which leaves row after row needs few scans.
        let mut due = delivery::due(consumer.tables, gid, pid, now, wanted + 2 * self.count_in(pid));
        due.deliveries.retain(|delivery| !self.has(pid, delivery.first));
        due
    }

    /// Returns whether the partition has due events, and all that a pop could get were left. Takes no lock.
    pub fn skips(&mut self, consumer: &Consumer<'_>) -> bool {
        if self.count_in(consumer.partition.pid) == 0 {
            return false;
        }
        let is_unchanged = self.unchanged_partitions >= MAX_CHECKED_PARTITIONS || self.is_unchanged(consumer);
        self.unchanged_partitions += usize::from(is_unchanged);
        is_unchanged
    }

    fn is_unchanged(&self, consumer: &Consumer<'_>) -> bool {
        let now = clock::now();
        let Outlook { next, rolled_back, again_at, .. } = consumer.outlook(now, Redeliveries::Due);
        let is_later = |time: Option<Timestamp>| time.is_none_or(|time| time > now);
        if rolled_back.is_some() {
            return false;
        }
        if is_later(again_at) {
            return next.is_some_and(|next| self.has(consumer.partition.pid, next));
        }
        // Only a parallel partition has redeliveries beside its new messages.
        let has_no_new = next.is_none_or(|next| readable_at(consumer, next, now).is_ok_and(is_later));
        has_no_new && self.other_due(consumer, now, 1).deliveries.is_empty()
    }
}

/// Returns the name under which this session waits. A commit wakes one consumer for each name, and a subscriber that leaves
/// events cannot stand in for the one that takes them.
pub fn waiter_name<'a>(qids: &[QueueNo], group: &'a str) -> Cow<'a, str> {
    OF_GROUPS.with_borrow(|all| {
        let left = all.iter().find(|left| qids.contains(&left.qid) && left.group == group && left.is_fresh());
        left.map_or(group.into(), |left| format!("{group}\n{}", left.settings_hash).into())
    })
}
