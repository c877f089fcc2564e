//! Claims messages of a parallel partition: new ones, those of rolled-back pops, and due deliveries.

use super::{Batch, Claim, ClaimRequest, Revisit, split};
use crate::broker::consume::read::{Deliverable, Messages, Range, Reader};
use crate::broker::position::Consumer;
use crate::broker::position::parallel::HeldReceived;
use crate::broker::settle::last_lease::{self, LeasedFrom};
use crate::broker::storage::delivery_hints::{self, DAMAGED_RETRY_INTERVAL};
use crate::error::{Error, ErrorKind, Result};
use crate::pg::commit::transaction;
use crate::pg::process::{clock, interrupts, report};
use crate::pg::rows::index_scan::Visibility;
use crate::pg::values::row::{IfLocked, Lock};
use crate::tables::position::delivery::{self, Delivery, Due};
use crate::tables::storage::segment;
use queen_core::delivery::delivery_counts::DeliveryCounts;
use queen_core::delivery::limit::{Allowed, History};
use queen_core::types::{Offset, Timestamp};
use std::cell::Cell;

pub(super) fn claim(consumer: &Consumer<'_>, held: HeldReceived<'_>, request: &mut ClaimRequest) -> Result<Claim> {
    let (tables, gid, now) = (consumer.tables, consumer.group.gid, clock::now());
    let room = consumer.limits().filter(|_| !request.auto_ack).try_fold(request.parallel_room, |free, (pid, limit)| {
        request.room(tables, gid, pid, limit).map(|room| room.min(free))
    });
    let free = room.unwrap_or(0);
    let withheld = request.budget.withhold_above(free);
    let reader = Reader::new(consumer, now);
    let mut pop = Pop {
        consumer,
        held,
        request,
        reader,
        now,
        batches: Vec::new(),
        has_more: free <= 0,
        is_alone: false,
        not_before: None,
        key_error: None,
    };
    pop.deliver_rolled_back();
    let due = pop.find_due();
    let is_new_first = is_turn_of_new(&due, now);
    let mut delivered = if is_new_first { pop.deliver_new() } else { Ok(()) };
    let mut reads_on = delivered.is_ok() && pop.deliver_due(due);
    while reads_on {
        interrupts::check();
        let due = pop.find_due();
        reads_on = pop.deliver_due(due);
    }
    if !is_new_first {
        delivered = pop.deliver_new();
    }
    let delivered = pop.key_error.take().map_or(delivered, Err);
    let mut claim = pop.end();
    if room.is_err_and(|full| full.until.is_some()) {
        claim.revisit = Revisit::WhenFree;
    }
    request.budget.messages += withheld;
    request.parallel_room -= claim.batches.iter().map(Batch::messages).sum::<i64>();
    delivered.map(|()| claim)
}

/// Redeliveries come before new messages, but only for this many pops of a backend in a row, and this many attempts.
const MAX_PRECEDENCE: i32 = 10;

/// Beyond [`MAX_PRECEDENCE`], chance decides which kind comes first, so that neither starves the other.
fn is_turn_of_new(due: &Due, now: Timestamp) -> bool {
    thread_local! {
        static IN_A_ROW: Cell<i32> = const { Cell::new(0) };
    }
    let Some(first) = due.deliveries.first() else {
        IN_A_ROW.set(0);
        return false;
    };
    IN_A_ROW.set(IN_A_ROW.get().saturating_add(1));
    // The last bit of a coarse clock never changes, so take a hash of the time.
    let coin = xxhash_rust::xxh3::xxh3_64(&now.to_le_bytes()) & 1 == 0;
    IN_A_ROW.get().max(first.attempts.saturating_add(first.deferrals)) > MAX_PRECEDENCE && coin
}

/// A row has no count of expiries. If its lease has expired, all its deliveries without a failure stand for them.
fn history(due: &Delivery) -> History {
    let expiries = if due.lease.is_some() { due.attempts.saturating_sub(due.failures) } else { 0 };
    History { deliveries: due.attempts, expiries }
}

struct Pop<'a, 'h> {
    consumer: &'a Consumer<'a>,
    held: HeldReceived<'h>,
    request: &'a mut ClaimRequest,
    reader: Reader<'a>,
    now: Timestamp,
    batches: Vec<Batch>,
    /// Whether the next pop may find messages that were received before.
    has_more: bool,
    /// Whether the pop has a message that [comes singly](Self::comes_singly), and so takes no other from this partition.
    is_alone: bool,
    /// The time until which the next new message is delayed.
    not_before: Option<Timestamp>,
    /// Invalid keys fail the whole pop, unlike damage, which only postpones its messages.
    key_error: Option<Error>,
}

impl Pop<'_, '_> {
    fn is_complete(&self) -> bool {
        self.is_alone || self.key_error.is_some() || self.request.budget.is_spent()
    }

    /// Returns whether this message gets a lease of its own, so that a crash or a failure can be blamed on it.
    fn must_come_alone(&self, due: &Delivery) -> bool {
        let limit = self.consumer.options().max_deliveries;
        self.request.budget.isolates(if due.comes_alone { Allowed::Alone } else { history(due).allowed(limit) })
    }

