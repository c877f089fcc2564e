//! Calls that complete, release or renew a whole lease.

use super::History;
use super::work::Hold;
use crate::connection::Json;
use crate::reference::failures::Failures;
use crate::reference::outcomes::Outcome;
use crate::reference::position::{Lease, Progress};
use crate::reference::{Place, State};
use crate::time::{Answer, Moment, SECOND};
use crate::verdict::{Stop, stop};
use std::collections::{BTreeSet, HashSet};
use std::rc::Rc;

impl History {
    /// Returns whether the current transaction has changed the message, or settled another one of its batch.
    pub(super) fn is_own(&self, place: &Place, offset: i64) -> bool {
        let lease = || self.state().position(place).progress(offset).lease;
        self.session().work.holds.iter().any(|hold| match hold {
            Hold::Batch(held, id) => held == place && lease().is_some_and(|lease| lease.id == *id),
            _ => hold.changes(place, offset),
        })
    }

    /// Returns whether a lease lasted during the last call. For the transaction that holds it, it may last longer.
    pub(super) fn is_live(&self, place: &Place, offset: i64, lease: &Lease) -> Answer {
        self.now.is_before(lease.end).or(if self.is_own(place, offset) { Answer::Maybe } else { Answer::No })
    }

    /// Returns the messages of a lease, and whether the lease lasts for each.
    pub(super) fn leased(&self, state: &State, id: &str) -> Vec<(Place, i64, Answer)> {
        let mut leased = Vec::new();
        for place in state.places() {
            for (offset, lease) in state.position(&place).leases().filter(|(_, lease)| &*lease.id == id) {
                leased.push((place.clone(), offset, self.is_live(&place, offset, lease)));
            }
        }
        leased
    }

    /// Even a call that finds its lease ended may lock the lease's partitions.
    pub(super) fn visit_lease(&mut self, id: &str) {
        let tickets = self.tickets.iter().filter(|ticket| &*ticket.lease == id);
        for place in tickets.map(|ticket| ticket.place.clone()).collect::<HashSet<_>>() {
            self.hold(Hold::Visit(place.queue, place.group, Some(place.partition)));
        }
    }

    /// Returns the messages that a call has found in a lease, given its result and how that counts them.
    fn found_in_lease(&mut self, id: &str, result: i64, count: fn(&[(Place, i64)]) -> usize) -> Vec<(Place, i64)> {
        let leased = self.leased(&self.state(), id);
        self.visit_lease(id);
        let at_least = |least: Answer| -> Vec<(Place, i64)> {
            leased.iter().filter(|one| one.2 >= least).map(|(place, offset, _)| (place.clone(), *offset)).collect()
        };
        let (fewest, most) = (at_least(Answer::Yes), at_least(Answer::Maybe));
        let range = count(&fewest) as i64..=count(&most) as i64;
        ensure!(range.contains(&result), "the call returns {result} for its lease, but the model has {range:?}");
        match (result == *range.start(), result == *range.end()) {
            (true, false) => fewest,
            (false, true) => most,
            _ if fewest == most => most,
            _ => stop(Stop::Undecided),
        }
    }

    /// Changes a message of either kind of partition.
    fn change_leased(&mut self, place: &Place, offset: i64, change: impl FnOnce(&mut Progress)) {
        let mut position = self.state().position(place);
        let mut progress = position.progress(offset);
        change(&mut progress);
        if position.is_parallel {
            return self.write_progress(place, offset, progress);
        }
        if progress.is_settled {
            position.settle_up_to(offset);
            position.failures = Failures::default();
        } else {
            position.messages.insert(offset, progress);
        }
        self.write_position(place, position);
    }

    pub(super) fn ack_lease(&mut self) {
        if let Some(ticket) = self.random_ticket() {
            self.ack_this_lease(&ticket.lease);
        }
    }

    pub(super) fn ack_leases(&mut self) {
        let ids: Vec<Rc<str>> = (0..3).filter_map(|_| self.random_ticket()).map(|ticket| ticket.lease).collect();
        let sql = format!("SELECT lease_id, messages FROM queen.ack_leases('{{{}}}')", ids.join(","));
        let Some(rows) = self.call_for_rows(&sql) else { return };
        ensure!(rows.len() == ids.len(), "{} leases get {} rows", ids.len(), rows.len());
        for (id, row) in ids.iter().zip(rows) {
            ensure!(row["lease_id"] == **id, "the rows are not in the order of the leases");
            self.judge_ack_lease(id, row["messages"].number());
        }
    }

    /// Takes only a lease whose end is far, because a refusal would roll back the state by which to judge it.
    pub(super) fn finish_once(&mut self) {
        let Some(ticket) = self.random_ticket() else { return };
        let (state, id) = (self.state(), &*ticket.lease);
        let leased = self.leased(&state, id);
        let lasts = |(place, offset, _): &(Place, i64, Answer)| {
            let lease = state.position(place).progress(*offset).lease;
            lease.is_some_and(|lease| lease.end.earliest > self.now.latest + 10 * SECOND)
        };
        if leased.is_empty() || !leased.iter().all(lasts) {
            return;
        }
        let (mark, messages) = (format!("'c', '{{{id}}}', '{}'", ticket.place.group), leased.len() as i64);
        let sql =
            format!("SELECT queen.finish_once(queen.begin_once({mark}) ->> 'transaction', {mark}, '{id}', {messages})");
        if self.call(&sql).is_some() {
            self.judge_ack_lease(id, messages);
        }
    }

