//! Acknowledgments of single messages, and `cancel`.

use super::pops::Pop;
use super::timers::timers_in_order;
use super::work::Hold;
use super::{History, Ticket, literal};
use crate::connection::Json;
use crate::reference::duplicates::is_unique_key;
use crate::reference::failures::{Ack, Fate, HOPELESS, Status, UNDONE};
use crate::reference::ordered_acks::{self, AckResult, Call, ERRORS, awaiting_answer, skips_one_of};
use crate::reference::outcomes::Outcome;
use crate::reference::position::Progress;
use crate::reference::{Place, State};
use crate::time::{Answer, MILLISECOND, SECOND};
use queen_tests::sidecar_sql::acknowledge;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub(super) const COLUMNS: &str = "success, error, lease_released, dlq, dropped, noop, settled";

impl History {
    /// Returns a message that a pop has returned: mostly one that is still leased, otherwise a recent one.
    pub(super) fn random_ticket(&mut self) -> Option<Ticket> {
        let state = self.state();
        let is_leased = |ticket: &&Ticket| {
            let lease =
                state.exists(&ticket.place).then(|| state.position(&ticket.place).progress(ticket.offset).lease);
            lease.flatten().is_some_and(|lease| lease.id == ticket.lease && lease.end.latest > self.now.latest)
        };
        let leased: Vec<Ticket> = self.tickets.iter().rev().take(60).filter(is_leased).cloned().collect();
        let recent = &self.tickets[self.tickets.len().saturating_sub(12)..];
        if self.random.once_in(6) { self.random.any(recent) } else { self.random.any(&leased) }
    }

    /// Mostly returns the first message of the ticket's ordered lease instead, which alone can be completed by itself.
    pub(super) fn mostly_in_order(&mut self, ticket: Ticket) -> Ticket {
        let state = self.state();
        let first = state.exists(&ticket.place).then(|| awaiting_answer(&state, &ticket.place).first().copied());
        let is_first = |one: &&Ticket| {
            (&one.place, &one.lease, Some(one.offset)) == (&ticket.place, &ticket.lease, first.flatten())
        };
        self.tickets.iter().rfind(is_first).cloned().filter(|_| !self.random.once_in(5)).unwrap_or(ticket)
    }

    /// Returns whether these acks would complete a message behind one of their lease that they do not name.
    fn is_out_of_order(&self, place: &Place, lease: Option<&str>, acks: &[Ack]) -> Answer {
        let state = self.state();
        let position = state.exists(place).then(|| state.position(place));
        let held = position.as_ref().and_then(|one| one.ordered_lease()).filter(|(_, held)| Some(&*held.id) == lease);
        let skips = |_: &_| skips_one_of(&awaiting_answer(&state, place), &state, place, acks);
        held.filter(skips).map_or(Answer::No, |(last, held)| self.is_live(place, last, held))
    }

    /// The law of SQL: **a message is completed only if its consumer says so.** Returns `None` after an error.
    pub(super) fn call_with_acks(
        &mut self,
        query: &str,
        place: &Place,
        lease: Option<&str>,
        acks: &[Ack],
    ) -> Option<Vec<Value>> {
        let may_be_refused = self.is_out_of_order(place, lease, acks).is_possible();
        let result = self.try_call_for_rows(query, if may_be_refused { &["22023"] } else { &[] });
        self.reach("a completion is out of order", result.as_ref().is_err_and(|code| code == "22023"));
        result.ok()
    }

