//! `cancel_jobs` and `run_jobs_now`. They may change only what matches, and must do so unless a transaction is in the way.

use super::History;
use super::work::Hold;
use crate::connection::Json;
use crate::reference::outcomes::Outcome;
use crate::reference::position::Progress;
use crate::reference::{Name, Place, State, Timer};
use crate::time::{Answer, Moment};
use serde_json::{Value, json};

struct Filter {
    queue: Name,
    group: Option<Name>,
    partition: Option<Name>,
    /// Has both of `waiting` and `retrying`, or neither.
    states: &'static [&'static str],
    /// A digit of the payload's number.
    text: Option<String>,
}

impl Filter {
    fn json(&self) -> Value {
        let Self { queue, group, partition, states, text } = self;
        let mut json =
            json!({"queue": queue, "consumerGroup": group, "partition": partition, "state": states, "text": text});
        json.as_object_mut().expect("an object").retain(|_, value| !value.is_null());
        json
    }

    fn has(&self, queue: Name, partition: Name, number: i64) -> bool {
        queue == self.queue
            && self.partition.is_none_or(|name| name == partition)
            && self.text.as_ref().is_none_or(|text| number.to_string().contains(text))
    }

    fn has_timer(&self, state: &State, Timer { push, .. }: &Timer) -> Answer {
        let is_for_all = self.group.is_none() || state.queues[self.queue].groups.len() == 1;
        Answer::of(
            self.has(push.queue, push.partition, push.number) && self.states.contains(&"scheduled") && is_for_all,
        )
    }
}

impl History {
    /// Returns `None` for a queue without groups, in which a cancel would create one.
    fn random_filter(&mut self) -> Option<Filter> {
        let (queue, group) = self.random.any(&self.state().groups())?;
        let all: &[&str] = &["scheduled", "waiting", "retrying", "running"];
        Some(Filter {
            queue,
            group: self.random.once_in(2).then_some(group),
            partition: self.random.once_in(3).then(|| self.random_partition()),
            states: self.random.pick(&[all, all, &all[..3], &all[1..3], &all[..1], &all[3..]]),
            text: (!self.random.once_in(3)).then(|| self.random.below(6).to_string()),
        })
    }

    fn is_match(&self, filter: &Filter, state: &State, place: &Place, offset: i64) -> Answer {
        let is_selected = filter.has(place.queue, place.partition, state.partition(place).message(offset).number)
            && filter.group.is_none_or(|name| name == place.group);
        let has_state = match ["running", "waiting"].map(|word| filter.states.contains(&word)) {
            [true, false] => self.is_running(state, place, offset),
            [false, true] => self.is_running(state, place, offset).negated(),
            [both, _] => Answer::of(both),
        };
        has_state.and(Answer::of(is_selected)).and(surely_if(state.is_reader(place)))
    }

    pub(super) fn cancel_jobs(&mut self) {
        let Some(filter) = self.random_filter() else { return };
        if filter.states.contains(&"waiting") && !self.flush_for(filter.queue) {
            return;
        }
        let (state, is_dry_run) = (self.state(), self.random.once_in(6));
        let Some(result) = self.call(&format!("SELECT queen.cancel_jobs('{}', {is_dry_run})", filter.json())) else {
            return;
        };
        let (connection, mut changed) = (self.session().connection.clone(), 0);
        let acts = surely_if(self.is_alone()).and(Answer::of(!is_dry_run));
        let left = connection.read("SELECT json_agg(message_id) FROM queen.timers");
        for ((queue, key), timer) in &state.timers {
            let is_gone = !left.items().contains(&json!(timer.push.message_id));
            ensure!(
                filter.has_timer(&state, timer).and(acts).allows(is_gone),
                "filter: {:?}, gone: {is_gone}",
                timer.push
            );
            if is_gone {
                self.remove_timer(queue, key.clone());
                changed += 1;
            }
        }
        for place in state.places().iter().filter(|place| place.queue == filter.queue) {
            let position = state.position(place);
            let open: Vec<i64> = position.unsettled(state.partition(place)).iter().map(|one| one.offset).collect();
            let ended = connection.read(&format!(
                "SELECT json_agg(o) FROM unnest(ARRAY{open:?}::int[]) o, queen.message_outcomes('{}', o) WHERE consumer_group = '{}'",
                place.partition_id, place.group
            ));
            let acts =
                acts.and(Answer::of(state.is_parallel(place))).and(surely_if(position.ordered_lease().is_none()));
            for offset in open {
                let is_free = Answer::of(!self.is_changed_by_others(place, offset));
                let (is_match, has_ended) =
                    (self.is_match(&filter, &state, place, offset), ended.items().contains(&offset.into()));
                ensure!(
                    is_match.and(acts).and(is_free).allows(has_ended),
                    "filter: offset {offset} of {place}, cancelled: {has_ended}"
                );
                if is_match.and(acts).is_possible() {
                    self.hold(Hold::Group(place.queue, place.group));
                }
                if has_ended {
                    self.end_as(place, offset, [Outcome::Cancelled]);
                    self.write_progress(place, offset, Progress::settled());
                    changed += 1;
                }
            }
        }
        ensure!(is_dry_run || result["changed"] == changed, "filter: {result}, but {changed} jobs are cancelled");
    }

