//! Groups with `blockOnDeadLetter`: how keys are blocked and freed, and what pops may do there. `reference/blocks.rs` has the law.

use super::History;
use super::deliveries::Taken;
use super::pops::Pop;
use crate::connection::Json;
use crate::reference::blocks::{Death, Move, OPTION, Substitute};
use crate::reference::failures::is_undeliverable;
use crate::reference::outcomes::Outcome;
use crate::reference::position::Position;
use crate::reference::{DeadLetterKey, Name, Place, State};
use crate::time::Answer;
use crate::verdict::{Stop, stop};
use queen_tests::Cluster;
use serde_json::{Value, json};

/// The fixed seeds must reach each of these.
pub const BLOCK_SITUATIONS: [&str; 9] = [
    "a key will wait for a dead letter ahead",
    "fail_jobs blocks a key",
    "a replay comes before older messages",
    "a replay fails again",
    "maxDeliveries blocks a key",
    "a key goes on without a replay",
    "the option frees a key",
    "a seek or a drop frees a key",
    "a second reading follows a decision",
];

pub const BLOCKED_KEYS: &str = "SELECT b.partition_id AS id, b.consumer_group AS name, d.at_offset, b.waiting
    FROM queen.blocked_keys b LEFT JOIN queen.dead_letter_record d ON d.id = b.dlq_id";

impl History {
    pub fn run_with_blocked_keys(&mut self, cluster: &Cluster) {
        self.theme = crate::themes::with_blocked_keys(self.seed);
        self.phrase = "push_batch consume consume block_on block_on".split_whitespace();
        self.run_with_occasional_outages(cluster);
    }

    pub(super) fn reach(&mut self, situation: &'static str, is_reached: bool) {
        self.coverage.situations.extend(is_reached.then_some(situation));
    }

    pub(super) fn set_blocking(&mut self, blocks: bool) {
        let (state, mut groups) = (self.state(), self.state().groups());
        groups.retain(|&(queue, group)| state.blocking_option(queue, group).unwrap_or(false) != blocks);
        let Some((queue, group)) = self.random.any(&groups) else { return };
        if state.queues[queue].groups[group].conflates {
            let sql = format!("SELECT queen.configure_group('{queue}', '{group}', '{}')", json!({OPTION: true}));
            return ensure!(self.try_call(&sql, &["QN006"]).is_err(), "a conflating group gets {OPTION}");
        }
        self.set_own_option(queue, group, OPTION, blocks.into());
    }

    pub(super) fn free_keys(&mut self, queue: Name, group: Name) {
        let state = self.state();
        for place in state.places_of_group(queue, group).iter().filter(|at| state.undecided_offset(at).is_some()) {
            self.write_position(place, Position { blocked_by: None, ..state.position(place) });
            self.reach("the option frees a key", true);
        }
    }

    fn change_substitutes(&mut self, place: &Place, change: impl Fn(&mut Vec<Substitute>) + 'static) {
        let key = (place.partition_id.clone(), place.group);
        self.change(move |state| change(state.substitutes.entry(key.clone()).or_default()));
    }

    fn untake(&mut self, place: &Place, replay: i64) {
        self.change_substitutes(place, move |all| {
            all.iter_mut().filter(|one| one.replay == Some(replay)).for_each(|one| one.is_taken = false)
        });
    }

    /// Blocks a position that has just passed a dead message, or will do so. Its dead letter is still to be added.
    pub(super) fn block(&mut self, place: &Place, position: &mut Position, offset: i64) {
        let key = (place.partition_id.clone(), offset, place.group);
        self.change(move |state| state.dead_letters.retain(|of, one| *of != key || one.status != "replayed"));
        let death = Some(Death { offset, serial: self.trace.len() });
        if let Some(awaited) = position.dead_ahead.get_mut(&offset) {
            *awaited = death;
            return self.reach("a key will wait for a dead letter ahead", true);
        }
        position.start_afresh();
        position.blocked_by = death;
        self.reach("a replay fails again", offset != position.floor);
    }

