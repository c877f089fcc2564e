//! Records how messages end, and compares that with the outcomes, results and progress that queen reports.

use super::transactions::Mode;
use super::{History, Ticket};
use crate::connection::{Connection, Json};
use crate::reference::failures::{Ack, Status};
use crate::reference::outcomes::{Ending, Outcome, Outcomes};
use crate::reference::position::Position;
use crate::reference::{Place, State};
use serde_json::{Value, json};

impl History {
    fn change_ending(&mut self, place: &Place, offset: i64, change: impl Fn(&mut Ending) + 'static) {
        let (queue, id, key) = (place.queue, place.group_id, (place.partition_id.clone(), offset));
        self.change(move |state| {
            state.change_group(queue, id, |of| change(of.endings.entry(key.clone()).or_default()))
        });
    }

    /// Records the outcome of a message that the last call has settled, unless it has one already.
    pub(super) fn end_as(&mut self, place: &Place, offset: i64, outcomes: impl Into<Outcomes>) {
        let outcomes = outcomes.into();
        self.change_ending(place, offset, move |ending| {
            if ending.outcomes.is_empty() {
                ending.outcomes.clone_from(&outcomes);
            }
        });
    }

    /// Calls [`Self::end_as`] for the messages that an ordered or moved position will settle.
    pub(super) fn end_up_to(&mut self, place: &Place, position: &Position, outcome: impl Fn(i64) -> Outcome) {
        let state = self.state();
        let (before, stored) = (state.position(place), state.partition(place).stored());
        let ends = |&offset: &i64| !before.is_settled(offset) && position.is_settled(offset);
        for offset in stored.iter().map(|message| message.offset).filter(ends) {
            self.end_as(place, offset, [outcome(offset)]);
        }
    }

    /// Gives each message that `acks` have completed since the state `before` the result for its key.
    pub(super) fn add_results(&mut self, before: &State, place: &Place, acks: &[Ack], result: impl Fn(&str) -> String) {
        if !before.exists(place) {
            return;
        }
        let (open, after) = (before.position(place).unsettled(before.partition(place)), self.state().position(place));
        for ack in acks.iter().filter(|ack| ack.status == Status::Completed) {
            if let Some(message) = open.iter().rfind(|one| one.key == ack.key && after.is_settled(one.offset)) {
                let (id, home) = (message.id.clone(), (place.queue, place.partition));
                self.change(move |state| _ = state.homes_of_results.insert(id.clone(), home));
                let (result, now) = (Some(result(&ack.key)), self.now);
                self.change_ending(place, message.offset, move |ending| {
                    ending.result.clone_from(&result);
                    ending.result_at = Some(now);
                    // The result tells that a conflating group has completed an older message, and not skipped it.
                    if ending.outcomes.remove(&Outcome::Skipped) {
                        ending.outcomes.insert(Outcome::Completed);
                    }
                });
            }
        }
    }

    /// Returns a ticket whose transaction id names no other message.
    fn unambiguous_ticket(&mut self) -> Option<Ticket> {
        let ticket = self.random_ticket()?;
        let (ticket, state) = (self.mostly_in_order(ticket), self.state());
        let messages = state.queues.values().flat_map(|queue| queue.partitions.values()).flat_map(|one| one.stored());
        let is_stored = state.exists(&ticket.place) && ticket.offset >= state.partition(&ticket.place).start;
        (is_stored && messages.filter(|message| message.key == ticket.key).count() == 1).then_some(ticket)
    }

    pub(super) fn ack_with_result(&mut self) {
        let Some(Ticket { place, offset, key, lease }) = self.unambiguous_ticket() else { return };
        let (before, result) = (self.state(), self.random.pick(&["null", "[1]", "[2]", "no JSON"]));
        let query = format!("SELECT * FROM queen.ack_with_result('{lease}', '{key}', '{result}')");
        let is_lost = result == "no JSON" && self.session().mode == Mode::Autocommit;
        let is_needed = before.needs_result(&before.partition(&place).message(offset).id, place.group);
        let status = if is_lost && is_needed { Status::Dlq } else { Status::Completed };
        let acks = [Ack { key, status, error: "", reason: None, delay: None }];
        let Some(rows) = self.call_with_acks(&query, &place, Some(&lease), &acks) else { return };
        self.visit_lease(&lease);
        if before.position(&place).progress(offset).lease.is_none_or(|held| held.id != lease) {
            return ensure!(
                rows[0]["success"] == false || rows[0]["noop"] == true,
                "twice: an ended lease stores a result"
            );
        }
        self.judge_acks(&place, Some(&lease), &acks, &rows);
        self.add_results(&before, &place, &acks, |_| result.to_owned());
    }