    /// Returns the jobs whose time has not come.
    fn later_jobs(&self) -> Vec<Value> {
        self.session().connection.read_rows(
            r#"SELECT j."messageId" AS message_id, j."group" AS consumer_group, j."partitionId" AS partition_id, j."offset",
                      micros(j."dueAt") AS due
                 FROM unnest('{scheduled,retrying}'::text[]) s,
                      jsonb_to_recordset(queen.list_jobs(jsonb_build_object('state', s), max_rows => 1000, max_ms => 60000)::jsonb -> 'jobs')
                          j("messageId" uuid, "group" text, "partitionId" uuid, "offset" bigint, "dueAt" timestamptz)
                WHERE j."dueAt" > clock_timestamp()"#,
        )
    }

    pub(super) fn run_jobs_now(&mut self) {
        let Some(filter) = self.random_filter() else { return };
        // The list lacks timers that are not written yet. A dry run writes them.
        let dry_run = format!("SELECT queen.run_jobs_now('{}', true)", filter.json());
        if !self.work().debounced.is_empty() && self.call(&dry_run).is_none() {
            return;
        }
        let (state, before) = (self.state(), self.later_jobs());
        let Some(result) = self.call(&format!("SELECT queen.run_jobs_now('{}')", filter.json())) else { return };
        let after = self.later_jobs();
        self.now.latest = self.observer.clock();
        for job in before {
            let (is_due, mut acts) = (!after.contains(&job), surely_if(self.is_alone()));
            let is_here =
                |place: &Place| job["partition_id"] == *place.partition_id && job["consumer_group"] == place.group;
            if let Some(place) = state.places().into_iter().find(is_here) {
                let offset = job["offset"].number();
                acts = acts.and(self.is_match(&filter, &state, &place, offset));
                let was_due = job["due"].number() <= self.now.latest;
                if acts.is_possible() {
                    self.hold(Hold::Visit(place.queue, place.group, Some(place.partition)));
                }
                // A pause that has ended by itself needs no change, and another transaction may have its message.
                if is_due && !was_due {
                    self.end_pause(&place, offset);
                }
            } else {
                let found = state.timers.iter().find(|(_, timer)| job["message_id"] == json!(timer.push.message_id));
                let Some((key, timer)) = found else { violation!("view: jobs lists {job}") };
                let may_be_duplicate = timer.push.key.is_some() && result["left"]["duplicate"].is_number();
                acts = acts.and(filter.has_timer(&state, timer)).and(surely_if(!may_be_duplicate));
                if is_due && acts.is_possible() {
                    self.make_timer_due(key.clone(), job["due"].number() <= self.now.latest);
                }
            }
            let has_come = Moment::exactly(job["due"].number()).is_before(self.now);
            ensure!(acts.or(has_come).allows(is_due), "filter: {job}, due: {is_due}");
        }
    }

    /// `may_be_unchanged` is for a timer whose time has come during the call.
    fn make_timer_due(&mut self, key: (Name, String), may_be_unchanged: bool) {
        let (now, number) = (self.now, self.state().timers[&key].push.number);
        self.hold(Hold::Timer(key.0, key.1.clone()));
        self.change(move |state| {
            if let Some(timer) = state.timers.get_mut(&key).filter(|timer| timer.push.number == number) {
                timer.due =
                    Moment { earliest: timer.due.earliest.min(now.earliest), latest: timer.due.latest.min(now.latest) };
                timer.may_be_postponed &= may_be_unchanged;
            }
        });
    }
}

fn surely_if(is_sure: bool) -> Answer {
    Answer::of(is_sure).or(Answer::Maybe)
}
