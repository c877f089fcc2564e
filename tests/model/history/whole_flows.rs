//! The calls that see a flow with all its members: `flow_members` and `cancel_flow`.

use super::History;
use crate::connection::Json;
use crate::reference::outcomes::{Flow, Member, Outcome};
use crate::reference::position::Progress;
use crate::reference::{Message, State};
use crate::time::Answer;
use serde_json::{Value, json};
use std::collections::BTreeSet;

impl History {
    pub(super) fn check_members(&self, state: &State, flow: &Flow) {
        if !flow.keeps_members {
            return;
        }
        let rows = self.observer.read_rows(&format!("SELECT * FROM queen.flow_members('{}')", flow.id));
        ensure_same!(rows.len(), flow.members.len(), "flow: the number of members of {}", flow.id);
        let counted = self.observer.read(&format!("SELECT completed FROM queen.flows WHERE flow_id = '{}'", flow.id));
        let listed = rows.iter().filter(|row| row["outcome"] == "completed").count() as i64;
        ensure!(listed >= counted.number(), "lost: flow {} has {counted} completions, and lists {rows:?}", flow.id);
        for member in flow.members.values() {
            let row = rows.iter().find(|row| row["message_id"] == member.pushed_as);
            let is_right =
                row.is_some_and(|row| has_outcome(state, flow, member, row) && has_result(flow, member, row));
            ensure!(is_right, "flow: {} for {:?} lists {row:?} for {member:?}", flow.id, flow.group);
        }
    }

    /// It must cancel the flow's own members, may cancel their replays, and must leave all else.
    pub(super) fn cancel_flow(&mut self) {
        self.end_all_transactions();
        // In a queue without groups, the call would create one.
        let has_groups = self.state().queues.values().all(|queue| !queue.groups.is_empty());
        let Some(top) = self.random_flow().filter(|_| has_groups) else { return };
        self.call(&format!("SELECT queen.cancel_flow('{}')", top.id)).expect("nothing to wait for");
        let (state, mut family, mut owed) = (self.state(), BTreeSet::from([top.id.clone()]), Vec::new());
        // A flow is younger than its parent.
        for flow in state.flows.values() {
            if family.contains(&flow.id) {
                family.extend(flow.members.values().map(|member| member.pushed_as.clone()));
                let open = flow.members.iter().filter(|(_, member)| member.outcomes.is_empty());
                owed.extend(open.map(|(&number, member)| (number, &member.pushed_as, flow.group)));
                let is_closed =
                    self.observer.read(&format!("SELECT is_closed FROM queen.flow WHERE flow_id = '{}'", flow.id));
                ensure!(
                    is_closed == true || !flow.keeps_last_job() || flow.id != top.id,
                    "flow: {} stays open",
                    flow.id
                );
                if is_closed == true {
                    self.change_flow(flow, |flow| flow.is_closed = true);
                    self.drop_last_jobs(|other| other.id == flow.id);
                }
            }
        }
        let left = self.observer.read("SELECT json_agg(message_id) FROM queen.timers");
        for ((queue, key), timer) in &state.timers {
            let is_gone = !left.items().contains(&json!(timer.push.message_id));
            let is_member = timer.push.message_id.as_ref().is_some_and(|id| family.contains(id));
            ensure_same!(is_gone, is_member, "flow: whether {:?} is cancelled", timer.push);
            if is_gone {
                self.remove_timer(queue, key.clone());
            }
        }
        for place in &state.places() {
            let position = state.position(place);
            let can_cancel = state.is_parallel(place) && state.is_reader(place) && position.ordered_lease().is_none();
            for message in position.unsettled(state.partition(place)) {
                let (offset, outcomes) =
                    (message.offset, format!("queen.message_outcomes('{}', {})", place.partition_id, message.offset));
                if self
                    .observer
                    .read(&format!("SELECT count(*) FROM {outcomes} WHERE consumer_group = '{}'", place.group))
                    == 1
                {
                    ensure!(
                        family.contains(&message.id) || message.is_replay(),
                        "flow: offset {offset} of {place} is no member"
                    );
                    self.end_as(place, offset, [Outcome::Cancelled]);
                    self.write_progress(place, offset, Progress::settled());
                } else {
                    let is_owed = [None, Some(place.group)]
                        .iter()
                        .any(|&group| owed.contains(&(message.number, &message.id, group)));
                    ensure!(!(can_cancel && is_owed), "flow: offset {offset} of {place} is not cancelled");
                }
            }
        }
        self.discard_cancelled(|key, dead_letter| {
            let Message { number, id, .. } = &*dead_letter.message;
            if [None, Some(key.2)].iter().any(|&group| owed.contains(&(*number, id, group))) {
                Answer::Yes
            } else if family.contains(id) || dead_letter.message.is_replay() {
                Answer::Maybe
            } else {
                Answer::No
            }
        });
    }
}

fn has_outcome(state: &State, flow: &Flow, member: &Member, row: &Value) -> bool {
    let listed = Outcome::ALL.into_iter().find(|outcome| row["outcome"] == outcome.word());
    match (listed, state.exact_outcomes(flow, member)) {
        (Some(outcome), Some(exact)) => exact.contains(&outcome),
        (Some(outcome), None) => member.outcomes.contains(&outcome) || member.runs.all_outcomes().contains(&outcome),
        (None, Some(exact)) => exact.len() != 1 && row["state"] != "unknown",
        // Only the count tells what became of a member that was deleted without a trace.
        (None, None) => row["state"] != "unknown" || flow.counts.is_none(),
    }
}

/// A completed member has the last result that one of the flow's groups has stored for it or for a replay.
fn has_result(flow: &Flow, member: &Member, row: &Value) -> bool {
    let mut results = member.runs.ended.iter().filter(|(_, run)| !run.is_erased).filter_map(|(key, run)| {
        Some((key, run.result.as_deref().filter(|text| serde_json::from_str::<Value>(text).is_ok())?))
    });
    match row["result_text"].as_str() {
        Some(listed) => row["outcome"] == "completed" && results.any(|(_, result)| result == listed),
        None if row["outcome"] != "completed" => true,
        None => !results.any(|((id, group), _)| {
            let is_only_completion =
                || member.runs.ended.values().filter(|run| run.outcomes.contains(&Outcome::Completed)).count() == 1;
            (*id == member.id && flow.group.is_none_or(|name| name == *group)) || is_only_completion()
        }),
    }
}