    /// Returns whether a pop takes only one of these messages. Without a limit of deliveries, that holds from the first
    /// expiry on, but other partitions may fill the batch.
    fn comes_singly(&self, due: &Delivery) -> bool {
        self.must_come_alone(due) || (due.lease.is_some() && self.consumer.options().max_deliveries == 0)
    }

    fn deliver_new(&mut self) -> Result<()> {
        let mut has_hint = false;
        while let Some(offset) = self.deliver_next_new()? {
            // An event for another process waits as a due delivery, so that it holds up none behind it.
            let (gid, pid) = self.consumer.ids();
            let left = Delivery::new(gid, pid, self.now, offset, offset);
            if has_hint {
                delivery_hints::store_rest(self.consumer, &left, self.now);
            } else {
                delivery_hints::store_delivery(self.consumer, &left);
            }
            has_hint = true;
            self.held.received.take_upto(offset);
            self.has_more = true;
        }
        Ok(())
    }

    /// Returns the offset of the next new message if that is an event for another process.
    fn deliver_next_new(&mut self) -> Result<Option<Offset>> {
        if self.is_complete() || self.consumer.must_drain() {
            return Ok(None);
        }
        let ((gid, pid), counts) = (self.consumer.ids(), DeliveryCounts::default());
        let mut range = Range::new(self.held.received.upto, Offset::MAX, &counts);
        let read = self.reader.in_order(&mut range, &mut self.request.budget);
        self.held.received.take_upto(range.after);
        match read {
            Ok(Deliverable::Messages(found)) => {
                self.held.received.take_upto(found.last);
                let state = Delivery::new(gid, pid, self.now, found.first, found.last);
                self.add(found, &state);
            }
            Ok(Deliverable::Left(offset)) => return Ok(Some(offset)),
            Ok(Deliverable::Later(time)) => self.not_before = Some(time),
            // A push writes no hint for a group that seems to be behind, so pass what retention has deleted.
            Ok(Deliverable::Nothing | Deliverable::Uncommitted(_)) => {
                self.held.received.take_upto(segment::trimmed(self.consumer.tables, pid))
            }
            Err(e) if e.kind == ErrorKind::InvalidKey => self.key_error = Some(e),
            // Return the redeliveries, and let the next pop report the damage.
            Err(_) if !self.batches.is_empty() => self.has_more = true,
            Err(e) => return Err(e),
        }
        Ok(None)
    }

    /// Takes only as many messages of rolled-back pops as this pop wants, because its own transaction may stay open.
    fn deliver_rolled_back(&mut self) {
        let (gid, pid) = self.consumer.ids();
        for (first, last) in std::mem::take(&mut self.held.rolled_back) {
            if self.is_complete() {
                return;
            }
            let rest = self.deliver_again(&Delivery::new(gid, pid, self.now, first, last), last);
            let is_postponed = rest.first <= last && self.is_put_off(&rest);
            if is_postponed {
                delivery_hints::store_delivery(self.consumer, &rest);
            }
            if is_postponed || rest.first > first {
                self.held.received.take_back(first, if is_postponed { last } else { last.min(rest.first - 1) });
            }
        }
    }

    /// Returns whether this pop cannot get the first message: it is not due, or is for another process.
    fn is_put_off(&self, rest: &Delivery) -> bool {
        let left = self.request.budget.left_in(rest.pid);
        rest.due_at > self.now || left.is_some_and(|left| left.has(rest.pid, rest.first))
    }

    fn find_due(&mut self) -> Due {
        let ((gid, pid), wanted) = (self.consumer.ids(), usize::try_from(self.request.budget.messages).unwrap_or(0));
        let Some(left) = self.request.budget.left_in(pid) else {
            return delivery::due(self.consumer.tables, gid, pid, self.now, wanted);
        };
        // The other process needs the partition's hint.
        self.has_more = true;
        left.other_due(self.consumer, self.now, wanted)
    }

    /// Delivers messages whose lease or pause has ended. Runs even if the pop has enough, because the partition's
    /// delivery hint must stay while one is due. Returns whether to read on, because rows that it read held only deleted,
    /// delayed or undeliverable messages.
    fn deliver_due(&mut self, mut due: Due) -> bool {
        let (tables, caller) = (self.consumer.tables, self.request.budget.caller);
        if split::would_hide_rest(&due.deliveries, self.request.budget.messages, |one| self.comes_singly(one))
            && split::run_worker(tables, self.consumer.ids(), caller)
        {
            self.now = clock::now();
            due = self.find_due();
        }
        let mut has_read_in_vain = false;
        for delivery in due.deliveries {
            let is_single = self.comes_singly(&delivery);
            let needs_own_call =
                self.batches.is_empty() && self.must_come_alone(&delivery) && self.request.budget.call_has_messages();
            if needs_own_call {
                self.request.budget.skipped_lone_in = Some(delivery.pid);
            }
            let has_others = !self.batches.is_empty() || needs_own_call;
            let must_wait =
                self.is_complete() || (is_single && has_others) || !split::is_return_seen(&delivery, caller);
            if must_wait || delivery::lock(tables, &delivery, IfLocked::Skip) != Lock::Held {
                self.has_more = true;
                continue;
            }
            delivery::delete(tables, &delivery);
            let batches = self.batches.len();
            let rest = self.deliver_again(&delivery, if is_single { delivery.first } else { delivery.last });
            has_read_in_vain |= (rest.first > rest.last || self.is_put_off(&rest)) && self.batches.len() == batches;
            if rest.first <= rest.last {
                self.has_more |= rest.due_at <= self.now;
                delivery_hints::store_rest(self.consumer, &rest, delivery.due_at);
            }
            if is_single && !self.batches.is_empty() {
                self.is_alone = true;
                self.request.budget.has_lone_message |= delivery.comes_alone && self.must_come_alone(&delivery);
            }
        }
        let reads_on = due.more && has_read_in_vain && !self.is_complete();
        self.has_more |= due.more && !reads_on;
        reads_on
    }