    pub(super) fn ack_this_lease(&mut self, id: &str) {
        if let Some(completed) = self.call(&format!("SELECT queen.ack_lease('{id}')")) {
            self.judge_ack_lease(id, completed.number());
        }
    }

    pub(super) fn judge_ack_lease(&mut self, id: &str, completed: i64) {
        for (place, offset) in self.found_in_lease(id, completed, <[_]>::len) {
            let state = self.state();
            if state.group_at(&place).conflates && state.position(&place).last_delivered() != Some(offset) {
                self.end_as(&place, offset, [Outcome::Skipped]);
            }
            self.change_leased(&place, offset, |progress| *progress = Progress::settled());
        }
    }

    pub(super) fn release(&mut self) {
        if let Some(ticket) = self.random_ticket() {
            self.release_this_lease(&ticket.lease);
        }
    }

    fn release_this_lease(&mut self, id: &str) {
        let Some(released) = self.call(&format!("SELECT queen.release('{id}')")) else { return };
        let partitions = |messages: &[(Place, i64)]| messages.iter().map(|one| &one.0).collect::<HashSet<_>>().len();
        for (place, offset) in self.found_in_lease(id, released.number(), partitions) {
            self.change_leased(&place, offset, |progress| progress.lease = None);
        }
    }

    /// Releases the leases that would not expire within a second.
    pub(super) fn release_all(&mut self) {
        let mut ids: BTreeSet<Rc<str>> = BTreeSet::new();
        for place in self.committed.places() {
            let position = self.committed.position(&place);
            let long = position.leases().filter(|(_, lease)| lease.end.earliest > self.now.latest + SECOND);
            ids.extend(long.map(|(_, lease)| lease.id.clone()));
        }
        for id in ids {
            self.release_this_lease(&id);
            self.autocommit();
        }
    }

    pub(super) fn renew(&mut self) {
        let Some(ticket) = self.random_ticket() else { return };
        let (id, seconds, state) = (ticket.lease, self.random.pick(&[1, 1, 3600]), self.state());
        let end_of = |place: &Place, offset| state.position(place).progress(offset).lease.expect("a lease").end;
        // `renew_lease` returns one time, so it suits only a lease that is in one piece.
        let leased = self.leased(&state, &id);
        let is_whole = leased.iter().all(|(place, offset, _)| {
            *place == leased[0].0
                && *offset == leased[0].1 + leased.iter().filter(|one| one.1 < *offset).count() as i64
                && end_of(place, *offset) == end_of(place, leased[0].1)
        });
        let rows = if is_whole && self.held_by_others().next().is_none() && self.random.once_in(2) {
            self.call_for_rows(&format!(
                "SELECT micros(e) AS end FROM queen.renew_lease('{id}', {seconds}) e WHERE e IS NOT NULL"
            ))
        } else {
            self.call_for_rows(&format!(
                "SELECT partition_id, first_offset, last_offset, micros(expires_at) AS end
                   FROM queen.renew_leases('{{{id}}}', {seconds})"
            ))
        };
        let Some(rows) = rows else { return };
        let leased = self.leased(&state, &id);
        ensure!(rows.is_empty() || !leased.is_empty(), "a lease that has ended is renewed");
        self.visit_lease(&id);
        for (place, offset, is_live) in leased {
            let row = rows.iter().find(|row| {
                row.get("partition_id").is_none_or(|partition| {
                    *partition == *place.partition_id
                        && (row["first_offset"].number()..=row["last_offset"].number()).contains(&offset)
                })
            });
            let is_locked =
                self.held_during_call().any(|hold| hold.visits(&place) || hold.stops(place.queue, place.group));
            let Some(row) = row else {
                ensure!(!is_live.is_sure(), "lost: the renewal leaves out offset {offset} of {place}");
                continue;
            };
            let (end, old, asked) = (row["end"].number(), end_of(&place, offset), self.now.plus(seconds * SECOND));
            if is_locked && (old.earliest..=old.latest).contains(&end) {
                continue;
            }
            ensure!(is_live.is_possible(), "the expired lease on offset {offset} of {place} is renewed");
            let expected = old.earliest.max(asked.earliest)..=old.latest.max(asked.latest);
            ensure!(expected.contains(&end), "offset {offset} of {place} is renewed until {end}, not {expected:?}");
            if !(old.earliest..=old.latest).contains(&end) || asked.latest >= old.earliest {
                let set_end = |lease: Lease| Lease { end: Moment::exactly(end), ..lease };
                self.change_leased(&place, offset, |progress| progress.lease = progress.lease.take().map(set_end));
            }
        }
    }
}
