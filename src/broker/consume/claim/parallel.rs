//! Claims messages from a parallel partition: one that any number of a group's consumers can process at once.
//!
//! A group's cursor ([`parallel_cursor`]) advances when a pop hands messages to a consumer, not when the consumer
//! acknowledges them. Pops of the same partition do not wait for each other's commits: see
//! [`queen_core::parallel::Received`]. The table `delivery` tracks each popped message until the group has finished it.
//! If the consumer fails, hands the message back or loses the lease, a later pop delivers the message again.

use super::{Batch, Claim, ClaimRequest, Claiming, Deliverable, FiledCount, FoundBy, Messages, start_of};
use crate::broker::consume::delivery_hints;
use crate::broker::settle::last_lease::{self, LeasedFrom};
use crate::error::Result;
use crate::pg::advisory_lock::{Creation, lock, share, unlock, unlock_shared};
use crate::pg::index_scan::Visibility;
use crate::pg::row::{IfLocked, Lock, Tid};
use crate::pg::table::Tables;
use crate::pg::{clock, transaction};
use crate::tables::cursor::{self, Cursor, LockedCursor};
use crate::tables::delivery::{self, Delivery};
use crate::tables::partition::Partition;
use crate::tables::queue::Queue;
use crate::tables::subscription::Subscription;
use crate::tables::{parallel_cursor, segment};
use queen_core::delivery_counts::DeliveryCounts;
use queen_core::parallel::{Received, Writer};

/// Time until pops retry a redelivery that failed because the stored messages are damaged, in microseconds.
const DAMAGED_RETRY_INTERVAL: i64 = 60_000_000;

/// Claims new messages and due redeliveries for a group that consumes the partition in parallel.
pub(super) fn claim(claiming: &Claiming<'_>) -> Result<Claim> {
    let (gid, pid) = (claiming.group.gid, claiming.partition.pid);
    if !share(Creation::MoveParallelCursor(gid), IfLocked::Skip) {
        return Ok(Claim::Busy);
    }
    lock(Creation::ParallelCursor(gid, pid), IfLocked::Wait);
    let claimed = claim_locked(claiming);
    unlock(Creation::ParallelCursor(gid, pid));
    unlock_shared(Creation::MoveParallelCursor(gid));
    claimed
}

fn claim_locked(claiming: &Claiming<'_>) -> Result<Claim> {
    let free = match claiming.queue.options.concurrency_limits().partition {
        0 => i64::MAX,
        limit => delivery::at_work(claiming.tables, claiming.group.gid).free(limit, Some(claiming.partition.pid)),
    };
    if free <= 0 {
        return Ok(Claim::Busy);
    }
    let Some(mut pop) = ParallelPop::begin(claiming)? else { return Ok(Claim::Busy) };
    pop.request.messages = pop.request.messages.min(free);
    // Choose randomly whether new messages or redeliveries come first, so that neither kind starves the other.
    let delivered = if pop.now & 1 == 0 {
        pop.deliver_new().and_then(|()| pop.deliver_again())
    } else {
        pop.deliver_again().and_then(|()| pop.deliver_new())
    };
    // Store the group's position even if messages are damaged, because `begin` may have written `delivery` rows.
    let claim = pop.end();
    delivered.map(|()| claim)
}

/// When `queen.cancel` moves a group's cursor past unread messages, [`settle_unreceived`] lists them for later pops in
/// at most this many rows of the table `delivery`. Only one consumer at a time can lock a row of the table `delivery`,
/// so spreading messages over more rows lets more consumers work.
const MAX_EARLIER_ROWS: i64 = 100;