    /// Delivers the messages of `delivery` up to the offset `upto`, and returns the rest, which may be empty.
    fn deliver_again(&mut self, delivery: &Delivery, upto: Offset) -> Delivery {
        let counts = DeliveryCounts::of_history(delivery.last, history(delivery));
        let mut range = Range {
            failures: delivery.failures,
            failing_since: delivery.failing_since,
            deferrals: delivery.deferrals,
            is_split: delivery.is_split,
            ..Range::new(delivery.first - 1, delivery.last, &counts)
        };
        let withheld = self.request.budget.withhold_above(upto - range.after);
        let read = self.reader.in_order(&mut range, &mut self.request.budget);
        self.request.budget.messages += withheld;
        let mut rest = Delivery { first: range.after + 1, ..*delivery };
        match read {
            Ok(Deliverable::Messages(found)) => {
                rest.first = found.last + 1;
                self.add(found, delivery);
            }
            Ok(Deliverable::Nothing) => {
                // Retention may have deleted only the first messages, while this pop was reading.
                let trimmed = segment::trimmed(self.consumer.tables, delivery.pid);
                rest.first = if trimmed >= rest.first { trimmed + 1 } else { rest.last + 1 };
            }
            Ok(Deliverable::Later(time) | Deliverable::Uncommitted(time)) if time > self.now => rest.due_at = time,
            Ok(Deliverable::Later(_) | Deliverable::Uncommitted(_) | Deliverable::Left(_)) => {}
            Err(e) if e.kind == ErrorKind::InvalidKey => self.key_error = Some(e),
            Err(e) => {
                report::warning!(
                    "messages could not be delivered again, the next attempt is in a minute: {}",
                    e.message
                );
                rest.due_at = self.now + DAMAGED_RETRY_INTERVAL;
            }
        }
        rest
    }

    /// Leases messages, whose counts before this pop are those of `state`.
    fn add(&mut self, found: Messages, state: &Delivery) {
        let attempts = state.attempts.saturating_add(1);
        let lease = self.request.lease(self.consumer, &found, self.now);
        let popped = Delivery {
            due_at: self.now,
            first: found.first,
            last: found.last,
            lease: None,
            attempts,
            comes_alone: false,
            ..*state
        };
        if let Some(lease) = &lease {
            let leased = Delivery { due_at: lease.expires_at, lease: Some(lease.id), ..popped };
            let delivery = delivery_hints::store_delivery(self.consumer, &leased);
            last_lease::record(lease.id, LeasedFrom::OneDelivery { qid: self.consumer.queue.qid, delivery });
        } else if transaction::may_stay_open() {
            // A cancel must tell this pop from another cancel, for which it would wait.
            delivery::show_until_commit(self.consumer.tables, &popped);
        }
        let batch = Batch::new(self.consumer, found, lease.map(|lease| lease.id), attempts, state.failures);
        self.batches.push(Batch { deferrals: state.deferrals, ..batch });
    }

    fn end(self) -> Claim {
        // Write the position before looking for new messages, so that either this pop sees a concurrent push, or the
        // push sees that the group has caught up.
        delivery_hints::write_position(self.consumer, &self.held);
        let (tables, pid, received) = (self.consumer.tables, self.consumer.partition.pid, &self.held.received);
        // What this backend has seen may have been rolled back, so only a pop with messages relies on it.
        let has_new = (!self.batches.is_empty() && segment::has_seen_after(pid, received.upto))
            || segment::tail(tables, pid, Visibility::IncludingUncommitted).offset > received.upto;
        let revisit = match self.not_before {
            _ if self.has_more || received.may_get_back() => Revisit::Soon,
            Some(time) if self.batches.is_empty() => Revisit::At(time),
            // Whoever settles that delivery writes a hint.
            _ if self.consumer.must_drain() && delivery::exists_untouched(tables, self.consumer.group.gid, pid) => {
                Revisit::Never
            }
            _ if has_new => Revisit::Soon,
            _ => Revisit::Never,
        };
        Claim { batches: self.batches, revisit }
    }
}
