//! The position in a parallel partition: how far the group has received it ([`Received`]), and the deliveries that it
//! has not settled. Pops build on each other's uncommitted rows, and lock the position only while they choose messages.

use super::ordered::{self, HeldCursor};
use super::{Consumer, Outlook, RECHECK, Redeliveries, blocked};
use crate::pg::commit::advisory_lock::{Guard, Resource, lock, share};
use crate::pg::commit::turn;
use crate::pg::process::clock;
use crate::pg::rows::index_scan::{InProgress, Visibility};
use crate::pg::rows::table::Tables;
use crate::pg::values::row::{IfLocked, Lock, Origin, Tid};
use crate::tables::groups::subscription;
use crate::tables::groups::subscription::Subscription;
use crate::tables::position::cursor::{self, Cursor};
use crate::tables::position::delivery::{self, Delivery};
use crate::tables::position::parallel_cursor::{self, Newest};
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::partition;
use crate::tables::storage::segment;
use queen_core::delivery::parallel::{Received, Writer};
use queen_core::options::Parallel;
use queen_core::types::{GroupNo, Micros, Offset, PartitionNo, QueueNo, Timestamp};

/// How often a waiting consumer looks at due messages that another transaction is changing.
const IN_USE_RECHECK: Micros = Micros::from_millis(50);

/// A position that no other session can move as long as this value lives.
pub struct HeldReceived<'a> {
    consumer: Consumer<'a>,
    /// The state that [`Self::write`] stores.
    pub received: Received,
    /// The ranges whose pop was rolled back. They stay in `received` for the next pop unless this one takes them back.
    pub rolled_back: Vec<(Offset, Offset)>,
    /// The seek that has set the position, if no pop has moved it since.
    pub moved_by: Origin,
    /// For the group's first parallel pop: the ordered cursor that it replaces, and [`allow_first_pop`]'s lock.
    first: Option<Box<(HeldCursor, Guard)>>,
    replaced: Vec<Tid>,
    _locks: [Guard; 2],
}

impl<'a> HeldReceived<'a> {
    /// Locks the position, and converts an ordered one. Returns `None` while that is leased, or while another transaction
    /// converts it. `if_moved` says whether to wait for a seek or a drop of the group.
    pub fn lock(consumer: &Consumer<'a>, if_moved: IfLocked) -> Option<Self> {
        let (tables, (gid, pid)) = (consumer.tables, consumer.ids());
        let not_moved = Guard::shared(Resource::MoveParallelCursor(gid), if_moved)?;
        let _locks = [Guard::exclusive(Resource::ParallelCursor(gid, pid), IfLocked::Wait)?, not_moved];
        let mut held = Self {
            consumer: *consumer,
            received: Received::starting_after(Offset::BEFORE_FIRST),
            rolled_back: Vec::new(),
            moved_by: Origin::NONE,
            first: None,
            replaced: Vec::new(),
            _locks,
        };
        match parallel_cursor::newest(tables, gid, pid) {
            Some(newest) if is_being_converted(consumer, &newest) => return None,
            Some(newest) => held.continue_after(&newest),
            None => held.convert()?,
        }
        Some(held)
    }

    fn continue_after(&mut self, newest: &Newest) {
        let (tables, (gid, pid)) = (self.consumer.tables, self.consumer.ids());
        if newest.received.taken.is_empty() && newest.received.row > 1 && newest.writer == Writer::Committed {
            self.moved_by = newest.origin;
        }
        self.replaced.extend((newest.writer != Writer::Running).then_some(newest.tid));
        let listed = parallel_cursor::listed(tables, gid, pid, newest);
        (self.received, self.rolled_back) = newest.received.next(|row| {
            if row == newest.received.row {
                return newest.writer;
            }
            let Some(older) = listed(row) else { return Writer::RolledBack };
            self.replaced.extend((older.writer != Writer::Running).then_some(older.tid));
            older.writer
        });
        if !self.rolled_back.is_empty() {
            let tail = segment::tail(tables, pid, Visibility::CommittedNow);
            self.received.give_up_after(tail.offset, &mut self.rolled_back);
        }
    }

    /// Begins where the ordered cursor stands. Its unsettled messages keep their counts and their pause.
    fn convert(&mut self) -> Option<()> {
        let (allowed, now) = (allow_first_pop(&self.consumer)?, clock::now());
        // A lease stays where it began, or its consumer could not acknowledge until this transaction commits.
        let is_leased = |cursor: &Cursor| cursor.live_lease(now).is_some();
        let mut held = HeldCursor::lock(&self.consumer, IfLocked::Skip, is_leased)?;
        let dead = blocked::before_conversion(self.consumer.substitutes(), &mut held.cursor);
        self.received = Received::starting_after(held.cursor.committed);
        self.received.row = 1;
        for delivery in ordered::unsettled(&held.cursor, now) {
            self.received.take_upto(delivery.last);
            delivery::insert(self.consumer.tables, &delivery);
        }
        let (gid, pid) = self.consumer.ids();
        for place in dead {
            let first = self.received.upto + 1;
            if first < place {
                delivery::insert(self.consumer.tables, &Delivery::new(gid, pid, now, first, place - 1));
            }
            if first <= place {
                self.received.take_upto(place);
            }
        }
        self.first = Some(Box::new((held, allowed)));
        Some(())
    }

