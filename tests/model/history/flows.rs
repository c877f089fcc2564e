//! Flows. When one ends, its last job becomes a timer of the model, whose checks then demand that message exactly once.

use super::pushes::arguments;
use super::transactions::Mode;
use super::work::Hold;
use super::{History, literal};
use crate::connection::Json;
use crate::reference::duplicates::Push;
use crate::reference::outcomes::{Flow, Member, Outcome};
use crate::reference::{State, Timer};
use crate::time::{MILLISECOND, SECOND};
use serde_json::{Value, json};

const FINISHED: &str = "QN031";

impl History {
    /// Mostly returns one that has not ended.
    pub(super) fn random_flow(&mut self) -> Option<Flow> {
        let may_have_ended = self.random.once_in(6);
        let flows = self.state().flows.into_values().filter(|flow| may_have_ended || flow.counts.is_none());
        self.random.any(&flows.collect::<Vec<_>>())
    }

    pub(super) fn change_flow(&mut self, flow: &Flow, change: impl Fn(&mut Flow) + 'static) {
        let number = flow.last.number;
        self.change(move |state| change(state.flows.get_mut(&number).expect("a flow")));
    }

    fn add_member(&mut self, flow: &Flow, push: &Push, id: &str) {
        ensure!(flow.takes_members(), "flow: {} takes a member after its end", flow.id);
        let Push { queue, partition, number, .. } = *push;
        let member = Member { queue, partition, id: id.to_owned(), pushed_as: id.to_owned(), ..Member::default() };
        self.change_flow(flow, move |flow| _ = flow.members.insert(number, member.clone()));
        self.hold(Hold::Locks);
    }