    pub(super) fn random_ack(&mut self, key: &str, weight_of_completed: usize) -> Ack {
        let statuses = [Status::Completed, Status::Failed, Status::Retry, Status::Release, Status::Dlq];
        let status = statuses[self.random.weighted(&[weight_of_completed, 6, 2, 2, 1])];
        let mut ack = Ack { key: key.to_owned(), status, error: "no", reason: None, delay: None };
        let variant = self.random.below(12);
        match (status, variant) {
            (Status::Failed, 0) => ack.error = HOPELESS,
            (Status::Failed, 1) => ack.reason = Some("fatal"),
            (Status::Failed | Status::Retry | Status::Release, 2..5) => ack.delay = Some(800 * MILLISECOND),
            (Status::Failed | Status::Retry | Status::Release, 5) => ack.delay = Some(3600 * SECOND),
            _ => {}
        }
        if status == Status::Retry && variant.is_multiple_of(3) {
            ack.reason = Some(UNDONE);
        }
        ack
    }

    /// Returns the ticket's lease id, or sometimes none if the documents say which message an ack then means. Only
    /// HTTP allows that, and `answers.rs` has its completions in passing.
    fn random_lease_id(&mut self, ticket: &Ticket, acks: &[Ack]) -> Option<String> {
        let (state, place) = (self.state(), &ticket.place);
        let is_clear = state.exists(place) && {
            let (position, stored) = (state.position(place), &state.partition(place).messages);
            let open = stored.iter().map(|one| one.offset).filter(|&offset| offset > position.floor);
            let open: Vec<i64> = open.filter(|&offset| offset >= state.partition(place).start).collect();
            position.has_cursor
                && position.dead_ahead.is_empty()
                && position.is_parallel == state.is_parallel(place)
                && acks.iter().all(|ack| stored.iter().filter(|message| message.key == ack.key).count() <= 1)
                && (position.is_parallel || !skips_one_of(&open, &state, place, acks))
                && !self.held_by_others().any(|hold| *hold == Hold::Queue(place.queue))
        };
        (!self.random.once_in(5) || !is_clear).then(|| ticket.lease.to_string())
    }

    pub(super) fn ack(&mut self) {
        let Some(ticket) = self.random_ticket() else { return };
        let ticket = self.mostly_in_order(ticket);
        let acks = [self.random_ack(&ticket.key, 30)];
        let lease = self.random_lease_id(&ticket, &acks);
        if lease.is_none() {
            return self.send_acks(&ticket, None, &acks);
        }
        let (Place { partition_id, group, .. }, ack) = (&ticket.place, &acks[0]);
        let query = format!(
            "SELECT {COLUMNS} FROM queen.ack('{partition_id}', '{}', consumer_group => '{group}', lease_id => {}, {})",
            ack.key,
            literal(lease.as_ref()),
            arguments(ack)
        );
        if let Some(rows) = self.call_with_acks(&query, &ticket.place, lease.as_deref(), &acks) {
            self.judge_acks(&ticket.place, lease.as_deref(), &acks, &rows);
        }
    }

    pub(super) fn ack_batch(&mut self) {
        let Some(ticket) = self.random_ticket() else { return };
        let of_place = self.tickets.iter().filter(|other| other.place == ticket.place);
        let (own, others): (Vec<&Ticket>, Vec<&Ticket>) = of_place.partition(|other| other.lease == ticket.lease);
        let mut keys: Vec<String> = own.iter().map(|ticket| ticket.key.clone()).collect();
        let leaves_out = self.random.once_in(2);
        keys.retain(|key| *key == ticket.key || !leaves_out || !self.random.once_in(3));
        if self.random.once_in(4) {
            keys.push(self.random.any(&others).map_or("unknown".to_owned(), |other| other.key.clone()));
        }
        let mut seen = BTreeSet::new();
        keys.retain(|key| seen.insert(key.clone()));
        if self.random.once_in(4) {
            keys.reverse();
        }
        let acks: Vec<Ack> = keys.iter().map(|key| self.random_ack(key, 20)).collect();
        let lease = self.random_lease_id(&ticket, &acks);
        self.send_acks(&ticket, lease.as_deref(), &acks);
    }