    /// Returns whether deliveries may have come from an ordered cursor, so that they have no delivery hints yet.
    pub fn is_first(&self) -> bool {
        self.first.is_some()
    }

    /// Stores the position if it has changed. The first pop always stores it, even without messages, because a push
    /// needs a cursor to see that the group has caught up.
    pub fn write(&self) {
        let (tables, (gid, pid)) = (self.consumer.tables, self.consumer.ids());
        if self.is_first() || self.received.has_taken() {
            parallel_cursor::write(tables, gid, pid, &self.received, &self.replaced);
        }
        if let Some((held, _)) = self.first.as_deref() {
            cursor::remove(tables, &held.cursor);
        }
    }
}

/// Returns whether an open transaction is replacing one kind of cursor by the other. No other pop may build on either,
/// because only the end of that transaction decides which remains.
fn is_being_converted(consumer: &Consumer<'_>, newest: &Newest) -> bool {
    let (tables, (gid, pid)) = (consumer.tables, consumer.ids());
    if newest.is_being_deleted {
        // Nor may it build on a cursor that goes with its partition.
        return cursor::is_known(tables, gid, pid) || partition::is_being_removed(tables, pid);
    }
    newest.writer == Writer::Running
        && cursor::exists(tables, gid, pid)
        && parallel_cursor::committed(tables, gid, pid).is_none()
}

/// Waits for a transaction that decides whether and where the group begins to read in parallel. Returns `false` if there is none.
pub fn wait_for_switch(consumer: &Consumer<'_>) -> bool {
    let ((gid, pid), option) = (consumer.ids(), Resource::ParallelOption(consumer.queue.qid));
    if Guard::shared(option, IfLocked::Skip).is_none() {
        return Guard::shared(option, IfLocked::Wait).is_some();
    }
    let first_parallel = || parallel_cursor::newest(consumer.tables, gid, pid)?.other;
    cursor::changed_by(consumer.tables, gid, pid).or_else(first_parallel).map(InProgress::wait).is_some()
}

/// Keeps `configure` from reducing the option `parallel` until the caller has written its first parallel cursor. Returns
/// `None` if a reduction is uncommitted, or has been committed since the caller read the options.
pub(super) fn allow_first_pop(consumer: &Consumer<'_>) -> Option<Guard> {
    let guard = Guard::shared(Resource::ParallelOption(consumer.queue.qid), IfLocked::Skip)?;
    let queue = &queue::by_qid(consumer.tables, consumer.queue.qid).ok()??;
    let group = &subscription::by_gid(consumer.tables, consumer.group.gid)?;
    Consumer { queue, group, ..*consumer }.may_share().then_some(guard)
}

/// Keeps the queue's groups from beginning to read in parallel until this transaction ends. Returns `false` if one has
/// begun already, perhaps in an open transaction.
pub fn forbid_first_pops(tables: &Tables, queue: &Queue) -> bool {
    exclude_first_pops(queue.qid);
    let is_parallel = |pid| partition::by_pid(tables, pid).is_none_or(|one| queue.options.parallel.includes(&one.name));
    // A group that has gone back to order keeps parallel cursors in the partitions without new messages.
    let reads_in_parallel = |group: &Subscription| {
        parallel_cursor::each_of_group(tables, group.gid).any(|pid| !group.returns_to_order() || is_parallel(pid))
    };
    let follows_queue =
        |group: &Subscription| !group.has_own("parallel") || group.has_options_with(|own| own.is_parallel_by_worker());
    !subscription::of_queue(tables, queue.qid).iter().any(|group| follows_queue(group) && reads_in_parallel(group))
}

/// Takes the lock of [`forbid_first_pops`].
pub fn exclude_first_pops(qid: QueueNo) {
    lock(Resource::ParallelOption(qid), IfLocked::Wait);
}

/// Like [`forbid_first_pops`]. Returns the lowest value of the option `parallel` that needs no conversion.
pub fn least_option(tables: &Tables, group: &Subscription) -> Parallel {
    exclude_first_pops(group.qid);
    let is_named = |pid| partition::by_pid(tables, pid).is_none_or(|one| !Parallel::Default.includes(&one.name));
    match has_begun(tables, group.gid) {
        false => Parallel::None,
        true if parallel_cursor::each_of_group(tables, group.gid).any(is_named) => Parallel::All,
        true => Parallel::Default,
    }
}

/// Returns whether the group has read any partition in parallel, perhaps in an open transaction.
pub fn has_begun(tables: &Tables, gid: GroupNo) -> bool {
    parallel_cursor::each_of_group(tables, gid).next().is_some()
}

/// Returns the partitions that the group has read in parallel, also in open transactions.
pub fn partitions(tables: &Tables, gid: GroupNo) -> Vec<PartitionNo> {
    parallel_cursor::of_group(tables, gid)
}

