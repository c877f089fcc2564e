//! Dead letters: how they arise, and their replay or removal.

use super::History;
use super::overtaken::insisting;
use crate::connection::Json;
use crate::reference::duplicates::Push;
use crate::reference::{DeadLetter, DeadLetterKey, Place, State};
use crate::time::{Answer, Moment};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    Discard,
    DeleteRow,
    DeleteMessage,
    Purge,
}

impl History {
    pub(super) fn add_dead_letter(&mut self, state: &State, place: &Place, offset: i64, failures: i64) {
        let key = (place.partition_id.clone(), offset, place.group);
        // After a seek, a message can fail again. That changes its dead letter only if it was discarded.
        if state.dead_letters.get(&key).is_some_and(|existing| existing.status != "discarded") {
            return;
        }
        let (options, message) = (state.options(place.queue), state.partition(place).message(offset).clone());
        let (is_copied, may_pause) =
            (!options.text("deadLetterTo").is_empty(), options.limit("autoPauseCount").is_some());
        let Place { queue, partition, group_id, .. } = *place;
        let dead_letter = DeadLetter { queue, partition, message, status: "pending", failures };
        self.change(move |state| {
            state.copied.extend(is_copied.then(|| (dead_letter.message.id.clone(), (queue, partition))));
            state.dead_letters.insert(key.clone(), dead_letter.clone());
            state.change_group(queue, group_id, |group| group.may_be_paused |= may_pause);
        });
    }

    /// Returns the pending dead letters with their ids, in an order that does not depend on random ids.
    fn pending_dead_letters(&self) -> Vec<(String, DeadLetterKey, DeadLetter)> {
        let mut pending: Vec<_> =
            self.state().dead_letters.into_iter().filter(|(_, d)| d.status == "pending").collect();
        if pending.is_empty() {
            return Vec::new();
        }
        pending.sort_by_key(|(key, dead_letter)| (dead_letter.message.number, dead_letter.partition, key.1, key.2));
        let query = r#"SELECT id, partition_id, "offset", consumer_group FROM queen.dlq(max_rows => 1000)"#;
        let rows = self.session().connection.read_rows(query);
        let with_id = |(key, dead_letter): (DeadLetterKey, DeadLetter)| {
            let row = rows
                .iter()
                .find(|row| row["partition_id"] == *key.0 && row["offset"] == key.1 && row["consumer_group"] == key.2);
            let row = row.unwrap_or_else(|| violation!("lost: dlq does not list the dead letter {key:?}"));
            (row["id"].text().to_owned(), key, dead_letter)
        };
        pending.into_iter().map(with_id).collect()
    }

    fn set_status(&mut self, key: &DeadLetterKey, status: Option<&'static str>) {
        let key = key.clone();
        self.change(move |state| match status {
            Some(status) => _ = state.dead_letters.get_mut(&key).map(|dead_letter| dead_letter.status = status),
            None => _ = state.dead_letters.remove(&key),
        });
    }

    /// Returns whether a replay may be refused, because its id is taken or only a redacted payload is left.
    fn may_refuse_replay(&self, push: &Push, key: &DeadLetterKey) -> bool {
        let state = self.state();
        let partitions = || state.queues.values().flat_map(|queue| queue.partitions.values());
        !partitions().any(|partition| partition.id == key.0 && partition.start <= key.1)
            || partitions()
                .flat_map(|partition| partition.stored())
                .any(|message| Some(&message.key) == push.key.as_ref())
    }

    /// Sometimes gives a replay another destination. An encrypted payload stays in its queue if the other is plain.
    fn maybe_redirect(&mut self, push: &mut Push, id: &str) {
        if !self.random.once_in(3) {
            return;
        }
        let (queue, partition) = (self.random_queue(), self.random_partition());
        let state = self.state();
        let encrypts = |queue| state.options(queue).is_on("encryptionEnabled");
        let query = format!("SELECT id FROM queen.dlq(max_rows => 1000) WHERE id = '{id}' AND stored_encrypted");
        if encrypts(queue) || !encrypts(push.queue) && self.session().connection.read_rows(&query).is_empty() {
            push.queue = queue;
        }
        push.partition = partition;
    }