    /// Calls `ack_batch` for the ticket's partition.
    pub(super) fn send_acks(&mut self, ticket: &Ticket, lease: Option<&str>, acks: &[Ack]) {
        let (before, step, has_results) = (self.state(), self.step, self.random.once_in(2));
        let item = |ack: &Ack| {
            let mut item = item_of_batch(&ticket.place, lease, ack);
            if has_results && ack.status == Status::Completed {
                item["jobResult"] = json!([step, ack.key]);
            }
            item
        };
        let items = Value::from_iter(acks.iter().map(item));
        let query = batch_query(&items, &ticket.place, lease.is_some());
        if let Some(rows) = self.call_with_acks(&query, &ticket.place, lease, acks) {
            self.judge_acks(&ticket.place, lease, acks, &rows);
            if has_results {
                self.add_results(&before, &ticket.place, acks, |key| json!([step, key]).to_string());
            }
        }
    }

    pub(super) fn nack(&mut self) {
        let Some(ticket) = self.random_ticket() else { return };
        let ack = self.random_ack(&ticket.key, 0);
        self.nack_with(&ticket, ack);
    }

    /// Pushes a message, pops one, and makes it a dead letter.
    pub(super) fn reject(&mut self) {
        self.push_batch();
        self.autocommit();
        self.reject_last_of(1);
    }

    /// Pops a batch, and makes only its last message a dead letter.
    pub(super) fn reject_last_of(&mut self, batch: usize) {
        let pop = Pop { batch, partition: None, auto_ack: false, lease_seconds: Some(3600), ..self.random_pop() };
        if self.pop_with(&pop) > 0 {
            self.autocommit();
            self.note_automatic_pauses();
            let ticket = self.tickets.last().expect("the popped message").clone();
            self.nack_with(
                &ticket,
                Ack { key: ticket.key.clone(), status: Status::Dlq, error: "no", reason: None, delay: None },
            );
        }
    }

    /// Pushes and pops a batch, fails one of its messages, and completes the others.
    pub(super) fn fail_one(&mut self) {
        self.push_batch();
        self.autocommit();
        let pop = Pop { batch: 10, partition: None, auto_ack: false, lease_seconds: Some(3600), ..self.random_pop() };
        let messages = self.pop_with(&pop);
        self.autocommit();
        self.note_automatic_pauses();
        let Some(ticket) = self.tickets.get(self.tickets.len() - messages).cloned() else { return };
        let ack = Ack { key: ticket.key.clone(), status: Status::Retry, error: "no", reason: None, delay: None };
        self.nack_with(&ticket, ack);
        self.autocommit();
        self.ack_this_lease(&ticket.lease);
    }

    fn nack_with(&mut self, ticket: &Ticket, ack: Ack) {
        let acks = [ack];
        let state = self.state();
        let has_key = |(place, offset, _): &(Place, i64, Answer)| {
            state.partition(place).stored().iter().any(|message| message.offset == *offset && message.key == ticket.key)
        };
        let places: Vec<Place> =
            self.leased(&state, &ticket.lease).into_iter().filter(has_key).map(|one| one.0).collect();
        let is_ambiguous = places.iter().any(|place| *place != places[0]);
        let query =
            format!("SELECT {COLUMNS} FROM queen.nack('{}', '{}', {})", ticket.lease, ticket.key, arguments(&acks[0]));
        // If the lease has expired in one of two partitions, the result would not tell which message has failed.
        let lasts = |place: &Place| {
            state.position(place).leases().all(|(_, lease)| lease.end.earliest > self.now.latest + 600 * SECOND)
        };
        if is_ambiguous && !places.iter().all(lasts) {
            return;
        }
        let Ok(rows) = self.try_call_for_rows(&query, if is_ambiguous { &["QN017"] } else { &[] }) else { return };
        ensure!(!is_ambiguous, "ambiguous: nack accepts a transaction id that its lease has in two partitions");
        self.visit_lease(&ticket.lease);
        match places.first() {
            Some(place) => self.judge_acks(place, Some(&ticket.lease), &acks, &rows),
            None => ensure!(!rows[0]["success"].is_true(), "nack accepts a message that its lease does not have"),
        }
    }