    pub(super) fn set_progress(&mut self) {
        let Some(Ticket { place, offset, key, lease }) = self.unambiguous_ticket() else { return };
        let (state, progress) = (self.state(), self.next_number());
        let Some(is_set) = self.call(&format!("SELECT queen.set_progress('{lease}', '{key}', '{progress}')")) else {
            violation!("set_progress waits for a lock");
        };
        let held = state.position(&place).progress(offset).lease.filter(|held| held.id == lease);
        let is_right = held.map_or(is_set == false, |held| self.is_live(&place, offset, &held).allows(is_set == true));
        ensure!(is_right, "set_progress returns {is_set} for offset {offset} of {place}");
        let (queue, group, id) = (place.queue, place.group, &state.partition(&place).message(offset).id);
        let shown = self
            .session()
            .connection
            .read(&format!("SELECT progress FROM queen.job_result('{queue}', '{id}', '{group}')"));
        ensure_same!(
            shown == progress,
            is_set == true,
            "outcome: whether the progress of offset {offset} of {place} is new"
        );
    }

    pub(super) fn refuse_job(&mut self) {
        let Some(Ticket { place, offset, key, lease }) = self.unambiguous_ticket() else { return };
        let held = self.state().position(&place).progress(offset).lease.filter(|held| held.id == lease);
        let Some(waits) = self.call(&format!("SELECT queen.refuse_job('{lease}', '{key}', 'w', 'fax', '1 day') > 0"))
        else {
            violation!("refuse_job waits for a lock");
        };
        let is_right = held.map_or(waits == false, |held| self.is_live(&place, offset, &held).allows(waits == true));
        ensure!(is_right, "refuse_job returns {waits} for offset {offset} of {place}");
        if waits == true {
            self.forget_deliveries(place.queue);
        }
    }

    /// Checks what the current transaction sees.
    pub(super) fn job_results(&mut self) {
        check_outcomes(&self.session().connection, &self.state());
        self.hold(super::work::Hold::Locks);
    }
}

/// Checks every stored message for every group.
pub fn check_outcomes(connection: &Connection, state: &State) {
    super::ids::check_ids(connection, state);
    for place in state.places().iter().filter(|place| state.is_reader(place)) {
        let (Place { queue, group, partition_id, .. }, stored) = (place, state.partition(place).stored());
        let rows = connection.read_rows(&format!(
            "SELECT o.outcome AS own, r.state, r.outcome, r.result_text, r.result_error, r.ended_by
               FROM json_to_recordset('{}') m (at bigint, id uuid) CROSS JOIN queen.job_result('{queue}', id, '{group}') r
               LEFT JOIN queen.message_outcomes('{partition_id}', at) o ON o.consumer_group = '{group}' ORDER BY at",
            Value::from_iter(stored.iter().map(|message| json!({"at": message.offset, "id": message.id})))
        ));
        ensure_same!(rows.len(), stored.len(), "the number of results");
        for (message, row) in stored.iter().zip(&rows) {
            let Ending { outcomes, result, .. } = state.ending(place, message).unwrap_or_default();
            let is_true = match outcomes.iter().find(|outcome| row["own"] == outcome.word()) {
                None => {
                    outcomes.is_empty() && row["own"].is_null() && ["waiting", "running"].contains(&row["state"].text())
                }
                // `job_result` may tell of a replay, which is checked like any other message.
                Some(Outcome::Dead | Outcome::Expired) if state.replayed.contains(&message.id) => continue,
                Some(Outcome::Skipped) if state.replay_in_place_of(place, message).is_some() => continue,
                Some(&outcome) => {
                    (row["state"] == "ended" && row["outcome"] == row["own"])
                        && (outcome != Outcome::Cancelled || row["ended_by"].is_string())
                }
            };
            let valid = result.as_deref().filter(|text| serde_json::from_str::<Value>(text).is_ok());
            let has_result =
                row["result_text"].as_str() == valid && row["result_error"].is_null() == (valid == result.as_deref());
            let offset = message.offset;
            ensure!(
                is_true && has_result,
                "outcome: offset {offset} of {place} has {row}, not {outcomes:?} with {result:?}"
            );
        }
    }
}