/// Marks the message at `offset` as finished before any consumer of the group has popped it. Records the unread
/// messages before `offset` in the table `delivery`, so that pops still find them after the group's cursor has passed
/// them. Returns `false` if the group has already popped the message.
pub fn settle_unreceived(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    group: &Subscription,
    offset: i64,
) -> Result<bool> {
    let request = &ClaimRequest::new(0, None, true, None);
    let claiming = Claiming { tables, queue, partition, group, request, found_by: FoundBy::NameOrSweep };
    let (gid, pid) = (group.gid, partition.pid);
    share(Creation::MoveParallelCursor(gid), IfLocked::Wait);
    lock(Creation::ParallelCursor(gid, pid), IfLocked::Wait);
    let settled = ParallelPop::begin(&claiming).map(|pop| {
        let Some(mut pop) = pop else { return false };
        let first = pop.after.upto + 1;
        let is_unreceived = offset >= first;
        if is_unreceived {
            pop.after.take_upto(offset);
            let size = 1 + (offset - first) / MAX_EARLIER_ROWS;
            for first in (first..offset).step_by(size as usize) {
                let last = (first + size - 1).min(offset - 1);
                delivery::insert(tables, &Delivery::new(gid, pid, pop.now, first, last));
            }
            if group.registered {
                delivery_hints::add_for_returned(tables, gid, pid, pop.now);
            }
        }
        pop.end();
        is_unreceived
    });
    unlock(Creation::ParallelCursor(gid, pid));
    unlock_shared(Creation::MoveParallelCursor(gid));
    settled
}

struct ParallelPop<'a> {
    claiming: &'a Claiming<'a>,
    now: i64,
    request: ClaimRequest,
    /// The messages that the group's pops, including this one, have handed to consumers.
    after: Received,
    /// If this is the group's first parallel pop from the partition, the group's locked cursor for ordered pops.
    ordered: Option<Cursor>,
    /// The rows with earlier positions of the consumer group, which this pop deletes when it stores the new position.
    replaced: Vec<Tid>,
    batches: Vec<Batch>,
    filed: FiledCount,
    /// Whether the next pop may find messages in this partition, for example because a concurrent pop may roll back.
    may_have_more: bool,
    /// Time at which the next new message can be delivered, or `None` if no new message is delayed.
    not_before: Option<i64>,
}

