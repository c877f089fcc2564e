//! The calls that see a flow with all its members: `flow_members` and `cancel_flow`.

use super::History;
use crate::connection::Json;
use crate::reference::outcomes::{Flow, Outcome};
use crate::reference::position::Progress;
use serde_json::json;
use std::collections::BTreeSet;

impl History {
    pub(super) fn check_members(&self, flow: &Flow) {
        if flow.keeps_members {
            let rows = self.observer.read_rows(&format!("SELECT * FROM queen.flow_members('{}')", flow.id));
            let listed: Vec<_> =
                rows.iter().filter(|row| row["state"] != "unknown").map(|row| row["message_id"].text()).collect();
            let mut members = flow.members.values();
            ensure!(
                rows.len() == members.len() && members.all(|one| listed.contains(&&*one.id)),
                "flow: {} lists {rows:?}",
                flow.id
            );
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
                family.extend(flow.members.values().map(|member| member.id.clone()));
                let open = flow.members.iter().filter(|(_, member)| member.outcomes.is_empty());
                owed.extend(open.map(|(&number, member)| (number, &member.id, flow.group)));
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
    }
}
