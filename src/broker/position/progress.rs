//! What a group has done in a partition, in one shape for both engines. A message is **settled** for a group when a
//! consumer has processed it, or it has become a dead letter.
//!
//! Everything here describes committed state and this transaction's own work, so callers may delete or decide for good.

mod ahead;
mod due;
mod neighbours;

use super::{Consumer, Position, ordered, parallel};
use crate::error::Result;
use crate::pg::process::clock;
use crate::pg::rows::index_scan::Visibility;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter_state::FailureTimes;
use crate::tables::dead_letters::group_replay::Foreign;
use crate::tables::groups::subscription::{self, QUEUE_MODE, Subscription};
use crate::tables::position::cursor::{self, Cursor};
use crate::tables::position::delivery::{self, Delivery};
use crate::tables::position::parallel_cursor;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::overlap::{Gap, gap_at};
use crate::tables::storage::partition::Partition;
use crate::tables::storage::partition_summary::Summary;
use crate::tables::storage::segment;
pub use due::Due;
pub use neighbours::each_of_neighbours;
use queen_core::delivery::ack::Lease;
use queen_core::types::{LeaseId, Offset, PartitionNo, Timestamp};

pub struct Progress {
    /// The last offset that the group has received or skipped.
    pub upto: Offset,
    /// The ranges up to there that it has not settled, or else the [replay](Self::replay_at).
    pub unsettled: Vec<Delivery>,
    /// False if the group pops only by partition name, and has never named this one.
    pub is_read: bool,
    /// The cursor, if the group reads the partition in order.
    pub ordered: Option<Cursor>,
}

impl Progress {
    /// Returns the offset of the unsettled replay that comes before all messages behind `upto`.
    pub fn replay_at(&self) -> Option<Offset> {
        self.ordered.as_ref()?.replay_at
    }
}

/// What a group has done with one message.
pub enum State {
    Unreceived,
    Unsettled(Delivery),
    Settled,
}

impl Consumer<'_> {
    pub fn progress(&self, now: Timestamp) -> Progress {
        let (gid, pid) = self.ids();
        self.progress_with(now, || delivery::of_partition(self.tables, gid, pid))
    }

    /// Returns the offset up to which the group has settled all stored messages.
    pub fn settled_upto(&self) -> Offset {
        let (tables, pid) = (self.tables, self.partition.pid);
        let Progress { upto, mut unsettled, .. } = self.progress(clock::now());
        unsettled.sort_unstable_by_key(|range| range.first);
        let start = segment::trimmed(tables, pid) + 1;
        // A cancel behind a hole leaves a range without messages, which only the group's next pop removes.
        let has_messages = |range: &&Delivery| {
            range.last >= start
                && !matches!(gap_at(tables, pid, range.first.max(start)), Gap::Hole(next) if next > range.last)
        };
        unsettled
            .iter()
            .find(has_messages)
            .map_or_else(|| self.foreign_replays().pass(upto, Offset::MAX), |range| upto.min(range.first - 1))
    }

    /// Unlike [`Self::progress`], this does not read all deliveries.
    pub fn state_of(&self, offset: Offset) -> State {
        let (gid, pid) = self.ids();
        let stored = || delivery::holding(self.tables, gid, pid, offset).into_iter().collect();
        let (upto, unsettled) = match self.position() {
            // No delivery can have a message that the group has not received.
            Position::Parallel(received) if offset > received.upto => (received.upto, Vec::new()),
            position => {
                let progress = self.progress_from(position, clock::now(), stored);
                (progress.upto, progress.unsettled)
            }
        };
        match unsettled.into_iter().find(|one| one.contains(offset)) {
            _ if self.foreign_replays().contains(offset) => self.state_of_passed(offset),
            Some(delivery) => State::Unsettled(delivery),
            None if offset > upto && self.substitutes().reservation(offset).is_none() => State::Unreceived,
            None => State::Settled,
        }
    }

    /// Like [`Self::state_of`], but tells what the group's consumers have got. The lease of a conflating group also covers
    /// the messages that it skips, and its pause holds back all newer ones.
    pub fn delivery_state_of(&self, offset: Offset) -> State {
        if !self.group.conflation || self.foreign_replays().contains(offset) {
            return self.state_of(offset);
        }
        let now = clock::now();
        let Progress { unsettled, ordered: Some(cursor), .. } = self.progress(now) else {
            return self.state_of(offset);
        };
        let delivered = cursor.first_held_offset(true);
        match unsettled.first() {
            _ if offset <= cursor.committed => State::Settled,
            Some(&first) if offset == delivered || (offset > delivered && cursor.lease.is_none()) => {
                State::Unsettled(Delivery { first: offset, last: offset, ..first })
            }
            _ => State::Unreceived,
        }
    }

    /// Like [`Self::progress`], with only those rows of `delivery` that `stored` reads.
    pub fn progress_with(&self, now: Timestamp, stored: impl Fn() -> Vec<Delivery>) -> Progress {
        self.progress_from(self.position(), now, stored)
    }

    fn progress_from(&self, mut position: Position, now: Timestamp, stored: impl Fn() -> Vec<Delivery>) -> Progress {
        let (gid, pid) = self.ids();
        loop {
            let (upto, unsettled, ordered) = match position {
                Position::Unread => {
                    let is_read = self.group.registered;
                    return Progress { upto: self.start(), unsettled: Vec::new(), is_read, ordered: None };
                }
                Position::Ordered(cursor) => {
                    let unsettled = ordered::unsettled(&cursor, now);
                    let received = unsettled.last().filter(|_| cursor.replay_at.is_none());
                    (received.map_or(cursor.committed, |last| last.last), unsettled, Some(cursor))
                }
                Position::Parallel(received) => {
                    let (upto, mut open) = parallel::uncommitted(self, received, now);
                    let mut unsettled = stored();
                    // A seek back or a drop may have deleted the deliveries since the position was read.
                    if parallel_cursor::committed(self.tables, gid, pid).is_none_or(|again| again.upto < upto) {
                        position = self.position();
                        continue;
                    }
                    // Count each message once, even if its pop has committed between the two reads.
                    unsettled.retain(|one| {
                        one.first <= upto
                            && !open.iter().any(|range| range.contains(one.first) && range.contains(one.last))
                    });
                    unsettled.append(&mut open);
                    (upto, unsettled, None)
                }
            };
            return Progress { upto, unsettled, is_read: true, ordered };
        }
    }
}

