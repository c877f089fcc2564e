//! Where a consumer group stands in a partition. This is the only module that chooses between the two engines.
//!
//! An [ordered] partition has a row in `cursor`, and a [parallel] one has rows in `parallel_cursor` and `delivery`.
//! **The stored rows decide.** The option `parallel` decides only which kind a pop creates or converts to, and in which
//! table a search begins.

pub mod ordered;
pub mod parallel;
pub mod progress;

use crate::error::Result;
use crate::pg::clock;
use crate::pg::index_scan::Visibility;
use crate::pg::row::IfLocked;
use crate::pg::table::Tables;
use crate::tables::cursor::{self, Cursor, LockedCursor};
use crate::tables::partition::{self, Partition};
use crate::tables::queue::{self, Queue};
use crate::tables::subscription::{self, BEGINNING, Subscription};
use crate::tables::{delivery, parallel_cursor, segment};
use ordered::HeldCursor;
use parallel::HeldReceived;
use queen_core::parallel::{Received, Writer};

/// How often a waiting consumer looks whether an open transaction has rolled back, which wakes nobody. In microseconds.
pub const RECHECK: i64 = 1_000_000;

/// A consumer group in one partition.
#[derive(Clone, Copy)]
pub struct Consumer<'a> {
    pub tables: &'a Tables,
    pub queue: &'a Queue,
    pub partition: &'a Partition,
    pub group: &'a Subscription,
}

/// The rows that a [`Consumer`] borrows, for callers that begin with ids.
#[derive(Clone)]
pub struct ConsumerRows {
    pub queue: Queue,
    pub partition: Partition,
    pub group: Subscription,
}

impl ConsumerRows {
    /// Returns `None` if the group or the partition does not exist, or belongs to another tenant.
    pub fn find(tables: &Tables, tenant: u128, gid: i64, pid: i64) -> Result<Option<Self>> {
        let Some(partition) = partition::by_pid(tables, pid) else { return Ok(None) };
        let queue = queue::by_qid(tables, partition.qid)?.filter(|queue| queue.tenant == tenant);
        Ok(queue.zip(subscription::by_gid(tables, gid)).map(|(queue, group)| Self { queue, partition, group }))
    }

    pub fn consumer<'a>(&'a self, tables: &'a Tables) -> Consumer<'a> {
        Consumer { tables, queue: &self.queue, partition: &self.partition, group: &self.group }
    }
}

/// A position as it is committed, or as this transaction has written it.
pub enum Position {
    /// The group has never read the partition, and will begin after [`Consumer::start`].
    Unread,
    Ordered(Cursor),
    Parallel(Received),
}

/// A position that a pop may move.
pub enum Locked<'a> {
    Ordered(HeldCursor),
    Parallel(HeldReceived<'a>),
}

/// What a pop would find now.
pub struct Outlook {
    /// The offset of the first new message that it may read, or `None` if it can read none.
    pub next: Option<i64>,
    /// The offset of a message whose pop was rolled back.
    pub rolled_back: Option<i64>,
    /// The time of the next redelivery, or at which to look again.
    pub again_at: Option<i64>,
    /// Whether an open transaction is in the way, so that a pop could not even put the partition off.
    pub is_in_use: bool,
}

impl Outlook {
    fn in_use_until(time: i64) -> Self {
        Self { next: None, rolled_back: None, again_at: Some(time), is_in_use: true }
    }
}

/// Which redeliveries an [`Outlook`] includes.
#[derive(Clone, Copy)]
pub enum Redeliveries {
    All,
    /// The caller finds later ones through their delivery hints.
    Due,
}

impl<'a> Consumer<'a> {
    pub fn ids(&self) -> (i64, i64) {
        (self.group.gid, self.partition.pid)
    }

    /// Returns whether the options let several consumers share the partition. A conflating group never does.
    pub fn may_share(&self) -> bool {
        self.queue.options.parallel.includes(&self.partition.name) && !self.group.conflation
    }

    /// Returns the offset after which the group begins if it has never read the partition.
    pub fn start(&self) -> i64 {
        let Consumer { tables, partition, group, .. } = *self;
        let trimmed = segment::trimmed(tables, partition.pid);
        if group.start_at == BEGINNING || partition.created_at > group.start_at {
            return trimmed;
        }
        let before = segment::first_since(tables, partition.pid, group.start_at).map(|first| first - 1);
        before.unwrap_or_else(|| segment::tail(tables, partition.pid, Visibility::CommittedNow).offset).max(trimmed)
    }

    /// Reads the position without a lock. If a release has left both kinds of cursor, the option `parallel` is on, and
    /// the parallel one counts.
    pub fn position(&self) -> Position {
        let (gid, pid) = self.ids();
        let parallel = || parallel_cursor::committed(self.tables, gid, pid).map(Position::Parallel);
        (self.may_share().then(parallel).flatten())
            .or_else(|| cursor::newest(self.tables, gid, pid).map(Position::Ordered))
            // The first parallel pop may have replaced the cursor just now.
            .or_else(parallel)
            .unwrap_or(Position::Unread)
    }