    pub(super) fn open_flow(&mut self) {
        let mut last = Push { key: None, deadline: None, ..self.push_anywhere() };
        let parent = self.random_flow().filter(|parent| parent.takes_members() && self.random.once_in(2));
        let group = self.random.once_in(3).then(|| self.random_group());
        let (keep, stop) = self.random.pick(&[
            (false, None),
            (false, None),
            (false, Some(false)),
            (true, Some(false)),
            (true, None),
            (false, Some(true)),
        ]);
        let (keeps_members, stops) = (keep || stop == Some(true), stop != Some(false));
        let stop = literal(stop);
        let sql = format!(
            "SELECT queen.configure_flow(
                 queen.open_flow('{}', '{}', '{}', parent => {}, consumer_group => {}), {keep}, {stop})",
            last.queue,
            json!({"n": last.number}),
            last.partition,
            literal(parent.as_ref().map(|parent| &parent.id)),
            literal(group)
        );
        let Some(id) = self.call(&sql).map(|id| id.text().to_owned()) else { return };
        last.message_id = Some(id.clone());
        if let Some(parent) = parent {
            self.add_member(&parent, &last, &id);
        }
        let flow = Flow { id, last, group, keeps_members, stops, ..Flow::default() };
        self.change(move |state| _ = state.flows.insert(flow.last.number, flow.clone()));
    }

    pub(super) fn push_to_flow(&mut self) {
        let Some(flow) = self.random_flow() else { return self.open_flow() };
        let mut push = Push { key: None, ..self.push_anywhere() };
        let delay = self.random.once_in(4).then(|| self.random.pick(&[300 * MILLISECOND, 3600 * SECOND]));
        if delay.is_none() && self.session().mode == Mode::Autocommit && self.random.once_in(4) {
            // No other step repeats such a key, so the call's answer holds at its commit.
            let partition = self.committed.queues[push.queue].partitions.get(push.partition);
            let original = partition.and_then(|found| found.stored().iter().rfind(|one| one.key.starts_with('m')));
            push.key = original.filter(|_| self.held_by_others().next().is_none()).map(|one| one.key.clone());
        }
        let call = if self.random.once_in(2) {
            let mut item = self.item(&push);
            (item["flowId"], item["delaySeconds"]) = (json!(flow.id), json!(delay.map(|delay| delay as f64 / 1e6)));
            format!("queen.push_items('[{item}]')")
        } else {
            let delay = literal(delay.map(|delay| format!("{delay} us")));
            format!("queen.push_to_flow('{}', {}, delay => {delay})", flow.id, arguments(&push))
        };
        let errors: &[&str] = if flow.takes_members() { &[] } else { &[FINISHED] };
        let Ok(rows) = self.try_call_for_rows(&format!("SELECT status, message_id FROM {call}"), errors) else {
            return;
        };
        let id = rows[0]["message_id"].text().to_owned();
        self.add_member(&flow, &push, &id);
        match delay {
            Some(delay) => self.add_timer(id.clone(), Push { message_id: Some(id), ..push }, delay),
            None => self.add_pending(push, &rows[0]),
        }
    }

    /// Pushes a member, or another job, with a timer key that only this step uses.
    pub(super) fn debounce_member(&mut self) {
        let flow = self.random_flow().filter(|flow| flow.takes_members() && !self.random.once_in(3));
        let (push, delay) =
            (Push { key: None, ..self.push_anywhere() }, self.random.pick(&[300 * MILLISECOND, 3600 * SECOND]));
        let function = flow.as_ref().map_or("push(".to_owned(), |flow| format!("push_to_flow('{}', ", flow.id));
        let call = format!("queen.{function}{}, delay => '{delay} us', timer_key => 'member')", arguments(&push));
        let Some(rows) = self.call_for_rows(&format!("SELECT message_id FROM {call}")) else { return };
        let id = rows[0]["message_id"].text().to_owned();
        if let Some(flow) = flow {
            self.add_member(&flow, &push, &id);
        }
        let key = (push.queue, "member".to_owned());
        let timer =
            Timer { push: Push { message_id: Some(id), ..push }, due: self.now.plus(delay), may_be_postponed: false };
        self.put_timer(key, timer, true);
    }

    fn add_timer(&mut self, key: String, push: Push, delay: i64) {
        self.hold(Hold::Timer(push.queue, key.clone()));
        let timer = Timer { push, due: self.now.plus(delay), may_be_postponed: false };
        self.change(move |state| _ = state.timers.insert((timer.push.queue, key.clone()), timer.clone()));
    }

    pub(super) fn seal_flow(&mut self) {
        if let Some(flow) = self.random_flow() {
            self.seal(&flow);
        }
    }

    fn seal(&mut self, flow: &Flow) {
        let Some(result) = self.call(&format!("SELECT queen.seal_flow('{}')", flow.id)) else { return };
        ensure_same!(result.is_true(), !flow.is_sealed, "the result of seal_flow");
        self.change_flow(flow, |flow| flow.is_sealed = true);
    }

    pub(super) fn cancel_last_job(&mut self) {
        let Some(flow) = self.random_flow().filter(Flow::keeps_last_job) else { return };
        let Some(result) = self.call(&format!("SELECT queen.cancel('{}', '{}')", flow.last.queue, flow.id)) else {
            return;
        };
        ensure_same!(result, "cancelled", "the result of cancelling a flow");
        self.drop_last_jobs(|other| other.id == flow.id);
    }

    pub(super) fn drop_last_jobs(&mut self, is_dropped: impl Fn(&Flow) -> bool) {
        for flow in self.state().flows.values().filter(|flow| flow.keeps_last_job() && is_dropped(flow)) {
            self.change_flow(flow, |flow| (flow.is_cancelled, flow.is_sealed) = (true, true));
        }
    }

    /// Records the outcomes that members have now. One that has gone unfinished since the last look has `if_missing`.
    pub(super) fn observe_members(&mut self, if_missing: Outcome) {
        let (state, work) = (self.state(), &self.session().work);
        let pushes = work.pending.iter().chain(work.prepared.iter().map(|arrival| &arrival.push));
        let unstored: Vec<i64> = pushes.map(|push| push.number).collect();
        for flow in state.flows.values().filter(|flow| flow.counts.is_none() || flow.keeps_members) {
            for (&number, before) in flow.members.iter().filter(|(number, _)| !unstored.contains(number)) {
                let seen = state.observe(flow, before.clone(), if_missing);
                if seen != *before {
                    let runs_before = before.runs.clone();
                    self.change_flow(flow, move |flow| {
                        let member = flow.members.get_mut(&number).expect("a member");
                        member.outcomes.extend(&seen.outcomes);
                        member.is_gone |= seen.is_gone;
                        member.runs.apply(&runs_before, &seen.runs);
                        member.has_surely_ended = seen.has_surely_ended || member.is_gone;
                    });
                }
            }
        }
    }

    pub(super) fn make_flows_due(&self) {
        self.observer.read(
            "UPDATE queen.flow SET check_at = least(check_at, now())
              WHERE flow_id IN (SELECT flow_id FROM queen.flow WHERE ended_at IS NULL FOR NO KEY UPDATE SKIP LOCKED)",
        );
    }

    /// Judges the counts after `run_timers`, and expects the last jobs of the flows that it has ended.
    pub(super) fn judge_flows(&mut self) {
        let rows = self
            .observer
            .read_rows("SELECT f.*, t.timer_key FROM queen.flows f LEFT JOIN queen.timers t ON message_id = flow_id");
        // A flow that gives up is a cancelled member of an older one.
        for number in self.state().flows.into_keys().rev() {
            let flow = &self.state().flows[&number];
            let Some(row) = rows.iter().find(|row| row["flow_id"] == flow.id) else {
                violation!("lost: flow {}", flow.id)
            };
            let count = |outcome: Outcome| row[outcome.word()].number() as usize;
            let unfinished = flow.members.len() as i64 - Outcome::ALL.map(count).iter().sum::<usize>() as i64;
            let is_right = flow.allows(count) && row["total"] == flow.members.len() && row["unfinished"] == unfinished;
            ensure!(is_right, "flow: {row} has the members {:?}", flow.members);
            let has_failed = flow.stops && row["completed"] != flow.members.len() && unfinished == 0;
            let is_cancelled =
                flow.is_cancelled || (has_failed && (row["state"] == "cancelled" || !row["ended_at"].is_null()));
            if is_cancelled {
                self.drop_last_jobs(|other| other.id == flow.id);
                self.observe_members(Outcome::Cancelled);
            }
            ensure_same!(row["state"] == "cancelled", is_cancelled, "flow: whether {row} is cancelled");
            if row["ended_at"].is_null() {
                ensure!(flow.counts.is_none(), "twice: the ended flow {row} goes on");
            } else if flow.counts.is_none() {
                ensure!(flow.is_sealed && unfinished == 0, "early: the flow {row} has ended");
                let mut counts = Value::from_iter(Outcome::ALL.map(|outcome| (outcome.word(), count(outcome))));
                counts["total"] = flow.members.len().into();
                self.log(&format!("-- flow {} ends with {counts}", flow.id));
                let counted = Outcome::ALL.into_iter().filter(|&outcome| count(outcome) > 0);
                self.coverage.flow_outcomes.extend(counted);
                self.change_flow(flow, move |flow| flow.counts = Some(counts.clone()));
                check_last_counts(&self.state(), flow, count);
                self.check_members(&self.state(), &self.state().flows[&number]);
                if !is_cancelled {
                    self.add_timer(row["timer_key"].as_str().unwrap_or(&flow.id).to_owned(), flow.last.clone(), 0);
                }
            }
        }
    }

    /// Seals all flows, and cancels their scheduled members. Each must end if its members have.
    pub(super) fn finish_flows(&mut self) {
        for flow in self.state().flows.values().filter(|flow| !flow.is_sealed) {
            self.seal(flow);
            self.autocommit();
        }
        for (queue, key) in self.state().timers.into_keys() {
            self.call(&format!("SELECT queen.cancel_timer('{queue}', '{key}')"));
            self.remove_timer(queue, key);
            self.autocommit();
        }
        let is_overdue = |state: &State, flow: &Flow| {
            flow.counts.is_none()
                && flow.members.values().all(|one| one.has_surely_ended && !state.awaits_replay(flow, one))
        };
        // On a slow machine, a call counts only one flow.
        let mut calls_left = 3 * self.committed.flows.len();
        while let Some(flow) = self.committed.flows.values().find(|flow| is_overdue(&self.committed, flow)) {
            ensure!(
                calls_left > 0,
                "hidden: flow {} does not end, although its members have: {:?}",
                flow.id,
                flow.members
            );
            calls_left -= 1;
            self.fire_timers();
            self.autocommit();
        }
    }
}

/// A flow that keeps its members ends with the outcomes of their replays.
fn check_last_counts(state: &State, flow: &Flow, count: impl Fn(Outcome) -> usize) {
    let mut exact = flow.clone();
    for member in exact.members.values_mut() {
        if let Some(outcomes) = state.exact_outcomes(flow, member) {
            member.outcomes = outcomes;
        }
    }
    ensure!(exact.allows(count), "flow: {} has ended with other outcomes than {:?}", flow.id, exact.members);
}
