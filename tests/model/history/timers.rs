//! Scheduled messages.

use super::pushes::arguments;
use super::work::Hold;
use super::{History, literal};
use crate::connection::Json;
use crate::reference::duplicates::{Push, Unique};
use crate::reference::{Name, State, Timer};
use crate::time::{Answer, MILLISECOND, Moment};

impl History {
    pub(super) fn schedule(&mut self) {
        let push = self.push_anywhere();
        let key = self.random.pick(&[None, None, Some("t0"), Some("t1")]);
        self.push_timer(push, key);
    }

    pub(super) fn debounce(&mut self) {
        let push = self.push_anywhere();
        self.push_timer(push, Some("t0"));
    }

    fn push_timer(&mut self, mut push: Push, key: Option<&str>) {
        let is_unlocked = key.is_some();
        let until = key.and(self.random.pick(&[None, None, Some("settled"), Some("started")]));
        if let Some(word) = until {
            (push.key, push.unique) = (Some(word.to_owned()), Some(Unique::Due));
        }
        let delay = self.random.pick(&[-2000, -1000, 0, 300, 800, 3_600_000]) * MILLISECOND;
        let deliver_at = (delay < 0 || self.random.once_in(2)).then_some(self.now.latest + delay);
        let call = if self.random.once_in(3) {
            let mut item = self.item(&push);
            item["timerKey"] = key.into();
            item["uniqueUntil"] = until.into();
            match deliver_at {
                Some(time) => item["deliverAt"] = self.observer.read(&format!("SELECT to_jsonb(time_at({time}))")),
                None => item["delaySeconds"] = (delay as f64 / 1e6).into(),
            }
            format!("queen.push_items('[{item}]')")
        } else {
            let time =
                deliver_at.map_or(format!("delay => '{delay} us'"), |time| format!("deliver_at => time_at({time})"));
            format!(
                "queen.push({}, {time}, timer_key => {}, unique_until => {})",
                arguments(&push),
                literal(key),
                literal(until)
            )
        };
        let query = format!("SELECT status, message_id FROM {call}");
        let Some(rows) = self.call_for_rows(&query) else { return };
        let (id, status) = (rows[0]["message_id"].text().to_owned(), rows[0]["status"].text());
        let due = deliver_at.map_or(self.now.plus(delay), Moment::exactly);
        let state = self.state();
        let may_repeat = key.is_none() && push.is_deduplicated;
        let twin = state.timers.iter().find(|(_, timer)| timer.push.message_id.as_ref() == Some(&id));
        let twin = twin.filter(|(_, timer)| may_repeat && timer.push.repeats(&push));
        if status == "duplicate" {
            // A time in the past means now.
            let is_covered =
                twin.is_some_and(|(_, timer)| !due.is_before(timer.due).and(self.now.is_before(timer.due)).is_sure());
            let is_stored = may_repeat && self.is_duplicate(&state, &push).is_possible();
            return ensure!(is_covered || is_stored, "lost: the scheduled {push:?} is refused as a duplicate");
        }
        ensure!(twin.is_none(), "twice: {push:?} is scheduled with the id of another timer");
        let key = (push.queue, key.map_or(id.clone(), str::to_owned));
        let expected = if state.timers.contains_key(&key) { "rescheduled" } else { "scheduled" };
        ensure_same!(status, expected, "the status of a timer");
        if status == "rescheduled" {
            self.coverage.aliases += 1;
        }
        push.message_id = Some(id);
        self.put_timer(key, Timer { push, due, may_be_postponed: false }, is_unlocked);
    }

    pub(super) fn put_timer(&mut self, key: (Name, String), timer: Timer, is_unlocked: bool) {
        if is_unlocked {
            self.work().debounced.push(key.clone());
        } else {
            self.hold(Hold::Timer(key.0, key.1.clone()));
        }
        // It replaces whichever timer has the key at the commit.
        self.change(move |state| {
            if let Some(old) = state.timers.insert(key.clone(), timer.clone()).and_then(|old| old.push.message_id) {
                state.replace_timer(old, &timer.push);
            }
        });
    }