    /// For a message that a pop has given up. A deadline blocks no key.
    pub(super) fn block_unless_late(&mut self, state: &State, place: &Place, position: &mut Position, offset: i64) {
        let (options, attempts) = (state.options_at(place), state.position(place).progress(offset).attempts);
        if options.limit("maxDeliveries").is_none_or(|limit| attempts < limit) {
            return;
        }
        match is_undeliverable(state.partition(place).message(offset), 0, options, self.now) {
            Answer::Yes => {}
            Answer::Maybe => stop(Stop::Undecided),
            Answer::No if options.keeps_dead_letters() => {
                self.block(place, position, offset);
                self.reach("maxDeliveries blocks a key", true);
            }
            Answer::No => self.note_drop(place, position, offset),
        }
    }

    /// A message that is dropped without a dead letter counts as discarded.
    pub(super) fn note_drop(&mut self, place: &Place, position: &Position, offset: i64) {
        let death = Death { offset, serial: self.trace.len() };
        let at = if position.dead_ahead.contains_key(&offset) { offset } else { position.floor };
        let nothing = Substitute { place: at, replay: None, death, is_taken: true };
        self.change_substitutes(place, move |all| all.push(nothing));
    }

    /// Call this before a dead letter is closed, with the offset of its replay if that has the same key.
    pub(super) fn note_decision(&mut self, key: &DeadLetterKey, replay: Option<i64>) {
        let state = self.state();
        let waits =
            |at: &Place| at.partition_id == key.0 && at.group == key.2 && state.undecided_offset(at) == Some(key.1);
        if let Some(place) = state.places().into_iter().find(waits)
            && let Position { floor, blocked_by: Some(death), .. } = state.position(&place)
        {
            let decision = Substitute { place: floor, replay, death, is_taken: replay.is_none() };
            self.change_substitutes(&place, move |all| all.push(decision));
            self.reach("a key goes on without a replay", replay.is_none());
        } else if let Some(place) = state.places().into_iter().find(|at| at.partition_id == key.0 && at.group == key.2)
            && state.dead_letters[key].status == "pending"
            && let Some(&Some(death)) = state.position(&place).dead_ahead.get(&key.1)
        {
            let decision = Substitute { place: key.1, replay, death, is_taken: replay.is_none() };
            self.change_substitutes(&place, move |all| all.push(decision));
        } else if let Some(place) = state.places().into_iter().find(|at| at.partition_id == key.0 && at.group == key.2)
            && state.death_blocks(&place)
            && state.dead_letters[key].status == "pending"
            && let Some(ahead) = state.position(&place).place_ahead(key.1)
        {
            let death = Death { offset: key.1, serial: self.trace.len() };
            let decision = Substitute { place: ahead, replay, death, is_taken: replay.is_none() };
            self.change_substitutes(&place, move |all| all.push(decision));
        }
    }

    /// Stores what a position has taken or overruled in the place at which it stands.
    pub(super) fn keep_substitutes(&mut self, place: &Place, position: &Position) {
        let (before, after) = (self.state().position(place).substitutes, position.substitutes.clone());
        if before != after {
            self.change_substitutes(place, move |all| {
                all.retain(|one| !before.contains(one));
                all.extend(&after);
            });
        }
    }

    /// Before a seek or a drop, which leave an unfinished replay untaken.
    pub(super) fn leave_position(&mut self, place: &Place) {
        let mut position = self.state().position(place);
        self.reach("a seek or a drop frees a key", position.is_held_up());
        position.overrule_discards();
        self.keep_substitutes(place, &position);
        position.replay.into_iter().for_each(|replay| self.untake(place, replay));
    }

    /// A parallel position that begins behind `floor` follows no decisions.
    pub(super) fn untake_after(&mut self, place: &Place, floor: i64) {
        let position = self.state().position(place);
        for replay in position.substitutes.iter().filter(|one| one.place > floor).filter_map(|one| one.replay) {
            self.untake(place, replay);
        }
    }

    /// Frees the key of a position that has become parallel.
    pub(super) fn convert(&mut self, place: &Place) {
        let position = self.state().position(place);
        if !position.is_parallel {
            position.replay.into_iter().for_each(|replay| self.untake(place, replay));
            // A new position begins behind the deleted messages.
            let deleted = if position.has_cursor { -1 } else { position.first_stored - 1 };
            self.untake_after(place, position.floor.max(deleted));
            let place = place.clone();
            self.change(move |state| state.change_position(&place, Position::turn_parallel));
        }
    }

