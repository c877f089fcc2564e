//! The law: **each message that commits after a group has subscribed is delivered to it, or queen can say why not.**
//!
//! A position in the model moves only for a reason, which becomes the message's outcome, and a history ends when pops
//! have found all that is left. This file closes the other ways out: a start that is too late, an acknowledgment that
//! settles more than it means, a deletion that is not counted, and a clock that is set back.

use super::History;
use super::acks::{batch_query, item_of_batch};
use super::work::Hold;
use crate::connection::Json;
use crate::reference::failures::{Ack, Status};
use crate::reference::ordered_acks::INVALID_LEASE;
use crate::reference::{Group, Name, Place, Poll, State};
use crate::time::{Moment, SECOND};
use serde_json::{Map, Value, json};

const STEPS_BEFORE_CLOCK: usize = 15;

impl History {
    /// Returns a group that has just subscribed to new messages. It must get all that this session does not see yet, and
    /// all since it has first popped the queue's namespace or task.
    pub(super) fn late_group(&mut self, queue: Name, name: Name, reads_all: bool) -> Group {
        let start = self.session().connection.read(&format!(
            "SELECT micros(s.start_at) FROM queen.subscription s JOIN queen.queue q USING (qid)
              WHERE (q.name, s.name) = ('{queue}', '{name}')"
        ));
        let (start, state) = (start.number(), self.state());
        let first_pop = *self.first_late_pops.get(name).expect("the pop is recorded");
        let of_queue = &state.queues[queue];
        let applies = |poll: &&Poll| poll.group == name && of_queue.options.text(poll.option) == poll.value;
        let polled_at = state.polls.iter().filter(applies).map(|poll| poll.at).min();
        let polled_at = polled_at.filter(|_| !of_queue.dropped_groups.contains(name));
        for (partition, message) in
            of_queue.partitions.iter().flat_map(|(name, of)| of.stored().iter().map(move |m| (name, m)))
        {
            let (is_skipped, offset) = (message.stored_at < start, message.offset);
            let is_owed = polled_at.is_some_and(|at| message.stored_at > at);
            ensure!(
                !(is_skipped && is_owed),
                "lost: {name} skips offset {offset} of {queue}/{partition}, which is newer than its first pop"
            );
            ensure!(
                is_skipped || first_pop < self.step,
                "the first pop of {name} starts before offset {offset} of {queue}/{partition}"
            );
        }
        self.new_group(start, reads_all).after_all_of(of_queue)
    }

    pub(super) fn note_poll(&mut self, group: Name, option: &'static str, value: &'static str) {
        // An open drop of the group would also end this subscription.
        let may_be_dropped = self.held_during_call().any(|hold| matches!(hold, Hold::Group(..) | Hold::Queue(_)));
        if !may_be_dropped && self.session().mode == super::transactions::Mode::Autocommit {
            let poll = Poll { group, option, value, at: self.now.latest };
            self.change(move |state| state.polls.push(poll.clone()));
        }
    }

    /// Completes a settled message again, as a consumer does that has lost the answer.
    pub(super) fn repeat_ack(&mut self) {
        let state = self.state();
        let mut tickets = self.tickets.iter().rev().take(8).filter(|ticket| {
            let place = &ticket.place;
            state.exists(place)
                && state
                    .partition(place)
                    .stored()
                    .iter()
                    .any(|one| (one.offset, &one.key) == (ticket.offset, &ticket.key))
                && state.position(place).is_settled(ticket.offset)
                && state.position(place).has_cursor
        });
        let Some(ticket) = tickets.next().cloned().filter(|_| self.held_by_others().next().is_none()) else { return };
        let (place, position) = (&ticket.place, state.position(&ticket.place));
        let mut twins = position.unsettled(state.partition(place));
        twins.retain(|twin| twin.key == ticket.key);
        // A message that a consumer may have processed wins.
        let has_failed = position.failures.count > 0 && !state.has_lost_next(place) && !state.group_at(place).conflates;
        if twins
            .iter()
            .map(|twin| position.progress(twin.offset))
            .any(|twin| twin.lease.is_some() || (twin.attempts > 0 && !has_failed))
        {
            return;
        }
        let lease = self.random.once_in(3).then_some(&ticket.lease);
        let ack = Ack { key: ticket.key.clone(), status: Status::Completed, error: "", reason: None, delay: None };
        let query = batch_query(&json!([item_of_batch(place, lease.map(|id| &**id), &ack)]), place, lease.is_some());
        let Some(rows) = self.call_for_rows(&query) else { return };
        self.hold(Hold::Visit(place.queue, place.group, Some(place.partition)));
        let (row, offset) = (&rows[0], ticket.offset);
        ensure!(
            row["settled"].as_i64().unwrap_or(0) == 0,
            "lost: the repeated ack of offset {offset} of {place} returns {row}"
        );
        // After a final failure, the messages before it come again, and no completion may pass them.
        let is_refused = |why| row["error"].as_str().is_some_and(|error| error.starts_with(why));
        let spares_earlier = position.dead_ahead.contains_key(&offset)
            && (is_refused(INVALID_LEASE) || (position.ordered_lease().is_some() && is_refused("unresolvable")));
        ensure!(
            row["noop"].is_true() || spares_earlier || !twins.is_empty(),
            "the repeated ack of offset {offset} of {place} returns {row}"
        );
    }

