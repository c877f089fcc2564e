//! The rules of replay plans: which steps operators may take, how many messages a plan may replay now, and when it
//! stops.
//!
//! A replay plan puts a fixed list of dead letters back into their queues, at a limited rate. The first few dead
//! letters are the canary, which tests whether the replay works. After the canary, the plan stops until it is widened,
//! which means that it may replay the rest. An operator can widen the plan, or it widens itself when consumers have
//! processed the canary, if this was allowed.

mod pace;
#[cfg(test)]
mod tests;

pub use pace::Pace;

use crate::error::{Error, ErrorKind};
use crate::id;
use crate::replay::actor_name::is_same_person;
use crate::replay::overtaken::IfOvertaken;
use crate::types::{Micros, PlanId, TenantId, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;

/// Interval in which a plan checks whether consumers have processed its canary (the first messages of the plan).
const CANARY_CHECK_INTERVAL: Micros = Micros::from_seconds(1);
/// Outcomes of messages in the canary that prevent the plan from replaying the other messages by itself.
const UNCLEAN_OUTCOMES: [&str; 5] = ["failed", "refused", "remaining", "failedAgain", "stillPending"];

/// The state of a replay plan. [`fmt::Display`] writes the word by which the database stores the state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// The plan was created, but not approved or started.
    Planned,
    /// Another person has approved the plan.
    Approved,
    /// The plan replays messages.
    Running,
    /// An operator has paused the plan.
    Paused,
    /// The plan has replayed its canary, and may not replay the other messages yet.
    CanaryDone,
    /// The plan has handled all its dead letters.
    Done,
    /// An operator has ended the plan early.
    Cancelled,
    /// The plan's time limit has passed before it ended.
    Expired,
}

impl State {
    /// Returns whether the plan has ended.
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Done | Self::Cancelled | Self::Expired)
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// A step that an operator can take with a replay plan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Approve the plan.
    Approve,
    /// Start the plan.
    Run,
    /// Pause the plan.
    Pause,
    /// Continue the plan after a pause.
    Resume,
    /// Let the plan replay the other messages after its canary.
    Widen,
    /// End the plan early.
    Cancel,
    /// Replay the plan's only dead letter with the approved new payload.
    Repair,
}

impl Step {
    /// Returns the participle of the step (such as "paused"), the states of a plan that allow the step, and the state
    /// after the step.
    fn rule(self) -> (&'static str, &'static [State], State) {
        use State::{Approved, CanaryDone, Cancelled, Done, Paused, Planned, Running};
        match self {
            Self::Approve => ("approved", &[Planned], Approved),
            Self::Run => ("started", &[Planned, Approved], Running),
            Self::Pause => ("paused", &[Running], Paused),
            Self::Resume => ("resumed", &[Paused], Running),
            Self::Widen => ("widened", &[CanaryDone], Running),
            Self::Cancel => ("cancelled", &[Planned, Approved, Running, Paused, CanaryDone], Cancelled),
            Self::Repair => ("carried out", &[Planned, Approved], Done),
        }
    }

    /// Returns the participle of the step, such as "paused", for error messages and the audit log.
    pub fn participle(self) -> &'static str {
        self.rule().0
    }

    /// Returns whether the step is only allowed if the plan has neither expired nor been changed, because the plan may
    /// replay messages after the step.
    fn needs_valid_plan(self) -> bool {
        !matches!(self, Self::Pause | Self::Cancel)
    }
}

/// A replay plan, without its list of dead letters.
#[derive(Clone, PartialEq, Debug)]
pub struct Plan {
    /// Id of the plan.
    pub id: PlanId,
    /// Tenant to which the plan belongs.
    pub tenant: TenantId,
    /// The queue to which the plan replays messages, or `None` for the original queue of each message.
    pub to_queue: Option<String>,
    /// The partition to which the plan replays messages, or `None` for the original partition of each message.
    pub to_partition: Option<String>,
    /// The queues in which only the group of each dead letter gets its replay.
    pub group_queues: Vec<String>,
    /// What it does with a dead letter that is overtaken when its turn comes.
    pub if_overtaken: IfOvertaken,
    /// State of the plan.
    pub state: State,
    /// The person who created the plan.
    pub planned_by: String,
    /// The person who approved the plan, or `None` if the plan was not approved.
    pub approved_by: Option<String>,
    /// The person who started the plan, or `None` if the plan was not started.
    pub started_by: Option<String>,
    /// Whether the plan is for a repair: one dead letter with a new payload.
    pub is_repair: bool,
    /// Time at which the plan expires.
    pub expires_at: Timestamp,
    /// Number of dead letters in the plan.
    pub size: i32,
    /// Number of dead letters in the canary, which the plan replays first.
    pub canary: i32,
    /// Whether the plan may replay the dead letters after the canary.
    pub is_widened: bool,
    /// Number of dead letters that the plan has handled, including failed replays.
    pub handled: i32,
    /// How fast the plan may replay messages.
    pub pace: Pace,
}