    /// Returns the newest row of a table of cursors.
    fn read_cursor(&self, table: &str, place: &Place) -> Option<Value> {
        let query = format!(
            "SELECT c.* FROM queen.{table} c JOIN queen.subscription s USING (gid) JOIN queen.partition p USING (pid)
              WHERE (s.name, p.partition_id) = ('{}', '{}') ORDER BY c.seq",
            place.group, place.partition_id
        );
        self.session().connection.read_rows(&query).pop()
    }

    /// A pop can make a position parallel without delivering from it.
    pub(super) fn note_conversions(&mut self, pop: &Pop) {
        let state = self.state();
        for place in pop.queues.iter().flat_map(|queue| state.places_of_group(queue, pop.group)) {
            let position = state.position(&place);
            let matters = !position.is_parallel
                && (position.is_held_up() || !position.substitutes.is_empty() || !position.dead_ahead.is_empty());
            if matters && state.is_parallel(&place) && self.read_cursor("parallel_cursor", &place).is_some() {
                self.convert(&place);
            }
        }
    }

    /// Judges a pop in an ordered partition. It may stop after any move, so the stored cursor tells how far it has come.
    pub(super) fn follow_pop(&mut self, pop: &Pop, place: &Place, mut rows: &[&Value]) {
        let (cursor, mut lowest) = (self.read_cursor("cursor", place), i64::MAX);
        loop {
            let state = self.state();
            let (mut position, partition) = (state.position(place), state.partition(place));
            let next = |floor: i64| partition.since(partition.start.max(floor + 1)).first().map(|one| one.offset);
            let has_arrived = cursor.as_ref().is_none_or(|cursor| {
                next(cursor["committed"].number()) == next(position.floor)
                    && cursor["blocked_by"].is_null() == position.blocked_by.is_none()
                    && cursor["replay_at"].as_i64() == position.replay
            });
            if rows.is_empty() && has_arrived {
                return;
            }
            ensure!(!state.is_blocked(place), "order: the pop goes on in {place}, which is blocked: {cursor:?}");
            if let Some(made) = position.advance(partition) {
                self.keep_substitutes(place, &position);
                self.note_move(place, made);
                self.write_position(place, position);
                continue;
            }
            let batch = position.next_batch(partition);
            let Some(first) = batch.first() else { violation!("twice: the pop goes beyond the end of {place}") };
            let in_order = batch.iter().zip(rows).take_while(|(message, row)| row["offset"] == message.offset);
            let mut taken: Taken<'_> = in_order.map(|(message, &row)| (message.offset, Some(row))).collect();
            rows = &rows[taken.len()..];
            if taken.is_empty() {
                let (offset, options) = (first.offset, state.options_at(place));
                let may_give_up = is_undeliverable(first, position.progress(offset).attempts, options, self.now);
                ensure!(may_give_up.is_possible(), "order: the pop passes offset {offset} of {place}: {cursor:?}");
                taken.insert(offset, None);
            }
            let has_older = position.unsettled(partition).iter().any(|one| one.offset < first.offset);
            self.reach("a replay comes before older messages", has_older);
            lowest = lowest.min(first.offset);
            self.judge_taken(&state, pop, place, &taken, lowest);
        }
    }

    pub(super) fn note_move(&mut self, place: &Place, made: Move) {
        match made {
            Move::SkipsOriginal(offset) => {
                self.end_as(place, offset, [Outcome::Skipped]);
                self.reach("a second reading follows a decision", true);
            }
            Move::GoesOn => {}
        }
    }

    /// Each blocked key is listed with its open dead letter. In every other key, pops and `wait` must find the next message.
    pub(super) fn check_blocked_keys(&self) {
        let (state, mut places) = (&self.committed, self.committed.places());
        if !places.iter().any(|place| state.knows_blocks(place.queue, place.group)) {
            return;
        }
        places.retain(|place| state.is_blocked(place));
        let rows = self.observer.peek("EXECUTE blocked_keys");
        ensure!(rows.items().len() == places.len(), "view: blocked_keys has {rows}, but the model has {places:?}");
        for place in &places {
            let waiting = state.position(place).unsettled(state.partition(place)).len() as i64;
            let is_listed = rows.items().iter().any(|row| {
                row["id"] == *place.partition_id
                    && row["name"] == place.group
                    && row["at_offset"].as_i64() == state.undecided_offset(place)
                    && (waiting..=waiting + state.partition(place).holes()).contains(&row["waiting"].number())
            });
            ensure!(is_listed, "view: blocked_keys has {rows}, but {waiting} messages wait in {place}");
        }
    }
}
