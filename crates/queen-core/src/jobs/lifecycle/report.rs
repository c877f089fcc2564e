//! How far a message is, and the words for that.

use crate::jobs::outcome::Outcome;
use crate::types::Timestamp;

/// How a message has ended for a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ending {
    /// In which way.
    pub outcome: Outcome,
    /// Who has cancelled or skipped it.
    pub by: Option<String>,
    /// A completion without a result leaves no time.
    pub at: Option<Timestamp>,
}

impl Ending {
    /// See [`Outcome::rank`].
    pub fn rank(&self) -> (Outcome, Outcome) {
        self.outcome.rank(self.by.is_some())
    }

    /// Returns `false` if the group may only have begun behind the message.
    pub fn shows_handling(&self) -> bool {
        self.rank().0.shows_handling()
    }
}

impl From<Outcome> for Ending {
    fn from(outcome: Outcome) -> Self {
        Ending { outcome, by: None, at: None }
    }
}

/// How far a message is.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub enum Stage {
    /// It is a timer, or the last job of an unfinished flow.
    Scheduled,
    /// Before its first attempt, or between two.
    Waiting,
    /// It has a live lease.
    Running,
    /// It is settled.
    Ended(Ending),
    /// Nothing tells of it.
    #[default]
    Unknown,
}

impl From<Outcome> for Stage {
    fn from(outcome: Outcome) -> Self {
        Self::Ended(outcome.into())
    }
}

impl Stage {
    /// Returns the word that is shown.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Scheduled => "scheduled",
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Ended(_) => "ended",
            Self::Unknown => "unknown",
        }
    }

    /// Returns `None` unless it has ended.
    pub fn ending(&self) -> Option<&Ending> {
        if let Self::Ended(ending) = self { Some(ending) } else { None }
    }

    /// Returns `None` unless it has ended.
    pub fn outcome(&self) -> Option<Outcome> {
        self.ending().map(|ending| ending.outcome)
    }

    /// Returns whether it is yet to end.
    pub fn is_unfinished(&self) -> bool {
        matches!(self, Self::Scheduled | Self::Waiting | Self::Running)
    }

    /// Of several groups, the greatest counts.
    pub fn rank(&self) -> impl Ord + use<> {
        match self {
            Self::Unknown => (0, None),
            Self::Ended(ending) => (1, Some(ending.rank())),
            Self::Scheduled | Self::Waiting => (2, None),
            Self::Running => (3, None),
        }
    }
}

/// What a report rests on.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum Source {
    /// The stored message.
    Message,
    /// A timer, a kept ending, a dead letter, or nothing.
    #[default]
    Other,
    /// Only a cancellation in the audit log, which a seek may have undone.
    AuditLog,
}

/// What became of a message. The fields up to `traceback` are the columns of `queen.job_result`.
#[derive(Clone, Default, Debug)]
pub struct Report {
    /// How far it is.
    pub stage: Stage,
    /// JSON.
    pub result: Option<String>,
    /// Why a result is missing.
    pub result_error: Option<String>,
    /// JSON.
    pub progress: Option<String>,
    /// Of its last failure.
    pub error: Option<String>,
    /// Number of deliveries.
    pub attempts: Option<i32>,
    /// When it was stored or scheduled.
    pub enqueued_at: Option<Timestamp>,
    /// When its last attempt began.
    pub started_at: Option<Timestamp>,
    /// Only with the header [`SHOW_PAYLOAD`](crate::jobs::outcome::SHOW_PAYLOAD).
    pub payload: Option<String>,
    /// Likewise.
    pub traceback: Option<String>,
    /// Whether it has a dead letter that can still be replayed.
    pub is_replayable: bool,
    /// Whether the group does not read its partition, or does not exist.
    pub is_unread: bool,
    /// Whether the message is still stored, and came after the group's start.
    pub is_after_start: bool,
    /// Whether the group has got a replay in its place.
    pub is_substituted: bool,
    /// What tells all this.
    pub source: Source,
}

/// What any reading of a message, also one before a seek, has left for its group.
#[derive(Clone, Copy, Default)]
pub struct Traces {
    /// Of any status.
    pub has_dead_letter: bool,
    /// Whether the last decision in the audit log is a cancellation.
    pub was_cancelled: bool,
}

impl Report {
    /// Returns a report without details.
    pub fn at(stage: Stage) -> Self {
        Report { stage, ..Report::default() }
    }

    /// Returns `None` unless it has ended.
    pub fn outcome(&self) -> Option<Outcome> {
        self.stage.outcome()
    }

    /// Returns its ending if that can have a dead letter.
    pub fn death(&self) -> Option<&Ending> {
        self.stage.ending().filter(|ending| ending.outcome.is_death())
    }

    pub(super) fn is_completed(&self) -> bool {
        self.outcome() == Some(Outcome::Completed)
    }

    pub(super) fn has_result(&self) -> bool {
        self.result.is_some() || self.result_error.is_some()
    }

    /// Returns whether a group has had the message, or will get it.
    pub(super) fn shows_handling(&self) -> bool {
        let is_handled = match &self.stage {
            // A conflating group leaves no better trace.
            Stage::Ended(ending) if ending.outcome == Outcome::Settled => self.is_after_start,
            Stage::Ended(ending) => ending.shows_handling(),
            stage => stage.is_unfinished(),
        };
        is_handled && !self.is_unread && self.source != Source::AuditLog
    }

    /// Orders the reports of several groups. Among equal ones, that with a result counts.
    pub(super) fn rank(&self) -> impl Ord + use<> {
        (!self.is_unread, self.stage.rank(), self.result.is_some(), self.has_result(), self.progress.is_some())
    }

    /// Returns the coarser word of `queen.job_state`.
    pub fn job_state(&self, traces: impl FnOnce() -> Traces) -> &'static str {
        if self.stage.is_unfinished() {
            return self.stage.as_str();
        }
        let traces = traces();
        let is_stored = self.source == Source::Message;
        if traces.was_cancelled || (is_stored && self.outcome() == Some(Outcome::Cancelled)) {
            "unknown"
        } else if traces.has_dead_letter {
            "dead"
        } else if is_stored {
            "done"
        } else {
            "unknown"
        }
    }
}