impl<'a> ParallelPop<'a> {
    /// Reads the group's cursor. If a transaction that popped messages was rolled back, makes these messages available
    /// again. Returns `None` if the group has read the partition in order so far, and its cursor is still leased or
    /// locked.
    fn begin(claiming: &'a Claiming<'a>) -> Result<Option<ParallelPop<'a>>> {
        let Claiming { tables, partition, group, request, .. } = *claiming;
        let (gid, pid, now) = (group.gid, partition.pid, clock::now());
        let mut replaced = Vec::new();
        let newest = parallel_cursor::newest(tables, gid, pid);
        let newest_writer = newest.as_ref().map(|newest| newest.writer);
        let (before, ordered) = match newest {
            Some(newest) => {
                if newest.writer != Writer::Running {
                    replaced.push(newest.tid);
                }
                (newest.received, None)
            }
            None => {
                // Do not move a lease to the table `delivery`, because its consumer could not acknowledge messages
                // until this transaction commits.
                let is_leased = |cursor: &Cursor| cursor.live_lease(now).is_some();
                let cursor = match cursor::lock_unless(tables, gid, pid, IfLocked::Skip, is_leased) {
                    LockedCursor::Busy => return Ok(None),
                    LockedCursor::Held(cursor) => *cursor,
                    LockedCursor::Missing => Cursor::initial(gid, pid, start_of(tables, group, partition)?),
                };
                (Received::starting_after(cursor.committed), Some(cursor))
            }
        };
        let (mut after, free) = before.next(|row| {
            if let Some(writer) = newest_writer.filter(|_| row == before.row) {
                return writer;
            }
            let (writer, tid) = parallel_cursor::writer(tables, gid, pid, row);
            if writer != Writer::Running {
                replaced.extend(tid);
            }
            writer
        });
        for (first, last) in free {
            delivery::insert(tables, &Delivery::new(gid, pid, now, first, last));
        }
        if let Some(cursor) = &ordered {
            take_over_unsettled(claiming, cursor, &mut after, now);
        }
        Ok(Some(ParallelPop {
            claiming,
            now,
            request: request.clone(),
            after,
            ordered,
            replaced,
            batches: Vec::new(),
            filed: FiledCount::default(),
            may_have_more: false,
            not_before: None,
        }))
    }

    fn is_complete(&self) -> bool {
        self.request.messages <= 0 || self.request.bytes == 0 || self.request.is_full.get()
    }

    /// Returns the messages after the position `cursor` that this pop can deliver.
    fn read(&mut self, cursor: &mut Cursor, messages: i64) -> Result<Deliverable> {
        let request = ClaimRequest { messages, ..self.request.clone() };
        let read = Claiming { request: &request, ..*self.claiming }.deliverable(cursor, &mut self.filed, self.now);
        self.request.is_full.set(request.is_full.get());
        read
    }

    /// Delivers messages that no pop of the group has received yet.
    fn deliver_new(&mut self) -> Result<()> {
        if self.is_complete() {
            return Ok(());
        }
        let Claiming { tables, partition, group, .. } = *self.claiming;
        let mut cursor = Cursor::initial(group.gid, partition.pid, self.after.upto);
        match self.read(&mut cursor, self.request.messages) {
            Ok(Deliverable::Messages(found)) => {
                self.after.take_upto(found.last);
                let state = Delivery::new(group.gid, partition.pid, self.now, found.first, found.last);
                self.add(found, state);
            }
            Ok(Deliverable::Later(time)) => {
                self.after.take_upto(cursor.committed);
                self.not_before = Some(time);
            }
            Ok(Deliverable::Nothing) => {
                // Move the group's cursor past messages that retention has deleted. A group whose cursor still pointed
                // at deleted messages would seem to have a backlog, so pushes might not tell it about new messages.
                self.after.take_upto(cursor.committed.max(segment::trimmed(tables, partition.pid)));
            }
            // If the new messages are corrupt, still return the redeliveries, and let the next pop report the error.
            Err(_) if !self.batches.is_empty() => self.may_have_more = true,
            Err(e) => return Err(e),
        }
        Ok(())
    }

    /// Delivers messages again if their lease, or the pause after a failure, has ended. Must run even if the pop has
    /// enough messages, because the partition's delivery hint has to stay while a redelivery is due.
    fn deliver_again(&mut self) -> Result<()> {
        let Claiming { tables, partition, group, .. } = *self.claiming;
        let limit = usize::try_from(self.request.messages).unwrap_or(0);
        let due = delivery::due(tables, group.gid, partition.pid, self.now, limit);
        self.may_have_more |= due.more;
        for delivery in due.deliveries {
            // After a lease has expired, redeliver its messages one at a time, because one of them may have crashed the
            // consumer.
            let has_expired = delivery.lease.is_some();
            let must_wait = self.is_complete() || (has_expired && !self.batches.is_empty());
            if must_wait || delivery::lock(tables, &delivery, IfLocked::Skip) != Lock::Held {
                self.may_have_more = true;
                continue;
            }
            self.deliver_one_again(&delivery, has_expired);
            if has_expired && !self.batches.is_empty() {
                self.request.messages = 0;
            }
        }
        Ok(())
    }

    fn deliver_one_again(&mut self, delivery: &Delivery, alone: bool) {
        let tables = self.claiming.tables;
        let wanted = if alone { 1 } else { self.request.messages.min(delivery.messages()) };
        let mut cursor = Cursor::initial(delivery.gid, delivery.pid, delivery.first - 1);
        cursor.retries = delivery.failures;
        cursor.failing_since = delivery.failing_since;
        cursor.deliveries = DeliveryCounts::of_range(delivery.last, delivery.attempts);
        let mut due_at = delivery.due_at;
        // The offset of the first message whose redelivery is left to a later pop.
        let rest = match self.read(&mut cursor, wanted) {
            Ok(Deliverable::Messages(mut found)) if found.first <= delivery.last => {
                found.last = found.last.min(delivery.last);
                let rest = found.last + 1;
                self.add(found, delivery.clone());
                rest
            }
            // Retention has deleted all messages that were to be redelivered.
            Ok(Deliverable::Messages(_) | Deliverable::Nothing) => delivery.last + 1,
            Ok(Deliverable::Later(time)) => {
                due_at = due_at.max(time);
                cursor.committed + 1
            }
            Err(e) => {
                pgrx::warning!("messages could not be delivered again, the next attempt is in a minute: {}", e.message);
                due_at = self.now + DAMAGED_RETRY_INTERVAL;
                delivery.first
            }
        };
        delivery::delete(tables, delivery);
        if rest <= delivery.last {
            delivery::insert(tables, &Delivery { first: rest, due_at, ..delivery.clone() });
            self.may_have_more |= due_at <= self.now;
            if due_at > self.now {
                hint_at_end(self.claiming, due_at);
            }
        }
    }

    /// Adds messages to the result of this pop. Creates a lease for the delivered messages, unless the pop acknowledges
    /// them itself. `state` contains the delivery count and failure count that the messages had before this pop.
    fn add(&mut self, found: Messages, state: Delivery) {
        let Claiming { tables, queue, partition, group, request, .. } = *self.claiming;
        let Messages { segments, bytes, first, last, .. } = found;
        let attempt = state.attempts.saturating_add(1);
        let lease = (!request.auto_ack).then(|| request.lease(group.gid, partition.pid, self.now));
        if let Some(id) = lease {
            last_lease::record(id, LeasedFrom::OnlyParallel);
            let seconds = request.lease_seconds.unwrap_or(queue.options.lease_time);
            let due_at = self.now + i64::from(seconds) * 1_000_000;
            delivery::insert(tables, &Delivery { due_at, first, last, lease, attempts: attempt, ..state.clone() });
            hint_at_end(self.claiming, due_at);
        } else {
            transaction::require_durable();
        }
        self.request.messages -= last - first + 1;
        self.request.bytes = self.request.bytes.saturating_sub(bytes);
        self.request.has_messages = true;
        self.batches.push(Batch {
            queue: queue.name.clone(),
            partition: partition.clone(),
            group: group.name.clone(),
            first,
            last,
            lease,
            attempt,
            failures: state.failures,
            deferrals: state.deferrals,
            segments,
            bytes,
        });
    }

    fn end(mut self) -> Claim {
        let Claiming { tables, partition, group, .. } = *self.claiming;
        let has_taken = self.after.taken.iter().any(|taken| taken.row == self.after.row);
        // Create the group's cursor even if the pop found nothing, because pushes might not announce new messages to a
        // group that has no cursor in the partition.
        if has_taken || self.ordered.is_some() {
            parallel_cursor::write(tables, group.gid, partition.pid, &self.after, &self.replaced);
        }
        // Delete the cursor for ordered pops, because a concurrent pop may still believe that the partition is ordered.
        if let Some(cursor) = &self.ordered {
            cursor::remove(tables, cursor);
        }
        // Write the group's cursor before checking for new messages, so that either this pop sees a concurrent push, or
        // the push sees that the group has caught up and writes a delivery hint (see `broker/consume/delivery_hints.rs`).
        let has_new = segment::tail(tables, partition.pid, Visibility::IncludingUncommitted).offset > self.after.upto;
        let others_may_roll_back = self.after.taken.iter().any(|taken| taken.row != self.after.row);
        self.may_have_more |= others_may_roll_back || (has_new && self.not_before.is_none());
        self.claiming.request.is_full.set(self.request.is_full.get());
        match self.not_before {
            _ if !self.batches.is_empty() => {
                let may_have_more = self.may_have_more || has_new;
                Claim::Parallel { batches: self.batches, may_have_more }
            }
            _ if self.may_have_more => Claim::Busy,
            Some(time) => Claim::NotBefore(time),
            None => Claim::Empty(self.after.upto),
        }
    }
}

