//! The state of one message.

use super::timers::timers_in_order;
use super::{History, literal};
use crate::connection::Json;
use crate::reference::outcomes::Outcome;
use crate::reference::{Place, State};
use crate::time::Answer;

impl History {
    pub(super) fn job_state(&mut self) {
        let state = self.state();
        if let Some(key) = self.random.any(&timers_in_order(&state)).filter(|_| self.random.once_in(4)) {
            let id = literal(state.timers[&key].push.message_id.as_ref());
            let Some(result) = self.call(&format!("SELECT queen.job_state('{}', {id})", key.0)) else { return };
            return ensure_same!(result, "scheduled", "the state of a scheduled message");
        }
        let Some(place) = self.random.any(&state.places()) else { return };
        let stored = state.partition(&place).stored();
        let Some(message) = self.random.any(stored) else { return };
        let (queue, group, id, offset) = (place.queue, place.group, &message.id, message.offset);
        let sql = format!("SELECT queen.job_state('{queue}', '{id}', '{group}') -- offset {offset} of {place}");
        let Some(result) = self.call(&sql) else { return };
        let progress = state.position(&place).progress(offset);
        let is_right = if state.ending(&place, &message).is_some_and(|end| end.outcomes.contains(&Outcome::Cancelled)) {
            // Before a seek, it may have been a dead letter.
            result == "unknown" || state.replayed.contains(id)
        } else if progress.is_settled {
            let decision = self.session().connection.read_rows(&format!(
                "SELECT action FROM queen.dlq_events(queue => '{queue}', max_rows => 1000000)
                  WHERE consumer_group = '{group}'
                    AND '{id}' = detail ->> CASE WHEN action = 'message_cancelled' THEN 'messageId'
                                                 WHEN action IN ('moved', 'replay_moved', 'repaired') THEN 'originalMessageId' END
                  ORDER BY seq DESC LIMIT 1"
            ));
            match decision.first().map(|row| row["action"].text()) {
                Some("message_cancelled") => result == "unknown",
                // It has the state of the replay, which is drawn like any other message.
                Some(_) => result != "scheduled",
                None if state.dead_letters.contains_key(&(place.partition_id.clone(), offset, group)) => {
                    result == "dead"
                }
                None => result == "done",
            }
        } else {
            let is_leased = self.is_running(&state, &place, offset);
            (result == "running" || result == "waiting") && is_leased.allows(result == "running")
        };
        ensure!(is_right, "view: job_state returns {result} for offset {offset} of {place}");
    }

    /// The lease of a conflating group also covers messages that it has not got.
    pub(super) fn is_running(&self, state: &State, place: &Place, offset: i64) -> Answer {
        let position = state.position(place);
        let is_delivered = !state.group_at(place).conflates || position.last_delivered() == Some(offset);
        let lease = position.progress(offset).lease.filter(|_| is_delivered);
        lease.map_or(Answer::No, |lease| self.is_live(place, offset, &lease))
    }
}