/// Properties of a plan's list of dead letters, which show whether the stored plan was changed after people have seen
/// it. These properties are not part of [`Plan`], because reading them is slow for a large plan.
#[derive(Default)]
pub struct Contents {
    /// Number of dead letters that are stored for the plan.
    pub size: i32,
    /// Maximum number of dead letters that the plan may have.
    pub max_size: i32,
    /// Whether the digest of the plan is still the same as when the plan was created and approved.
    pub has_same_digest: bool,
    /// Whether one of the plan's queues requires an approval now, or required it when the plan was created.
    pub needs_approval: bool,
}

impl Plan {
    /// Applies a step to the plan. `actor` is the person who takes the step. Calls `read_contents` only if the plan may
    /// replay messages after the step. Returns `OwnPlan`, `PlanExpired` or `PlanState` if the step is not allowed;
    /// `PlanTooLarge` or `PlanAltered` if the stored plan was changed; `ApprovalRequired` if the plan needs an approval
    /// before it starts.
    pub fn apply(
        &mut self,
        step: Step,
        actor: &str,
        now: Timestamp,
        read_contents: impl FnOnce() -> Contents,
    ) -> Result<(), Error> {
        let (participle, allowed, next) = step.rule();
        let is_allowed = allowed.contains(&self.state);
        if step == Step::Approve && is_same_person(&self.planned_by, actor) {
            let hint = "Another person must approve it.";
            return self.refuse(ErrorKind::OwnPlan, "was made by the same person", Some(hint));
        }
        if self.state == State::Expired || is_allowed && step.needs_valid_plan() && self.expires_at <= now {
            let problem = format!("has expired: it cannot be {participle}");
            return self.refuse(ErrorKind::PlanExpired, &problem, Some("Make a new plan."));
        }
        if !is_allowed {
            let problem = format!("is {}: it cannot be {participle}", self.state);
            return self.refuse(ErrorKind::PlanState, &problem, None);
        }
        if step == Step::Run && self.is_repair {
            let hint = "Call queen.dlq_send_repair.";
            return self.refuse(ErrorKind::PlanState, "is for a repair: it cannot be started", Some(hint));
        }
        if step.needs_valid_plan() {
            self.check(step, &read_contents())?;
        }
        self.state = next;
        match step {
            Step::Approve => self.approved_by = Some(actor.to_owned()),
            Step::Run => self.started_by = Some(actor.to_owned()),
            Step::Repair => (self.started_by, self.handled) = (Some(actor.to_owned()), self.size),
            Step::Widen => self.is_widened = true,
            Step::Pause | Step::Resume | Step::Cancel => {}
        }
        if next == State::Running {
            self.pace.resume(now);
        }
        Ok(())
    }

    fn check(&self, step: Step, contents: &Contents) -> Result<(), Error> {
        if contents.size > contents.max_size {
            let problem = format!("has {} dead letters, its limit is {}", contents.size, contents.max_size);
            return self.refuse(ErrorKind::PlanTooLarge, &problem, None);
        }
        if contents.size != self.size || !contents.has_same_digest {
            return self.refuse(ErrorKind::PlanAltered, "is not what was planned", Some("Make a new plan."));
        }
        if matches!(step, Step::Run | Step::Repair) && contents.needs_approval && self.approved_by.is_none() {
            let hint = "Another person must call queen.dlq_approve.";
            return self.refuse(ErrorKind::ApprovalRequired, "is not approved", Some(hint));
        }
        Ok(())
    }

    fn refuse(&self, kind: ErrorKind, problem: &str, hint: Option<&str>) -> Result<(), Error> {
        let message = format!("replay plan {} {problem}", id::format(self.id));
        Err(Error { kind, message, hint: hint.map(str::to_owned) })
    }

    /// Returns how many dead letters a running plan may handle now. Returns 0 if the plan must wait before the next
    /// batch.
    pub fn batch_size(&self, now: Timestamp) -> i32 {
        self.pace.batch_size(now).min(self.stops_after() - self.handled)
    }

    /// Records that a running plan has handled `size` dead letters. The plan stops after the canary, and ends after the
    /// last dead letter.
    pub fn finish_batch(&mut self, size: i32, started_at: Timestamp, ended_at: Timestamp) {
        self.handled += size;
        self.pace.finish_batch(size, started_at, ended_at);
        if self.handled >= self.size {
            self.state = State::Done;
        } else if self.handled >= self.stops_after() {
            self.state = State::CanaryDone;
        }
    }

    /// Lets the plan replay its other messages if consumers have processed the whole canary, or makes the plan check
    /// the canary again later. `outcomes` is a JSON object that contains the number of messages in the canary for each
    /// outcome.
    pub fn check_canary(&mut self, outcomes: &Value, now: Timestamp) {
        if UNCLEAN_OUTCOMES.iter().all(|outcome| outcomes[outcome] == 0) {
            (self.state, self.is_widened) = (State::Running, true);
            self.pace.resume(now);
        } else {
            self.pace.next_at = now + CANARY_CHECK_INTERVAL;
        }
    }

    fn stops_after(&self) -> i32 {
        if self.is_widened { self.size } else { self.canary }
    }
}

/// Returns whether the error with this SQLSTATE may disappear by itself, such as a deadlock or a full disk. After a
/// temporary error, a replay plan tries the whole batch again. After any other error, the plan continues with the next
/// dead letter.
pub fn is_temporary(sqlstate: &str) -> bool {
    ["40", "53", "55", "57", "58"].iter().any(|class| sqlstate.starts_with(class))
}
