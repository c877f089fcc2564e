//! The rules of flows: their headers, their counts, and how often they are counted.

use crate::headers::Headers;
use crate::id;
use crate::jobs::outcome::Outcome;
use crate::types::{FlowId, Micros};

/// Header of a member, with the id of its flow.
pub const FLOW_ID: &str = "x-queen-flow";
/// Header of a flow's last job, with the numbers of members by outcome.
pub const FLOW_COUNTS: &str = "x-queen-flow-counts";

/// The numbers of members that have ended, in the order of [`Outcome::ALL`].
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Counts(pub [i64; 6]);

impl Counts {
    /// Counts one member.
    pub fn add(&mut self, outcome: Outcome) {
        self.0[outcome as usize] += 1;
    }

    /// Undoes [`Self::add`].
    pub fn remove(&mut self, outcome: Outcome) {
        self.0[outcome as usize] -= 1;
    }

    /// Returns whether a member has ended in one of these ways.
    pub fn has(self, is_wanted: impl Fn(Outcome) -> bool) -> bool {
        Outcome::ALL.into_iter().any(|outcome| is_wanted(outcome) && self.0[outcome as usize] > 0)
    }

    /// Returns their sum.
    pub fn total(self) -> i64 {
        self.0.iter().sum()
    }

    /// Returns the headers of the last job.
    pub fn in_headers(self, headers: Option<&str>) -> String {
        let counts = Outcome::ALL.map(Outcome::as_str).into_iter().zip(self.0).chain([("total", self.total())]);
        let counts: serde_json::Value = counts.collect();
        headers.and_then(Headers::parse).unwrap_or_default().with_json(FLOW_COUNTS, &counts.to_string())
    }
}

/// Returns the headers of a member.
pub fn member_headers(headers: Option<&str>, flow_id: FlowId) -> String {
    headers.and_then(Headers::parse).unwrap_or_default().with(&[(FLOW_ID, id::format(flow_id))])
}

/// Returns the flow that the headers of a member name.
pub fn flow_of(headers: Option<&str>) -> Option<FlowId> {
    id::parse_canonical(&Headers::parse(headers?)?.get(FLOW_ID)?)
}

/// Returns the pause after time that was spent on members which had not ended, so that looking takes a tenth of a core
/// at most.
pub fn pause_after(in_vain: Micros) -> Micros {
    in_vain * 9
}

/// Returns the pause after all members were looked at, if none has ended for `quiet_for`.
pub fn pause_between_rounds(quiet_for: Micros) -> Micros {
    (quiet_for / 10).clamp(Micros::from_millis(50), Micros::from_seconds(10))
}

/// Up to this many open flows are cheap enough to look at in rounds.
pub const FEW_FLOWS: i64 = 100;

/// More open flows than this do not lengthen a [`pause_while_parked`].
pub const MANY_FLOWS: i64 = 30_000;

/// Which of the events that let a parked flow continue wake it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WakeUps {
    /// So its checks only renew its counts.
    All,
    /// Only a check finds the others.
    Usual,
}

/// Returns the pause of a parked flow. It grows until all such flows together are looked at 50 times a second, and with
/// [`WakeUps::All`] to two minutes at least.
pub fn pause_while_parked(quiet_for: Micros, open_flows: i64, wake_ups: WakeUps) -> Micros {
    let longest = (Micros::from_millis(20) * open_flows).max(if wake_ups == WakeUps::All {
        Micros::from_minutes(2)
    } else {
        Micros::ZERO
    });
    quiet_for.min(longest).max(pause_between_rounds(quiet_for))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn the_counts_replace_only_their_own_header() {
        let mut counts = Counts::default();
        [Outcome::Dead, Outcome::Completed, Outcome::Completed].into_iter().for_each(|outcome| counts.add(outcome));
        let headers = counts.in_headers(Some(r#"{"a": [1], "x-queen-flow-counts": "forged"}"#));
        let counts =
            json!({"total": 3, "completed": 2, "dead": 1, "cancelled": 0, "skipped": 0, "expired": 0, "settled": 0});
        assert_eq!(serde_json::from_str::<Value>(&headers).unwrap(), json!({"a": [1], FLOW_COUNTS: counts}));
    }
}
