//! The one record that a flow keeps of a member or its replay for each group, and what replaces it.

use super::Ending;
use crate::jobs::outcome::Outcome;

/// What is about to be deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// The message, by retention or an erasure.
    Message,
    /// What a group has done, by a seek or a drop.
    Position,
    /// The queue, with all results.
    Queue,
}

/// How a message has ended for a group, with its result `R`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Kept<R> {
    /// How it has ended.
    pub ending: Ending,
    /// Only a completion has one.
    pub result: Option<R>,
    /// Whether a seek or a drop has kept it. Only flows get such an ending, because the group may read the message again.
    pub is_former: bool,
}

impl<R> Kept<R> {
    /// Returns whether an ending must outlast a loss. A group that is dropped after it has only skipped or cancelled a member does not count.
    pub fn is_needed(&self, loss: Loss, is_replay: bool, has_earlier: bool) -> bool {
        match self.ending.outcome {
            _ if loss == Loss::Message => true,
            _ if is_replay => self.ending.shows_handling(),
            Outcome::Completed => loss == Loss::Position || has_earlier,
            outcome => outcome.is_death(),
        }
    }

    /// Returns the record after a later reading. Only a completion replaces a completion, and only a result a result.
    pub fn followed_by(self, later: Self) -> Self {
        match (self.ending.outcome, later.ending.outcome) {
            (_, Outcome::Completed) => Self { result: later.result.or(self.result), ..later },
            (Outcome::Completed, _) => self,
            _ if later.ending.shows_handling() => later,
            _ => self,
        }
    }
}