    /// Completes a message and pushes another with `queen.transaction`.
    pub(super) fn ack_and_push(&mut self) {
        let Some(ticket) = self.random_ticket() else { return };
        let Ticket { place, offset, key, lease } = self.mostly_in_order(ticket);
        let (push, state) = (self.push_anywhere(), self.state());
        let operations = json!([
            {"type": "push", "items": [self.item(&push)]},
            {"type": "ack", "partitionId": *place.partition_id, "transactionId": key, "leaseId": *lease,
             "consumerGroup": place.group, "jobResult": offset},
        ]);
        let Some(result) = self.call(&format!("SELECT queen.transaction('{operations}')")) else { return };
        let arrivals = self.arrivals_now(vec![push]);
        let acks = [Ack { key, status: Status::Completed, error: "", reason: None, delay: None }];
        if result["success"].is_true() {
            ensure!(self.store_now(&arrivals, 1)[0].is_some(), "transaction succeeds without storing its message");
            self.judge_acks(&place, Some(&lease), &acks, &[json!({"success": true})]);
            return self.add_results(&state, &place, &acks, |_| offset.to_string());
        }
        let is_leased = self.leased(&state, &lease).contains(&(place.clone(), offset, Answer::Yes));
        let is_in_order = !self.is_out_of_order(&place, Some(&lease), &acks).is_possible();
        let is_valid = is_leased && is_in_order && offset >= state.partition(&place).start;
        ensure!(
            !is_valid || arrivals[arrivals.len() - 1].is_duplicate.is_possible(),
            "transaction fails without a reason"
        );
    }

    pub(super) fn judge_acks(&mut self, place: &Place, lease: Option<&str>, acks: &[Ack], rows: &[Value]) {
        self.judge_part_of_acks(place, lease, acks, rows, 0);
    }

    /// The same call has failed the rest of the lease, in so many `other_partitions`.
    pub(super) fn judge_part_of_acks(
        &mut self,
        place: &Place,
        lease: Option<&str>,
        acks: &[Ack],
        rows: &[Value],
        other_partitions: usize,
    ) {
        ensure_same!(rows.len(), acks.len(), "the number of results");
        self.hold(Hold::Visit(place.queue, place.group, Some(place.partition)));
        let state = self.state();
        let position = state.exists(place).then(|| state.position(place));
        let has_lease = |id| position.iter().any(|position| position.leases().any(|(_, lease)| &*lease.id == id));
        if !lease.is_none_or(has_lease) {
            let is_refused = rows.iter().all(|row| !row["success"].is_true());
            return ensure!(is_refused, "twice: an ack succeeds in {place} with a lease that has ended");
        }
        let has_skipped = self.is_out_of_order(place, lease, acks).is_possible();
        ensure!(
            !has_skipped || rows.iter().all(|row| row["success"] == false),
            "lost: an ack skips a message of {place}"
        );
        if position.is_some_and(|position| position.is_parallel) {
            let failed = acks.iter().filter(|ack| matches!(ack.status, Status::Failed | Status::Dlq)).count();
            let blames_none = failed + other_partitions > 1 && acks.iter().all(|ack| ack.status != Status::Completed);
            for (ack, row) in acks.iter().zip(rows) {
                self.judge_parallel_ack(&state, place, lease, ack, row, blames_none);
            }
        } else {
            self.judge_ordered_acks(&state, place, lease.is_some(), acks, rows, other_partitions);
        }
    }