    pub(super) fn cancel_timer(&mut self) {
        let state = self.state();
        let unknown = (self.random_queue(), "t0".to_owned());
        let (queue, key) =
            self.random.any(&timers_in_order(&state)).filter(|_| !self.random.once_in(4)).unwrap_or(unknown);
        let Some(result) = self.call(&format!("SELECT queen.cancel_timer('{queue}', '{key}')")) else { return };
        ensure_same!(result.is_true(), state.timers.contains_key(&(queue, key.clone())), "the result of cancel_timer");
        if result.is_true() {
            self.remove_timer(queue, key);
        }
    }

    pub(super) fn remove_timer(&mut self, queue: Name, key: String) {
        self.hold(Hold::Timer(queue, key.clone()));
        self.change(move |state| _ = state.timers.remove(&(queue, key.clone())));
    }

    pub(super) fn fire_timers(&mut self) {
        let connection = self.session().connection.clone();
        self.make_flows_due();
        connection.read("SET queen.fire_timers = on");
        self.call("CALL queen.run_timers(30000)");
        connection.read("SET queen.fire_timers = off");
        self.judge_flows();
        let left = connection.read_rows("SELECT message_id FROM queen.timers");
        let is_left =
            |timer: &Timer| left.iter().any(|row| row["message_id"].as_str() == timer.push.message_id.as_deref());
        let (waiting, mut fired): (Vec<_>, Vec<_>) =
            self.state().timers.into_iter().partition(|(_, timer)| is_left(timer));
        fired.sort_by_key(|(_, timer)| timer.due.earliest);

        let mut arrivals = self.arrivals(fired.iter().map(|(_, timer)| timer.push.clone()).collect());
        for (arrival, ((queue, key), timer)) in arrivals.iter_mut().zip(&fired) {
            ensure!(timer.due.is_before(self.now).is_possible(), "early: the timer of {:?} is gone", timer.push);
            arrival.rank = timer.due;
            let is_rival = |other: &Timer| other.push.number != timer.push.number && other.push.repeats(&timer.push);
            if timer.push.unique.is_none() && fired.iter().any(|(_, other)| is_rival(other)) {
                arrival.is_duplicate = Answer::Maybe;
            }
            self.remove_timer(queue, key.clone());
        }
        arrivals.extend(self.take_runs());
        self.store(&arrivals);

        let held = self.held_during_call().filter_map(|hold| match hold {
            Hold::Timer(queue, key) => Some((*queue, key.clone())),
            _ => None,
        });
        self.passed_timers.extend(held.collect::<Vec<_>>());
        self.passed_timers.extend(self.sessions.iter().flat_map(|session| session.work.debounced.clone()));
        for (key, timer) in waiting.into_iter().filter(|(key, _)| !self.passed_timers.contains(key)).collect::<Vec<_>>()
        {
            let is_overtaken_by = |other: &Timer| {
                (other.push.queue, other.push.partition) == (timer.push.queue, timer.push.partition)
                    && timer.due.is_before(other.due).is_sure()
            };
            let is_overtaken = fired.iter().any(|(_, other)| is_overtaken_by(other));
            ensure!(!is_overtaken, "order: a later timer has overtaken {:?}", timer.push);
            if timer.due.is_before(self.now).is_possible() && !self.is_alone() {
                self.change(move |state| _ = state.timers.get_mut(&key).map(|timer| timer.may_be_postponed = true));
            } else {
                let is_due = timer.due.is_before(self.now).is_sure() && !timer.may_be_postponed;
                ensure!(!is_due, "hidden: run_timers has left the due timer of {:?}", timer.push);
            }
        }
    }
}

/// Returns the keys of the timers in an order that does not depend on random ids.
pub fn timers_in_order(state: &State) -> Vec<(Name, String)> {
    let mut keys: Vec<_> = state.timers.keys().cloned().collect();
    keys.sort_by_key(|key| state.timers[key].push.number);
    keys
}
