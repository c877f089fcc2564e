//! **A plan or a repair comes after a newer message of its key only if its caller says so.**

use super::History;
use crate::reference::duplicates::Push;
use crate::reference::outcomes::Outcome;
use crate::reference::{DeadLetterKey, LOW, Message, State, URGENT};
use crate::time::Answer;
use serde_json::Value;

const OVERTAKEN: &str = "QN028";

impl State {
    /// The answer is open where it depends on first places, on deleted messages, or on what stands in a blocked place.
    fn is_overtaken(&self, key: &DeadLetterKey, replay: &Push) -> Answer {
        let dead = &self.dead_letters[key];
        let place = self.place(dead.queue, key.2, dead.partition).filter(|place| place.partition_id == key.0);
        let stays = (replay.queue, replay.partition) == (dead.queue, dead.partition);
        let has_key = !["Default", URGENT, LOW].contains(&dead.partition);
        let Some(place) = place.filter(|_| stays && has_key) else { return Answer::No };
        let (position, partition) = (self.position(&place), self.partition(&place));
        if self.blocking_option(dead.queue, key.2) == Some(false) || self.undecided_offset(&place) == Some(key.1) {
            return Answer::No;
        }
        let is_plain = !dead.message.is_replay() && !self.knows_blocks(dead.queue, key.2);
        let is_ordered = position.has_cursor && !position.is_parallel && !self.is_parallel(&place);
        let overtakes = |other: &Message| {
            other.offset > key.1
                && !other.is_replay()
                && !self.dead_letters.contains_key(&(key.0.clone(), other.offset, key.2))
                && self.ending(&place, other).is_none_or(|ending| ending.outcomes == [Outcome::Completed].into())
        };
        if is_plain && is_ordered && partition.stored().iter().any(|other| overtakes(other)) {
            Answer::Yes
        } else {
            Answer::Maybe
        }
    }
}

impl History {
    /// Makes a call without a decision, which replays these dead letters. `errors` are the other SQLSTATEs that it may raise.
    pub(super) fn call_to_replay(
        &mut self,
        sql: &str,
        replays: &[(DeadLetterKey, Push)],
        errors: &[&str],
    ) -> Result<Value, String> {
        let state = self.state();
        let answers: Vec<_> = replays.iter().map(|(key, push)| state.is_overtaken(key, push)).collect();
        let refusal = answers.iter().any(|answer| answer.is_possible()).then_some(OVERTAKEN);
        let result = self.try_call(sql, &[errors, refusal.as_slice()].concat());
        ensure!(
            result.is_err() || !answers.iter().any(|answer| answer.is_sure()),
            "order: an overtaken dead letter is replayed without a decision"
        );
        result
    }

    /// Makes a plan outside of a transaction, with the decision to replay if it is refused without.
    pub(super) fn call_to_plan(&mut self, sql: &str, replays: &[(DeadLetterKey, Push)]) -> Option<Value> {
        self.call_to_replay(sql, replays, &[]).ok().or_else(|| self.call(&insisting(sql)))
    }
}

/// Adds the decision to replay to a call.
pub(super) fn insisting(sql: &str) -> String {
    format!("{}, if_overtaken => 'replay')", sql.strip_suffix(')').expect("a call"))
}
