//! `run_now`. The model ends the wait or the pause, so the checks of pops and timers demand the message afterwards.

use super::History;
use super::timers::timers_in_order;
use super::work::Hold;
use crate::connection::Json;
use crate::reference::{Name, Place, State};
use crate::time::{Answer, Moment};

impl History {
    pub(super) fn run_now(&mut self) {
        let state = self.state();
        if let Some(key) = self.random.any(&timers_in_order(&state)).filter(|_| self.random.once_in(3)) {
            return self.run_timer_now(key);
        }
        // Few messages rest, so look for those first.
        let (mut resting, mut others) = (Vec::new(), Vec::new());
        for place in state.places() {
            let stored = state.partition(&place).stored();
            for (n, message) in stored.iter().enumerate() {
                let target = (place.clone(), message.offset, message.clone());
                if self.is_resting(&state, &place, message.offset).is_possible() {
                    resting.push(target);
                } else if n + 4 >= stored.len() {
                    others.push(target);
                }
            }
        }
        let target = self.random.any(&resting).filter(|_| !self.random.once_in(5));
        let Some((place, offset, message)) = target.or_else(|| self.random.any(&others)) else { return };
        let Some(id) = self.id_of(&state, &place, &message) else { return };
        let (queue, group) = (place.queue, place.group);
        let sql = format!("SELECT queen.run_now('{queue}', '{id}', '{group}') -- offset {offset} of {place}");
        let Some(result) = self.call(&sql) else { return };
        let position = state.position(&place);
        let (progress, is_resting) = (position.progress(offset), self.is_resting(&state, &place, offset));
        let is_leased = self.is_running(&state, &place, offset);
        let is_right = match result.text() {
            "due" => is_resting.is_possible(),
            "done" => progress.is_settled,
            "running" => is_leased.is_possible(),
            "waiting" => !progress.is_settled && !is_resting.is_sure() && !is_leased.is_sure(),
            _ => false,
        };
        ensure!(is_right, "run_now returns {result} for offset {offset} of {place}");
        if is_resting.is_possible() {
            self.hold(Hold::Visit(queue, group, Some(place.partition)));
        }
        if result == "due" {
            self.end_pause(&place, offset);
        }
    }

    pub(super) fn end_pause(&mut self, place: &Place, offset: i64) {
        let mut position = self.state().position(place);
        if position.is_parallel {
            let mut progress = position.progress(offset);
            progress.failures.pause_end = None;
            self.write_progress(place, offset, progress);
        } else {
            position.failures.pause_end = None;
            self.write_position(place, position);
        }
    }

    fn is_resting(&self, state: &State, place: &Place, offset: i64) -> Answer {
        let position = state.position(place);
        // Whether retention has ended the pause depends on whether it could lock the position.
        let is_certain = if state.has_lost_next(place) { Answer::Maybe } else { Answer::Yes };
        match position.progress(offset) {
            progress if progress.is_settled => Answer::No,
            progress if position.is_parallel => progress.failures.is_pausing(self.now),
            // The pause of a conflating group holds back whichever message is the newest.
            _ if state.group_at(place).conflates => {
                let is_newest = position.last_delivered().is_none_or(|delivered| offset >= delivered);
                position.failures.is_pausing(self.now).and(if is_newest { is_certain } else { Answer::Maybe })
            }
            _ => position.failures.is_pausing(self.now).and(Answer::of(offset == position.next_offset())),
        }
    }

    fn run_timer_now(&mut self, key: (Name, String)) {
        let state = self.state();
        let mut timer = state.timers[&key].clone();
        let id = self.id_of_timer(&self.state(), &timer).expect("a timer has an id");
        // The call refuses to move a message next to another one with its transaction id.
        let push = &timer.push;
        let partition = state.queues.get(push.queue).and_then(|queue| queue.partitions.get(push.partition));
        let is_key_shared = state.timers.iter().any(|(other, timer)| *other != key && push.repeats(&timer.push))
            || self.session().work.pending.iter().any(|pending| push.repeats(pending))
            || partition.is_some_and(|found| found.stored().iter().any(|m| Some(&m.key) == push.key.as_ref()));
        let refusal: &[&str] = if is_key_shared && push.unique.is_none() { &["22023"] } else { &[] };
        let Ok(result) = self.try_call(&format!("SELECT queen.run_now('{}', '{id}')", key.0), refusal) else { return };
        let is_later =
            self.now.is_before(timer.due).or(if timer.may_be_postponed { Answer::Maybe } else { Answer::No });
        let is_right = ["due", "waiting"].contains(&result.text()) && is_later.allows(result == "due");
        ensure!(is_right, "run_now returns {result} for the timer of {:?}", timer.push);
        self.hold(Hold::Timer(key.0, key.1.clone()));
        let (earliest, latest) = (timer.due.earliest.min(self.now.earliest), timer.due.latest.min(self.now.latest));
        (timer.due, timer.may_be_postponed) = (Moment { earliest, latest }, false);
        self.change(move |state| _ = state.timers.insert(key.clone(), timer.clone()));
    }
}
