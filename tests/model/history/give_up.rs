//! `fail_jobs` for the next messages of one partition. `ledgers/give_up.rs` has those behind a block.

use super::History;
use super::work::Hold;
use crate::connection::Json;
use crate::reference::outcomes::Outcome;
use crate::reference::position::Progress;
use crate::reference::{Place, State};
use crate::time::Answer;
use serde_json::json;

/// Returns the offsets that the call can take without a reservation, in their order.
fn next_offsets(state: &State, place: &Place) -> Vec<i64> {
    let (position, partition) = (state.position(place), state.partition(place));
    let messages = if state.is_parallel(place) {
        // A conversion changes which replays the group gets.
        let is_plain = position.is_parallel || (!position.is_held_up() && position.substitutes.is_empty());
        if is_plain { position.unsettled(partition) } else { Vec::new() }
    } else if state.group_at(place).conflates || position.is_parallel {
        Vec::new()
    } else {
        state.next_in_order(place)
    };
    messages.iter().map(|message| message.offset).take(if state.death_blocks(place) { 1 } else { 4 }).collect()
}

impl History {
    pub(super) fn fail_jobs(&mut self) {
        let state = self.state();
        let mut places = state.places();
        places.retain(|place| state.is_reader(place) && !next_offsets(&state, place).is_empty());
        let Some(place) = &self.random.any(&places) else { return };
        let mut offsets = next_offsets(&state, place);
        offsets.truncate(1 + self.random.below(4));
        let filter = json!({
            "queue": place.queue, "consumerGroup": place.group, "partition": place.partition,
            "state": ["retrying", "waiting"], "upToOffset": offsets.last(),
        });
        let sql = format!("SELECT queen.fail_jobs('{filter}')");
        if !state.options(place.queue).keeps_dead_letters() {
            return ensure!(self.try_call(&sql, &["22023"]).is_err(), "lost: fail_jobs works without dead letters");
        }
        let Some(result) = self.call(&sql) else { return };
        self.hold(Hold::Group(place.queue, place.group));
        let dead = self.session().connection.read(&format!(
            "SELECT json_agg(o) FROM unnest(ARRAY{offsets:?}) o, queen.message_outcomes('{}', o)
              WHERE consumer_group = '{}' AND outcome = 'dead'",
            place.partition_id, place.group
        ));
        ensure!(result["changed"] == dead.items().len(), "filter: {result}, but {dead} of {offsets:?} are dead");
        let position = state.position(place);
        let is_leased = position.ordered_lease().map_or(Answer::No, |(last, lease)| self.is_live(place, last, lease));
        let acts = Answer::of(self.is_alone()).or(Answer::Maybe).and(is_leased.negated());
        for offset in offsets {
            let is_dead = dead.items().contains(&offset.into());
            let is_taken =
                self.is_running(&state, place, offset).or(Answer::of(self.is_changed_by_others(place, offset)));
            ensure!(
                acts.and(is_taken.negated()).allows(is_dead),
                "filter: offset {offset} of {place}, dead: {is_dead}"
            );
            if is_dead && state.is_parallel(place) {
                self.give_up_in_parallel(place, offset);
            } else if is_dead {
                self.give_up_in_order(place, offset);
            }
        }
    }

    fn give_up_in_parallel(&mut self, place: &Place, offset: i64) {
        let state = self.state();
        let mut position = state.position(place);
        position.turn_parallel();
        self.add_dead_letter(&state, place, offset, position.progress(offset).failures.count);
        self.end_as(place, offset, [Outcome::Dead]);
        self.write_progress(place, offset, Progress::settled());
    }

    fn give_up_in_order(&mut self, place: &Place, offset: i64) {
        let state = self.state();
        let (mut position, partition) = (state.position(place), state.partition(place));
        while let Some(made) = position.advance(partition) {
            self.keep_substitutes(place, &position);
            self.note_move(place, made);
            self.write_position(place, position.clone());
        }
        ensure!(position.next_batch(partition)[0].offset == offset, "order: offset {offset} of {place} dies too early");
        // Before 0.7, a batch's count outlasts the message that has failed. It is not that of one which nobody has tried.
        let was_tried = position.messages.values().any(|one| one.attempts > 0 || one.deferrals > 0)
            || position.replay.is_some()
            || position.failures.is_pausing(self.now).is_possible();
        let failures = std::mem::take(&mut position.failures).count;
        let failures = if was_tried && !state.has_lost_next(place) { failures } else { 0 };
        position.end_ordered_lease();
        position.settle_up_to(offset);
        if state.death_blocks(place) {
            self.block(place, &mut position, offset);
            self.reach("fail_jobs blocks a key", true);
        }
        self.add_dead_letter(&self.state(), place, offset, failures);
        self.end_as(place, offset, [Outcome::Dead]);
        self.write_position(place, position);
    }
}