/// Lists the messages that ordered pops have delivered, and that the group has not settled, in the table `delivery`. So
/// they keep their counts of deliveries and failures, and their retry pause.
fn take_over_unsettled(claiming: &Claiming<'_>, cursor: &Cursor, received: &mut Received, now: i64) {
    let Cursor { gid, pid, committed, .. } = *cursor;
    // Only the first message can have failed, so it gets a row of its own.
    for last in std::iter::once(committed + 1).chain(cursor.deliveries.ends()) {
        let (first, attempts) = (received.upto + 1, cursor.deliveries.attempts_of(last));
        if last < first || attempts == 0 {
            continue;
        }
        let mut delivery = Delivery { attempts, ..Delivery::new(gid, pid, now, first, last) };
        if last == committed + 1 {
            delivery.due_at = cursor.busy_until(now).unwrap_or(now);
            delivery.failures = cursor.retries;
            delivery.failing_since = cursor.failing_since;
        }
        received.take_upto(last);
        delivery::insert(claiming.tables, &delivery);
        hint_at_end(claiming, delivery.due_at);
    }
}

/// Writes a delivery hint, so that pops redeliver messages at `time`, when their lease or retry pause ends.
fn hint_at_end(claiming: &Claiming<'_>, time: i64) {
    if claiming.group.registered {
        delivery_hints::add_for_delivery(claiming.tables, claiming.group.gid, claiming.partition.pid, time);
    }
}