/// The groups that read a partition, or will if open transactions commit.
pub struct Readers<'a> {
    pub all: Vec<Consumer<'a>>,
    /// Whether one of them reads it whatever open transactions do. Only then can a message count as settled by all.
    pub is_certain: bool,
}

impl<'a> Readers<'a> {
    /// `groups` are those of [`subscription::of_queue`], which includes uncommitted changes.
    pub fn of(tables: &'a Tables, queue: &'a Queue, partition: &'a Partition, groups: &'a [Subscription]) -> Self {
        let pid = partition.pid;
        let has_cursor = |group: &Subscription| {
            let is_ordered = || cursor::is_known(tables, group.gid, pid);
            // Each kind of cursor can replace the other between two lookups.
            is_ordered()
                || parallel_cursor::newest(tables, group.gid, pid).is_some()
                || (group.returns_to_order() && is_ordered())
        };
        let readers = groups.iter().filter(|group| group.registered || has_cursor(group));
        let all: Vec<_> = readers.map(|group| Consumer { tables, queue, partition, group }).collect();
        let is_certain = all.iter().any(|reader| {
            subscription::by_gid(tables, reader.group.gid)
                .is_some_and(|committed| committed.registered || !matches!(reader.position(), Position::Unread))
        });
        Self { all, is_certain }
    }
}

/// The offsets of a partition's stored messages.
pub struct StoredRange {
    pub pid: PartitionNo,
    /// Offset of the first message that retention has not deleted.
    pub first: Offset,
    /// Offset of the last message that was ever stored, or -1 if the partition has never had a message.
    pub last: Offset,
    pub last_write_at: Option<Timestamp>,
    /// Caches the offset and the result of the last call of [`StoredRange::stored_at`], because consumer groups are
    /// often at the same offset.
    cached_time: Option<(Offset, Option<Timestamp>)>,
}

impl StoredRange {
    pub fn read(tables: &Tables, pid: PartitionNo) -> StoredRange {
        let tail = segment::tail(tables, pid, Visibility::CommittedNow);
        let first = segment::trimmed(tables, pid) + 1;
        StoredRange { pid, first, last: tail.offset, last_write_at: tail.written_at, cached_time: None }
    }

    fn of_summary(summary: &Summary) -> StoredRange {
        let Summary { pid, oldest_at, newest_at, totals } = *summary;
        let first = totals.last_offset() + 1 - totals.messages;
        let has_messages = totals.messages > 0;
        StoredRange {
            pid,
            first,
            last: totals.last_offset(),
            last_write_at: has_messages.then_some(newest_at),
            cached_time: has_messages.then_some((first, Some(oldest_at))),
        }
    }

    pub fn stored_at(&mut self, tables: &Tables, offset: Offset) -> Option<Timestamp> {
        match self.cached_time {
            _ if offset == self.last => self.last_write_at,
            Some((cached, time)) if cached == offset => time,
            _ => {
                let time = segment::at_or_after(tables, self.pid, offset).map(|segment| segment.created_at);
                self.cached_time = Some((offset, time));
                time
            }
        }
    }

    /// Returns the storage time of the oldest message that the group still has to process, or `None` if the group has
    /// caught up.
    pub fn oldest_unsettled_at(&mut self, tables: &Tables, progress: &GroupProgress) -> Option<Timestamp> {
        if progress.settled < self.last { self.stored_at(tables, progress.settled + 1) } else { None }
    }
}