    fn judge_ordered_acks(
        &mut self,
        state: &State,
        place: &Place,
        has_lease_id: bool,
        acks: &[Ack],
        rows: &[Value],
        other_partitions: usize,
    ) {
        let position = state.position(place);
        let (last, is_leased) = match position.ordered_lease() {
            Some((last, lease)) => (last, self.is_live(place, last, lease)),
            None => (i64::MAX, Answer::No),
        };
        let mut outcomes = Vec::new();
        for is_leased in is_leased.possibilities() {
            // An expired lease may still limit what can be acknowledged without a lease id.
            for last_offset in if is_leased { vec![last] } else { vec![last, i64::MAX] } {
                let call = Call {
                    place,
                    acks,
                    has_lease_id,
                    is_leased,
                    last_offset,
                    fails_other_partitions: other_partitions > 0,
                    counting: self.counting(&state.queues[place.queue]),
                    now: self.now,
                };
                outcomes.extend(ordered_acks::outcomes(state, &call));
            }
        }
        // queen remembers only the last settled message whose unique key was used again, but also beyond retention.
        let is_open = |ack: &Ack, one: &AckResult, other: &AckResult| {
            is_unique_key(&ack.key)
                && (one.noop || one.error == Some("already committed"))
                && matches!(other.error, Some("unresolvable" | "blocked key"))
        };
        let agrees = |((row, ack), expected): ((&Value, &Ack), &AckResult)| match row.get("error") {
            None => expected.error.is_none(),
            Some(_) if is_open(ack, expected, &ack_result(row)) || is_open(ack, &ack_result(row), expected) => true,
            Some(_) => ack_result(row) == *expected,
        };
        let Some(outcome) = outcomes.iter().find(|one| rows.iter().zip(acks).zip(&one.results).all(agrees)) else {
            violation!("the results of acks in {place} differ from those of the model: {:?}", outcomes[0].results);
        };
        if !state.has_lost_next(place) && rows[0].get("settled").is_some() {
            let settled: i64 = rows.iter().map(|row| row["settled"].as_i64().unwrap_or(0)).sum();
            let replays = i64::from(outcome.position.replay != position.replay);
            let ahead = outcome.position.dead_ahead.len() - position.dead_ahead.len();
            let most = outcome.position.floor - position.floor + replays + ahead as i64;
            // A seek may have left the cursor behind a hole, where the model's position is before it.
            let next = state.partition(place).since(position.floor + 1).first().map(|next| next.offset);
            let hole = next.filter(|&next| next <= outcome.position.floor).map_or(0, |next| next - position.floor - 1);
            ensure!(
                (most - hole..=most).contains(&settled),
                "the number of settled messages: {settled}, but the model has {most}, with a hole of {hole}"
            );
        }
        self.coverage.situations.extend(&outcome.situations);
        let mut after = outcome.position.clone();
        if state.death_blocks(place) {
            outcome.dead_letter.into_iter().for_each(|offset| self.block(place, &mut after, offset));
            outcome.dropped.into_iter().for_each(|offset| self.note_drop(place, &after, offset));
        }
        if let Some(offset) = outcome.dead_letter {
            self.add_dead_letter(&self.state(), place, offset, outcome.earlier_failures);
        }
        if let Some(offset) = outcome.dead_letter.or(outcome.dropped) {
            self.end_as(place, offset, [Outcome::Dead]);
        }
        if after != position {
            self.write_position(place, after);
        }
    }