    /// Moves or repairs one dead letter.
    pub(super) fn replay_one(&mut self) {
        let pending = self.pending_dead_letters();
        let Some((id, key, dead_letter)) = self.random.any(&pending) else { return };
        let mut push = replay(&id, &dead_letter);
        self.maybe_redirect(&mut push, &id);
        let (target, is_repair) = (format!("'{}', '{}'", push.queue, push.partition), self.random.once_in(3));
        let sql = if is_repair {
            (push.key, push.number) = (None, self.next_number());
            format!(r#"SELECT queen.dlq_repair('{id}', '{{"n": {}}}', 'corrected', {target})"#, push.number)
        } else {
            format!("SELECT queen.dlq_move_v1('{id}', {target})")
        };
        let needs_approval = self.state().options(dead_letter.queue).is_on("requireApproval");
        let errors: &[&str] = if needs_approval { &["QN022"] } else { &[] };
        let result = match is_repair {
            true if self.random.once_in(2) => self.try_call(&insisting(&sql), errors),
            true => self.call_to_replay(&sql, &[(key.clone(), push.clone())], errors),
            false => self.try_call(&sql, errors),
        };
        let Ok(result) = result else { return };
        ensure!(!needs_approval, "a dead letter is replayed without approval");
        if result["result"] == "moved" || result["result"] == "repaired" {
            self.store_replays(vec![(key, push)], is_repair.then_some("replayed"));
        } else {
            ensure!(result["result"] != "gone" && self.may_refuse_replay(&push, &key), "the replay returns {result}");
        }
    }

    fn store_replays(&mut self, replays: Vec<(DeadLetterKey, Push)>, status: Option<&'static str>) {
        let pushes: Vec<Push> = replays.iter().map(|(_, push)| push.clone()).collect();
        let (count, mut arrivals) = (pushes.len(), self.arrivals_now(pushes));
        for arrival in arrivals.iter_mut().rev().take(count) {
            (arrival.is_duplicate, arrival.rank) = (Answer::No, Moment::exactly(i64::MAX));
        }
        for ((key, push), stored) in replays.into_iter().zip(self.store_now(&arrivals, count)) {
            let (id, replay) =
                (self.state().dead_letters[&key].message.id.clone(), stored.expect("it is no duplicate"));
            let keeps_key = self.state().queues[push.queue].partitions[push.partition].id == key.0;
            self.note_decision(&key, keeps_key.then_some(replay.offset));
            self.set_status(&key, status);
            self.change(move |state| {
                state.replayed.insert(id.clone());
                state.all_replays.entry(id.clone()).or_default().push((push.queue, replay.id.clone()));
                state.replays.insert((id.clone(), key.2), (push.queue, replay.id.clone()));
            });
        }
    }

    /// Takes a replay plan from its creation to its end.
    pub(super) fn replay_plan(&mut self) {
        if self.pending_dead_letters().is_empty() {
            return;
        }
        self.end_all_transactions();
        let mut planned = self.pending_dead_letters();
        planned.retain(|(id, key, dead_letter)| !self.may_refuse_replay(&replay(id, dead_letter), key));
        planned.truncate(3);
        if planned.is_empty() {
            return;
        }
        let ids: Vec<&str> = planned.iter().map(|(id, ..)| id.as_str()).collect();
        let connection = self.session().connection.clone();
        connection.read("SET queen.actor = 'ada'");
        let sql = format!("SELECT queen.dlq_plan('why', 'how', '{{{}}}', rate => 1000, canary => 1)", ids.join(","));
        let replays: Vec<_> =
            planned.iter().map(|(id, key, dead_letter)| (key.clone(), replay(id, dead_letter))).collect();
        let plan = self.call_to_plan(&sql, &replays).expect("nothing to wait for");
        connection.read("SET queen.actor = 'bob'");
        let advance = |history: &mut Self, function: &str| {
            let status = history.call(&format!("SELECT queen.{function}('{}') ->> 'state'", plan["planId"].text()));
            status.expect("nothing to wait for")
        };
        if plan["needsApproval"].is_true() {
            advance(self, "dlq_approve");
        }
        for function in ["dlq_run", "dlq_pause_plan", "dlq_resume_plan"] {
            advance(self, function);
        }
        if self.random.once_in(4) {
            advance(self, "dlq_cancel_plan");
            planned.clear();
        }
        for _ in 0..1000 {
            self.call("CALL queen.run_replays(30000)");
            match advance(self, "dlq_plan_status").text() {
                "canary_done" => _ = advance(self, "dlq_widen"),
                "running" => {}
                _ => break,
            }
        }
        connection.read("RESET queen.actor");
        self.store_replays(
            planned.iter().map(|(id, key, dead_letter)| (key.clone(), replay(id, dead_letter))).collect(),
            Some("replayed"),
        );
    }

    /// Plans a repair, reads it, and sends it as another person.
    pub(super) fn planned_repair(&mut self) {
        if self.pending_dead_letters().is_empty() {
            return;
        }
        self.end_all_transactions();
        let pending = self.pending_dead_letters();
        let Some((id, key, dead_letter)) = self.random.any(&pending) else { return };
        let mut push = Push { key: None, number: self.next_number(), ..replay(&id, &dead_letter) };
        self.maybe_redirect(&mut push, &id);
        let payload = format!(r#"{{"n": {}}}"#, push.number);
        let connection = self.session().connection.clone();
        connection.read("SET queen.actor = 'ada'");
        let target = format!("to_queue => '{}', to_partition => '{}'", push.queue, push.partition);
        let sql = format!("SELECT queen.dlq_plan('why', 'how', '{{{id}}}', repair => '{payload}', {target})");
        let plan = self.call_to_plan(&sql, &[(key.clone(), push.clone())]);
        let plan = plan.expect("nothing to wait for")["planId"].text().to_owned();
        connection.read("SET queen.actor = 'bob'");
        let kept = format!("SELECT coalesce(repaired = '{payload}', false) FROM queen.dlq_plan_repair('{plan}')");
        ensure!(self.call(&kept).is_some_and(|same| same.is_true()), "the plan does not show its payload");
        let send = format!("SELECT queen.dlq_send_repair('{plan}')");
        if self.state().options(dead_letter.queue).is_on("requireApproval") {
            ensure!(self.try_call(&send, &["QN022"]).is_err(), "a repair is sent without approval");
            self.call(&format!("SELECT queen.dlq_approve('{plan}')"));
        }
        self.call(&send).expect("nothing to wait for");
        self.store_replays(vec![(key, push)], Some("replayed"));
        ensure!(self.call(&kept).is_some_and(|same| !same.is_true()), "an ended plan keeps its payload");
        connection.read("RESET queen.actor");
    }

    /// Follows a cancel, which discards the open dead letters of its jobs. `is_cancelled` says whether one must or may be among them.
    pub(super) fn discard_cancelled(&mut self, is_cancelled: impl Fn(&DeadLetterKey, &DeadLetter) -> Answer) {
        let query = r#"SELECT partition_id, "offset", consumer_group FROM queen.dlq(max_rows => 1000)"#;
        let open = self.session().connection.read_rows(query);
        for (key, dead_letter) in self.state().dead_letters.iter().filter(|(_, one)| one.status == "pending") {
            let is_discarded = !open
                .iter()
                .any(|row| row["partition_id"] == *key.0 && row["offset"] == key.1 && row["consumer_group"] == key.2);
            ensure!(
                is_cancelled(key, dead_letter).allows(is_discarded),
                "lost: whether a cancel has discarded the dead letter {key:?}: {is_discarded}"
            );
            if is_discarded {
                self.note_decision(key, None);
                self.set_status(key, Some("discarded"));
            }
        }
    }

    pub(super) fn remove_dead_letters(&mut self, kind: Removal) {
        let pending = self.pending_dead_letters();
        let Some((id, key, chosen)) = self.random.any(&pending) else { return };
        let sql = match kind {
            Removal::Discard => format!("SELECT queen.dlq_discard('{{{id}}}', 'test', 'a note')"),
            Removal::DeleteRow => format!("SELECT queen.dlq_delete_row('{id}')"),
            Removal::DeleteMessage => format!("SELECT queen.dlq_delete('{}', '{}')", key.0, chosen.message.key),
            Removal::Purge => format!("SELECT queen.dlq_purge('{}', '{}')", chosen.queue, key.2),
        };
        let Some(count) = self.call(&sql) else { return };
        let mut removed = self.state().dead_letters;
        removed.retain(|other, dead_letter| match kind {
            Removal::Discard | Removal::DeleteRow => *other == key,
            Removal::DeleteMessage => other.0 == key.0 && dead_letter.message.key == chosen.message.key,
            Removal::Purge => other.2 == key.2 && dead_letter.queue == chosen.queue,
        });
        ensure_same!(count.number(), removed.len() as i64, "the number of dead letters that the call removes");
        removed.keys().for_each(|key| self.note_decision(key, None));
        removed.keys().for_each(|key| self.set_status(key, (kind == Removal::Discard).then_some("discarded")));
    }
}

fn replay(id: &str, dead_letter: &DeadLetter) -> Push {
    let DeadLetter { queue, partition, message, .. } = dead_letter;
    Push { queue, partition, number: message.number, key: Some(format!("dlq:{id}")), ..Push::default() }
}