    pub(super) fn read_unread_counts(&self) -> Vec<Value> {
        self.session().connection.read_rows("SELECT queue, consumer_group, deleted_unread FROM queen.consumer_groups")
    }

    /// `before` and `counts` are from before housekeeping has run.
    pub(super) fn check_deletions_are_counted(&self, before: &State, counts: &[Value]) {
        let (after, new_counts) = (self.state(), self.read_unread_counts());
        for (queue, group) in after.groups().into_iter().filter(|_| self.is_alone()) {
            let count = |rows: &[Value]| {
                let own = rows.iter().find(|row| row["queue"] == queue && row["consumer_group"] == group);
                own.map_or(0, |row| row["deleted_unread"].number())
            };
            let deleted = |place: &Place| {
                let start = if after.exists(place) { after.partition(place).start } else { i64::MAX };
                before
                    .position(place)
                    .unsettled(before.partition(place))
                    .iter()
                    .filter(|one| one.offset < start)
                    .count() as i64
            };
            let (places, counted) = (before.places_of_group(queue, group), count(&new_counts) - count(counts));
            let is_replaced = |place: &Place| {
                before.group_at(place).conflates && after.exists(place) && !after.partition(place).stored().is_empty()
            };
            let least: i64 =
                places.iter().filter(|place| before.is_reader(place) && !is_replaced(place)).map(deleted).sum();
            ensure!(
                (least..=places.iter().map(deleted).sum()).contains(&counted),
                "lost: retention has deleted {least} unread messages of {group} in {queue}, and has counted {counted}"
            );
        }
    }

    pub(super) fn set_clock_forward(&mut self) {
        self.log("-- the clock is set forward by 2 s");
        self.driver.clock.step(2);
    }

    /// Ends the history, because the model's times do not follow. What was about to be due must still come.
    pub(super) fn set_clock_back(&mut self) {
        self.make_steps(STEPS_BEFORE_CLOCK);
        self.end_all_transactions();
        self.end_watcher();
        self.current = 0;
        self.release_all();
        self.lift_own_limits();
        let limits = ["rateLimit", "maxDeliveries", "retentionSeconds", "maxWaitTimeSeconds", "groupIdleSeconds"];
        for queue in self.theme.queues {
            let options = limits.map(|name| (name.to_owned(), 0.into())).into_iter();
            self.configure_with(queue, Map::from_iter(options.chain([("deadlines".to_owned(), false.into())])));
            self.autocommit();
        }
        self.maintain();
        self.autocommit();
        self.check_views();
        let (state, soon) = (self.state(), Moment::exactly(self.now.latest + 1_200_000));
        let mut owed: Vec<_> =
            state.places().into_iter().map(|place| (self.due_offsets(&state, &place, soon), place)).collect();
        owed.retain(|(_, place)| state.group_at(place).reads_all && state.position(place).leases().next().is_none());
        let seconds = self.random.pick(&[20, 7200]);
        self.log(&format!("-- the clock is set back by {seconds} s"));
        self.driver.clock.step(-seconds);
        self.observer.read("SELECT queen.maintain()");
        self.sleep_for(3000);
        for (queue, group) in state.groups() {
            let pop = format!(
                r#"SELECT partition, "offset", queen.ack_lease(lease_id) FROM queen.pop('{queue}', '{group}', 100)"#
            );
            let (begin, delay) = (self.driver.clock.now(), state.options(queue).delay());
            let rows: Vec<Value> = std::iter::repeat_with(|| self.observer.read_rows(&pop))
                .take_while(|rows| !rows.is_empty())
                .flatten()
                .collect();
            for (offsets, place) in owed.iter().filter(|(_, place)| (place.queue, place.group) == (queue, group)) {
                let got =
                    || rows.iter().filter(|row| row["partition"] == place.partition).map(|row| row["offset"].number());
                let has =
                    |offset: i64| got().any(|one| one == offset || (one > offset && state.group_at(place).conflates));
                // From a second before the clock reaches a message's date, its delay counts from that date again.
                let is_delayed = |offset: i64| {
                    let date = state.partition(place).since(offset)[0].stored_at;
                    delay > 0 && date - SECOND < self.driver.clock.now() && begin < date + delay
                };
                ensure!(
                    offsets.iter().take_while(|&&offset| !is_delayed(offset)).all(|&offset| has(offset)),
                    "hidden: after the step, {offsets:?} of {place} do not all come"
                );
            }
        }
    }
}