    fn judge_parallel_ack(
        &mut self,
        state: &State,
        place: &Place,
        lease: Option<&str>,
        ack: &Ack,
        row: &Value,
        blames_none: bool,
    ) {
        let (position, options) = (state.position(place), state.options_at(place));
        let offsets: Vec<i64> =
            state.partition(place).stored().iter().filter(|m| m.key == ack.key).map(|m| m.offset).collect();
        let mut leased = position.leases().filter(|(offset, _)| offsets.contains(offset));
        let leased = leased.find(|(_, held)| lease.map_or(ack.status == Status::Completed, |id| &*held.id == id));
        let is_valid = leased.map_or(Answer::No, |(offset, lease)| self.is_live(place, offset, lease));
        let (messages, start) = (&state.partition(place).messages, state.partition(place).start);
        let is_settled = messages.iter().any(|one| {
            one.key == ack.key && (position.is_settled(one.offset) || (one.offset < start && is_unique_key(&one.key)))
        });
        // `queen.transaction` does not report a noop.
        let is_noop = row["noop"].as_bool().unwrap_or(leased.is_none());
        ensure!(!is_noop || is_settled, "lost: an ack reports {} of {place} as settled, which it is not", ack.key);
        let is_applied = row["success"].is_true() && !is_noop;
        ensure!(
            is_valid.allows(is_applied),
            "the ack of {} in {place} returns {row}, but valid is {is_valid:?}",
            ack.key
        );
        let Some((offset, _)) = leased.filter(|_| is_applied) else { return };
        let mut progress = position.progress(offset);
        let flags = (row["dlq"] == true, row["dropped"] == true);
        // In a batch that fails as a whole, a class alone makes no failure final.
        let has_delivery_left = options.limit("maxDeliveries").is_none_or(|limit| progress.attempts < limit);
        let is_by_class = ack.status == Status::Failed && ack.is_hopeless(options) && ack.reason.is_none();
        progress.comes_alone = blames_none && is_by_class && has_delivery_left;
        let judged = Ack { error: if progress.comes_alone { "no" } else { ack.error }, ..ack.clone() };
        let fates = judged.fates(&progress.failures, options, self.now);
        let Some(&fate) = fates.iter().find(|&&fate| flags == (fate == Fate::DeadLetter, fate == Fate::Dropped)) else {
            violation!("the ack of offset {offset} of {place} returns {row}, but the model has {fates:?}");
        };
        ensure!(row["settled"].as_i64().is_none_or(|n| n == i64::from(fate != Fate::Returns)), "settled in {row}");
        if fate == Fate::DeadLetter {
            self.add_dead_letter(state, place, offset, progress.failures.count);
        }
        if matches!(fate, Fate::DeadLetter | Fate::Dropped) {
            self.end_as(place, offset, [Outcome::Dead]);
        }
        if fate != Fate::Returns {
            return self.write_progress(place, offset, Progress::settled());
        }
        progress.failures.add(ack, options, self.now);
        if matches!(ack.status, Status::Retry | Status::Release) {
            progress.attempts -= 1;
        }
        progress.deferrals += i64::from(ack.status == Status::Retry);
        self.write_progress(place, offset, Progress { lease: None, ..progress });
    }