#[derive(Clone)]
pub struct GroupProgress {
    /// The offset up to which the group is done with all messages of the partition. If a partition is consumed in
    /// parallel, messages finish out of order, so the group may also be done with messages after the offset `settled`.
    pub settled: Offset,
    /// Offset of the first message that waits for a consumer, or the partition's next offset if there is none.
    pub first_pending: Offset,
    /// Number of messages that the group still has to process, excluding leased ones.
    pub pending: i64,
    /// Number of leased messages.
    pub processing: i64,
    /// The group's lease that expires first, or `None` if the group has no lease in the partition.
    pub lease: Option<Lease>,
    pub leases: Vec<LeaseId>,
    pub due: Due,
}

impl GroupProgress {
    /// Counts the stored messages by state. Returns `None` unless the group [reads](Progress::is_read) the partition.
    pub fn read(
        tables: &Tables,
        queue: &Queue,
        group: &Subscription,
        partition: &Partition,
        stored: &StoredRange,
        now: Timestamp,
    ) -> Result<Option<GroupProgress>> {
        let consumer = Consumer { tables, queue, partition, group };
        let foreign = Some(consumer.foreign_replays());
        Ok(Self::count(&consumer, consumer.progress(now), stored, foreign, &FailureTimes::default(), now))
    }

    /// `foreign` is `None` if the partition is known to have neither marked replays nor substitutes.
    fn count(
        consumer: &Consumer<'_>,
        mut received: Progress,
        stored: &StoredRange,
        foreign: Option<Foreign<'_>>,
        failures: &FailureTimes,
        now: Timestamp,
    ) -> Option<GroupProgress> {
        let count_foreign = |offsets| foreign.map_or(0, |foreign| foreign.count(offsets));
        let upto = received.upto.max(stored.first - 1);
        received.upto = foreign.map_or(upto, |foreign| foreign.pass(upto, stored.last));
        let mut progress = GroupProgress::after(received.upto, stored);
        progress.pending -= count_foreign(received.upto + 1..=stored.last);
        let may_have_dead = progress.pending > 0 && foreign.is_some();
        let dead_ahead = if may_have_dead { consumer.dead_ahead(received.upto).len() as i64 } else { 0 };
        progress.pending -= dead_ahead;
        for delivery in received.unsettled.iter().filter(|delivery| delivery.last >= stored.first) {
            let first = delivery.first.max(stored.first);
            let passed = if received.replay_at().is_some() { 0 } else { count_foreign(first..=delivery.last) };
            let messages = delivery.last - first + 1 - passed;
            progress.settled = progress.settled.min(first - 1);
            match delivery.lease.filter(|_| delivery.is_leased(now)) {
                Some(_) => progress.processing += messages,
                None => {
                    progress.pending += messages;
                    progress.first_pending = progress.first_pending.min(first);
                }
            }
        }
        let leased = received.unsettled.iter().filter(|delivery| delivery.is_leased(now));
        progress.leases = leased.clone().filter_map(|delivery| delivery.lease).collect();
        let lease = |one: &Delivery| Some(Lease { id: one.lease?, batch_end: one.last, expires_at: one.due_at });
        progress.lease = leased.min_by_key(|delivery| delivery.due_at).and_then(lease);
        progress.leases.dedup();
        let blocked_since = |cursor| failures.of_open(consumer.tables, consumer.awaited_dead_letter(cursor)?);
        progress.due = match received.ordered.as_ref().and_then(blocked_since) {
            Some(since) => Due { is_ordered: true, blocked_since: Some(since), ..Due::default() },
            None => Due::of(consumer, &received, stored, count_foreign, now),
        };
        progress.due.messages = (progress.due.messages - dead_ahead).max(0);
        received.is_read.then_some(progress)
    }

    /// Returns the progress of a group that has settled all messages up to `settled`, and received no others.
    fn after(settled: Offset, stored: &StoredRange) -> GroupProgress {
        let pending = stored.last - settled;
        let (leases, due) = Default::default();
        GroupProgress { settled, first_pending: settled + 1, pending, processing: 0, lease: None, leases, due }
    }
}

/// Finds the slowest consumer group in a partition, whose progress is shown as the progress of the whole queue. The
/// default group `__QUEUE_MODE__` determines the progress that is shown for a partition only if no other group reads
/// the partition.
#[derive(Default)]
pub struct SlowestGroup(Option<(bool, GroupProgress)>);

impl SlowestGroup {
    pub fn consider(&mut self, group: &Subscription, progress: GroupProgress) {
        let order =
            |(is_queue_mode, progress): &(bool, GroupProgress)| (*is_queue_mode, progress.settled, -progress.pending);
        let candidate = (group.name == QUEUE_MODE, progress);
        if self.0.as_ref().is_none_or(|slowest| order(&candidate) < order(slowest)) {
            self.0 = Some(candidate);
        }
    }

    /// Returns the progress of the slowest group. If no group reads the partition, treats all messages as pending.
    pub fn progress(self, stored: &StoredRange) -> GroupProgress {
        self.0.map_or_else(|| GroupProgress::after(stored.first - 1, stored), |(_, progress)| progress)
    }
}