    /// Returns whether the next pop treats the partition as parallel.
    pub fn is_parallel(&self) -> bool {
        self.may_share() || matches!(self.position(), Position::Parallel(_))
    }

    /// Locks the position for a pop, which never waits for another transaction. Returns `None` if one is in the way, or
    /// if `skips` is true for an ordered cursor.
    pub fn lock_for_pop(&self, skips: impl Fn(&Cursor) -> bool) -> Option<Locked<'a>> {
        let (gid, pid) = self.ids();
        if !self.may_share() {
            let held = HeldCursor::lock(self, IfLocked::Skip, skips)?;
            match (!held.cursor.is_stored()).then(|| parallel_cursor::newest(self.tables, gid, pid)).flatten() {
                None => return Some(Locked::Ordered(held)),
                // The first parallel pop may roll back together with the option that allowed it.
                Some(newest) if newest.writer != Writer::Committed => return None,
                Some(_) => {}
            }
        }
        HeldReceived::lock(self, IfLocked::Skip).map(Locked::Parallel)
    }

    /// Reads the position for an acknowledgment. Waits for an ordered cursor, and locks it. In a parallel partition, the
    /// caller locks single deliveries instead.
    pub fn lock_for_ack(&self) -> Position {
        let (gid, pid) = self.ids();
        loop {
            match self.position() {
                Position::Ordered(_) => {}
                other => return other,
            }
            if let LockedCursor::Held(cursor) = cursor::lock_unless(self.tables, gid, pid, IfLocked::Wait, |_| false) {
                return Position::Ordered(*cursor);
            }
        }
    }

    /// Locks the ordered cursor if `lease` is its live lease. Otherwise takes no lock, which would hold up pops.
    pub fn lock_ordered_lease(&self, lease: u128) -> Option<Cursor> {
        let (gid, pid) = self.ids();
        if self.may_share() && parallel_cursor::committed(self.tables, gid, pid).is_some() {
            return None;
        }
        let has_ended = |cursor: &Cursor| cursor.live_lease(clock::now()).is_none_or(|live| live.id != lease);
        match cursor::lock_unless(self.tables, gid, pid, IfLocked::Wait, has_ended) {
            LockedCursor::Held(cursor) if !has_ended(&cursor) => Some(*cursor),
            _ => None,
        }
    }

    /// Returns whether the group has caught up with the offset `tail`, or will have if open transactions commit. Returns
    /// `None` if it has never read the partition. Every push asks this, so the usual answer needs one index scan.
    pub fn may_have_caught_up(&self, tail: &segment::Tail) -> Option<bool> {
        let (gid, pid) = self.ids();
        let parallel = || parallel_cursor::may_be_drained(self.tables, gid, pid, tail.offset);
        (self.may_share().then(parallel).flatten())
            .or_else(|| cursor::may_be_drained(self.tables, gid, pid, tail.offset))
            .or_else(|| (tail.written_at.is_some() && parallel_cursor::exists(self.tables, gid, pid)).then_some(true))
    }

    /// Returns the offset behind which the group's next pop will look for new messages.
    pub fn received_upto(&self) -> i64 {
        let (gid, pid) = self.ids();
        (parallel_cursor::newest(self.tables, gid, pid).map(|newest| newest.received.upto))
            .or_else(|| cursor::newest(self.tables, gid, pid).map(|cursor| cursor.committed))
            .unwrap_or_else(|| self.start())
    }

    /// Makes the checks of [`Self::lock_for_pop`], but changes nothing.
    pub fn outlook(&self, now: i64, redeliveries: Redeliveries) -> Outlook {
        let (gid, pid) = self.ids();
        let parallel = || parallel::outlook(self, now, redeliveries);
        if let Some(outlook) = self.may_share().then(parallel).flatten() {
            return outlook;
        }
        if cursor::changed_by(self.tables, gid, pid).is_some() {
            return Outlook::in_use_until(now + RECHECK);
        }
        let (after, busy_until) = match cursor::newest(self.tables, gid, pid) {
            // After a switch to parallel pops, a lease still blocks the partition, but a pause before a retry does not.
            Some(cursor) if self.may_share() && cursor.lease.is_none() => (cursor.committed, None),
            Some(cursor) => (cursor.committed, cursor.busy_until(now)),
            None if let Some(outlook) = parallel() => return outlook,
            None => (self.start(), None),
        };
        if self.may_share() && parallel::allow_first_pop(self).is_none() {
            return Outlook::in_use_until(now + RECHECK);
        }
        let next = busy_until.is_none().then_some(after + 1);
        Outlook { next, rolled_back: None, again_at: busy_until, is_in_use: false }
    }

    /// Keeps the group from popping the message at `offset` until this transaction ends. Returns `false` if an open
    /// transaction may have popped it already.
    pub fn hold_back(&self, offset: i64) -> bool {
        let (gid, pid) = self.ids();
        if self.is_parallel() {
            return parallel::hold_back(self, offset);
        }
        let held = HeldCursor::lock(self, IfLocked::Skip, |_| false).map(HeldCursor::keep_locked);
        held.is_some_and(|cursor| cursor.is_stored() || !parallel_cursor::exists(self.tables, gid, pid))
    }
}