    pub(super) fn cancel(&mut self) {
        let state = self.state();
        let (queue, group, partition) = (self.random_queue(), self.random_group(), self.random_partition());
        if let Some(key) = self.random.any(&timers_in_order(&state)).filter(|_| self.random.once_in(3)) {
            let id = literal(self.id_of_timer(&state, &state.timers[&key]));
            let Some(result) = self.call(&format!("SELECT queen.cancel('{}', {id}, '{group}')", key.0)) else { return };
            ensure_same!(result, "cancelled", "the result of cancelling a scheduled message");
            return self.remove_timer(key.0, key.1);
        }
        let Some(place) = state.place(queue, group, partition) else { return };
        let stored = state.partition(&place).stored();
        let Some(message) = self.random.any(&stored[stored.len().saturating_sub(8)..]) else { return };
        let (position, offset) = (state.position(&place), message.offset);
        let progress = position.progress(offset);
        // The call would also store and cancel the duplicate of a message that has started.
        let has_started = progress.is_settled || progress.lease.is_some() || self.is_changed_by_others(&place, offset);
        if self.session().work.has_kept && message.key == "started" && has_started {
            return;
        }
        let is_stopped = self.held_by_others().any(|hold| hold.stops(queue, group) || hold.visits(&place));
        let may_be_ordered =
            !state.is_parallel(&place) || position.ordered_lease().is_some() || (is_stopped && !position.is_parallel);
        let errors: &[&str] = if may_be_ordered && !progress.is_settled { &["22023"] } else { &[] };
        let Some(id) = self.id_of(&state, &place, &message) else { return };
        let sql = format!("SELECT queen.cancel('{queue}', '{id}', '{group}') -- offset {offset} of {place}");
        let Ok(result) = self.try_call(&sql, errors) else { return };
        self.hold(Hold::Group(queue, group));
        let is_leased = progress.lease.map_or(Answer::No, |lease| self.is_live(&place, offset, &lease));
        // After waiting for a transaction, a cancel must take effect.
        let is_in_open_pop = self.is_changed_by_others(&place, offset);
        let dead_key = (place.partition_id.clone(), offset, group);
        let is_dead = state.dead_letters.get(&dead_key).is_some_and(|dead_letter| dead_letter.status == "pending");
        let is_right = match result.text() {
            "done" => progress.is_settled && !is_dead,
            "cancelled" if is_dead && progress.is_settled => true,
            "running" if is_in_open_pop => return,
            "running" => is_leased.is_possible() && state.is_parallel(&place),
            "cancelled" => !progress.is_settled && !is_leased.is_sure() && state.is_parallel(&place),
            _ => false,
        };
        ensure!(is_right, "cancel returns {result} for offset {offset} of {place}");
        if !progress.is_settled {
            self.end_as(&place, offset, [Outcome::Cancelled]);
            self.write_progress(&place, offset, Progress::settled());
        }
        // An earlier id also leads through the dead letters of the messages before this one.
        self.discard_cancelled(|key, dead_letter| match *key == dead_key {
            true => Answer::Yes,
            false if dead_letter.message.id == id && key.2 == group => Answer::Maybe,
            false => Answer::No,
        });
    }
}

/// Only the function behind HTTP accepts items without a lease id.
pub(super) fn batch_query(items: &Value, place: &Place, has_lease_id: bool) -> String {
    let group = place.group;
    if has_lease_id {
        return format!("SELECT {COLUMNS} FROM queen.ack_batch('{items}', '{group}') ORDER BY index");
    }
    format!(
        r#"SELECT success, error, "leaseReleased" AS lease_released, dlq, dropped IS TRUE AS dropped, noop
             FROM json_to_recordset({})
                  a (success bool, error text, "leaseReleased" bool, dlq bool, dropped bool, noop bool)"#,
        acknowledge(items, group)
    )
}

pub(super) fn item_of_batch(place: &Place, lease: Option<&str>, ack: &Ack) -> Value {
    json!({
        "partitionId": *place.partition_id, "transactionId": ack.key, "leaseId": lease,
        "status": ack.status_word(), "error": ack.error, "reason": ack.reason,
        "delay": ack.delay.map(|delay| delay as f64 / SECOND as f64),
    })
}

/// Returns the arguments that `ack` and `nack` share.
fn arguments(ack: &Ack) -> String {
    let delay = literal(ack.delay.map(|delay| format!("{delay} us")));
    format!(
        "status => '{}', error => '{}', reason => {}, delay => {delay}",
        ack.status_word(),
        ack.error,
        literal(ack.reason)
    )
}

fn ack_result(row: &Value) -> AckResult {
    let known = |error: &str| ERRORS.into_iter().find(|known| error.starts_with(known)).unwrap_or("another error");
    ensure!(row["success"].is_true() == row["error"].is_null(), "an ack returns {row}");
    // `repeat_ack` judges the noop of a lease that has ended.
    let noop = row["noop"].is_true() && row["success"].is_true();
    AckResult {
        error: row["error"].as_str().map(known),
        // The documents do not say whether a noop reports that another ack of the call has ended the lease.
        lease_released: row["lease_released"].is_true() && !noop,
        dlq: row["dlq"].is_true(),
        dropped: row["dropped"].is_true(),
        noop,
    }
}