/// Returns the ranges of `received` whose pop is open or was rolled back. No committed delivery lists them.
pub(super) fn uncommitted(consumer: &Consumer<'_>, received: Received, now: Timestamp) -> (Offset, Vec<Delivery>) {
    let (gid, pid) = consumer.ids();
    let received = parallel_cursor::without_committed_pops(consumer.tables, gid, pid, received);
    (received.upto, received.taken.iter().map(|taken| Delivery::new(gid, pid, now, taken.first, taken.last)).collect())
}

/// Returns the ranges that other open transactions have taken, each with its transaction.
fn taken_by_others(consumer: &Consumer<'_>) -> impl Iterator<Item = (Offset, Offset, InProgress)> {
    let (tables, (gid, pid)) = (consumer.tables, consumer.ids());
    parallel_cursor::newest(tables, gid, pid).into_iter().flat_map(move |newest| {
        let listed = parallel_cursor::listed(tables, gid, pid, &newest);
        newest.received.taken.into_iter().filter_map(move |one| Some((one.first, one.last, listed(one.row)?.other?)))
    })
}

/// Returns the other open transaction that has moved the position past `offset`, by a pop or a cancel.
pub fn taker_of(consumer: &Consumer<'_>, offset: Offset) -> Option<InProgress> {
    taken_by_others(consumer).find(|&(first, last, _)| (first..=last).contains(&offset)).map(|(_, _, other)| other)
}

/// Keeps other transactions from popping until this one ends. A change of the group's start needs this, or their pops
/// would build on a first cursor that a rollback makes wrong.
pub fn exclude_pops(gid: GroupNo) {
    lock(Resource::MoveParallelCursor(gid), IfLocked::Wait);
}

/// Returns the lowest offset whose lease or pause ends after `since`, or whose pop is open. Returns `None` for an ordered
/// partition, in which age retention does not look at leases.
pub fn first_in_use(consumer: &Consumer<'_>, since: Timestamp) -> Option<Offset> {
    let (gid, pid) = consumer.ids();
    let open = taken_by_others(consumer).map(|(first, ..)| first).min();
    open.into_iter().chain(delivery::first_due_after(consumer.tables, gid, pid, since)).min()
}

/// See [`Consumer::hold_back`].
pub(super) fn hold_back(consumer: &Consumer<'_>, offset: Offset) -> bool {
    let (tables, (gid, pid)) = (consumer.tables, consumer.ids());
    share(Resource::ParallelCursor(gid, pid), IfLocked::Wait);
    let is_free = |delivery: Delivery| {
        // The next duplicate must wait for this commit, or it would take the row's lock for a pop's.
        turn::keep();
        delivery::lock(tables, &delivery, IfLocked::Skip) == Lock::Held
    };
    // An ordered pop that began before the option was turned on may still be open.
    cursor::changed_by(tables, gid, pid).is_none()
        && taker_of(consumer, offset).is_none()
        && delivery::holding(tables, gid, pid, offset).is_none_or(is_free)
}

/// Returns `None` if the group has no parallel cursor, not even an uncommitted one.
pub(super) fn outlook(consumer: &Consumer<'_>, now: Timestamp, redeliveries: Redeliveries) -> Option<Outlook> {
    let (tables, (gid, pid)) = (consumer.tables, consumer.ids());
    let newest = parallel_cursor::newest(tables, gid, pid)?;
    if is_being_converted(consumer, &newest) || (newest.other.is_some() && !consumer.may_share()) {
        return Some(Outlook::in_use_until(now + RECHECK));
    }
    if Guard::shared(Resource::MoveParallelCursor(gid), IfLocked::Skip).is_none() {
        return Some(Outlook::in_use_until(now + IN_USE_RECHECK));
    }
    let (listed, mut may_roll_back) = (parallel_cursor::listed(tables, gid, pid, &newest), false);
    let (_, rolled_back) = newest.received.next(|row| {
        let Some(written) = listed(row) else { return Writer::RolledBack };
        may_roll_back |= written.other.is_some();
        written.writer
    });
    let due = delivery::due(tables, gid, pid, now, 1);
    let again_at = match redeliveries {
        _ if !due.deliveries.is_empty() => Some(now),
        _ if due.more => Some(now + IN_USE_RECHECK),
        Redeliveries::Due => None,
        Redeliveries::All => delivery::earliest(tables, gid, pid),
    };
    let is_draining = consumer.must_drain()
        && (may_roll_back || newest.writer != Writer::Committed || delivery::exists(tables, gid, pid));
    // An open acknowledgment wakes nobody if it began before the group returned to order.
    may_roll_back |= is_draining && !delivery::exists_untouched(tables, gid, pid);
    Some(Outlook {
        next: (!is_draining).then_some(newest.received.upto + 1),
        rolled_back: rolled_back.iter().map(|&(first, _)| first).min(),
        again_at: again_at.into_iter().chain(may_roll_back.then_some(now + RECHECK)).min(),
        is_in_use: may_roll_back || due.more,
    })
}