/// Returns the groups and partitions, of both kinds, in which a lease may have messages, in the order of their locks.
pub fn of_lease(tables: &Tables, lease: u128) -> Vec<(i64, i64)> {
    let mut found = cursor::of_lease(tables, lease);
    found.extend(delivery::of_lease(tables, lease).into_iter().map(|one| (one.gid, one.pid)));
    found.sort_unstable_by_key(|&(gid, pid)| (pid, gid));
    found.dedup();
    found
}

/// Returns the group that has this lease, live or expired, on the partition.
pub fn holder_of(tables: &Tables, pid: i64, lease: u128) -> Option<i64> {
    let has_lease =
        |gid| cursor::newest(tables, gid, pid).and_then(|cursor| cursor.lease).is_some_and(|l| l.id == lease);
    let ordered = cursor::of_lease(tables, lease).into_iter().find(|&(gid, of)| of == pid && has_lease(gid));
    let parallel = || delivery::of_lease(tables, lease).into_iter().find(|one| one.pid == pid).map(|one| one.gid);
    ordered.map(|(gid, _)| gid).or_else(parallel)
}

/// Returns the partitions that a group has read, also in open transactions. Returns `None` if there are more than
/// `limit`.
pub fn partitions_of(tables: &Tables, gid: i64, limit: usize) -> Option<Vec<i64>> {
    let mut pids = cursor::few_of_group(tables, gid, limit)?;
    pids.extend(parallel_cursor::of_group(tables, gid));
    pids.sort_unstable();
    pids.dedup();
    (pids.len() <= limit).then_some(pids)
}

/// Moves a group in each of the partitions `pids` behind the offset that `target` returns. This ends its leases, and
/// resets its counts. Calls `moved` with the partition, the offset and, if it is ordered, the old and the new cursor.
///
/// To avoid deadlocks with acknowledgments, this locks all ordered partitions first.
pub fn move_all(
    tables: &Tables,
    gid: i64,
    pids: &[i64],
    target: &impl Fn(i64) -> i64,
    moved: &mut impl FnMut(i64, i64, Option<(&Cursor, &Cursor)>),
) {
    let mut parallel = Vec::new();
    for &pid in pids {
        // Lock the cursor first, because a pop may be switching the partition to the parallel engine.
        let locked = cursor::lock_unless(tables, gid, pid, IfLocked::Wait, |_| false);
        if parallel_cursor::newest(tables, gid, pid).is_some() {
            parallel.push(pid);
            continue;
        }
        let before = if let LockedCursor::Held(cursor) = &locked { cursor } else { &Cursor::initial(gid, pid, -1) };
        let after = before.restarted_after(target(pid));
        cursor::replace(tables, &after);
        moved(pid, after.committed, Some((before, &after)));
    }
    for pid in parallel {
        parallel_cursor::lock_alone(tables, gid, pid);
        if parallel_cursor::newest(tables, gid, pid).is_none() {
            // The first parallel pop was rolled back, perhaps together with the option that allowed it.
            move_all(tables, gid, &[pid], target, moved);
            continue;
        }
        delivery::remove_all(tables, gid, pid);
        let upto = target(pid);
        parallel_cursor::replace_all(tables, gid, pid, upto);
        moved(pid, upto, None);
    }
}

/// Deletes the positions and leases of `groups`, and returns the number of positions. Waits for the transactions that
/// use them, in the order of [`move_all`].
pub fn remove_all(tables: &Tables, groups: &[Subscription]) -> i64 {
    let sorted = |of_group: fn(&Tables, i64) -> Vec<i64>| {
        let of_groups = groups.iter().map(|group| (group, of_group(tables, group.gid)));
        let mut found: Vec<_> =
            of_groups.flat_map(|(group, pids)| pids.into_iter().map(|pid| (&group.name, pid, group.gid))).collect();
        found.sort_unstable();
        found
    };
    let mut removed = 0;
    // Repeat, because pops may create cursors meanwhile.
    while let cursors @ [_, ..] = &sorted(cursor::of_group)[..] {
        for &(_, pid, gid) in cursors {
            if let LockedCursor::Held(cursor) = cursor::lock_unless(tables, gid, pid, IfLocked::Wait, |_| false) {
                cursor::remove(tables, &cursor);
                removed += 1;
            }
        }
    }
    for (_, pid, gid) in sorted(parallel_cursor::of_group) {
        parallel_cursor::lock_alone(tables, gid, pid);
        delivery::remove_all(tables, gid, pid);
        parallel_cursor::remove(tables, gid, pid);
        removed += 1;
    }
    removed
}

/// Deletes the rows of dropped groups and partitions, and cursors that newer ones have replaced. Returns their number.
pub fn remove_unused_rows() -> i64 {
    cursor::remove_orphans()
        + delivery::remove_orphans()
        + parallel_cursor::remove_orphans()
        + parallel_cursor::remove_outdated()
}
