//! What became of a message, and the result that a consumer stores with it.

use crate::limits;
use crate::payload::check_json;
use crate::secrets::mask;
use crate::types::Micros;

/// With this header, whoever may read a job's result also gets its payload and its traceback.
pub const SHOW_PAYLOAD: &str = "x-show-payload";
/// Maximum length of the JSON text of a result, or of a job's progress.
pub const MAX_RESULT_BYTES: usize = 64 << 10;

/// How a message has ended for a group. Of several groups, the greatest [rank](Outcome::rank) counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Outcome {
    /// The group was moved past it, or began behind it.
    Skipped,
    /// The group has settled it, but nothing says how.
    Settled,
    /// A consumer has acknowledged it.
    Completed,
    /// Somebody has cancelled it, or dropped its queue.
    Cancelled,
    /// Its deadline has passed, or retention has deleted it first.
    Expired,
    /// It has failed for the last time.
    Dead,
}

impl Outcome {
    /// All outcomes, in their order.
    pub const ALL: [Self; 6] =
        [Self::Skipped, Self::Settled, Self::Completed, Self::Cancelled, Self::Expired, Self::Dead];

    /// Returns the word that is stored and shown.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Skipped => "skipped",
            Self::Settled => "settled",
            Self::Completed => "completed",
            Self::Cancelled => "cancelled",
            Self::Expired => "expired",
            Self::Dead => "dead",
        }
    }

    /// Orders the outcomes of several groups. A group that has only begun behind a message changes nothing, but one that a person
    /// has moved past it has not done its work.
    pub fn rank(self, is_by_person: bool) -> (Self, Self) {
        (if self == Self::Skipped && is_by_person { Self::Cancelled } else { self }, self)
    }

    /// Returns whether the message can have a dead letter.
    pub fn is_death(self) -> bool {
        matches!(self, Self::Dead | Self::Expired)
    }

    /// Returns `false` if the group may never have had the message.
    pub fn shows_handling(self) -> bool {
        !matches!(self, Self::Skipped | Self::Settled)
    }

    /// Reads a stored word.
    pub fn from_stored(word: &str) -> Self {
        Self::ALL.into_iter().find(|outcome| outcome.as_str() == word).unwrap_or(Self::Settled)
    }
}

/// What a consumer sends with a completion. It is never refused, because the finished job would then run again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum JobResult {
    /// Valid JSON within the limits.
    Value(String),
    /// The same, from a handler that is skipped if the message comes again. So a seek back must keep it.
    ValueOfOnlyRun(String),
    /// Why there is no value, for the reader. It quotes nothing of the value.
    Problem(String),
    /// The same, from a job whose work commits with its completion. So no flow may turn it into a dead letter.
    ProblemOfCommittedWork(String),
}

impl JobResult {
    /// Checks the text of a result.
    pub fn new(text: &str) -> Self {
        if text.len() > MAX_RESULT_BYTES {
            Self::Problem(format!("the result has {} bytes, the limit is {MAX_RESULT_BYTES}", text.len()))
        } else if check_json(text, usize::MAX).is_err() {
            Self::Problem("the result is not JSON; a text needs double quotes".to_owned())
        } else if !limits::is_searchable(text) {
            // Readers convert it to `jsonb`, which needs PostgreSQL's stack.
            Self::Problem(format!("the result has more than {} levels of nesting", limits::MAX_SEARCHED_NESTING))
        } else {
            Self::Value(text.to_owned())
        }
    }

    /// Makes a value outlast a seek back.
    pub fn of_only_run(self) -> Self {
        if let Self::Value(json) = self { Self::ValueOfOnlyRun(json) } else { self.of_committed_work() }
    }

    /// Keeps a problem from failing the job.
    pub fn of_committed_work(self) -> Self {
        if let Self::Problem(problem) = self { Self::ProblemOfCommittedWork(problem) } else { self }
    }

    /// Takes the consumer's own explanation.
    pub fn problem(text: &str) -> Self {
        Self::Problem(mask::error_text(&crate::names::clean_error_text(text)))
    }
}

/// Returns how long a reader that has waited for `waited` sleeps before it looks again.
pub fn next_look(waited: Micros) -> Micros {
    (waited / 10).clamp(Micros::from_millis(2), Micros::from_millis(250))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_is_kept_up_to_its_limit() {
        let of_length = |bytes: usize| JobResult::new(&format!("\"{}\"", "x".repeat(bytes - 2)));
        assert!(matches!(of_length(MAX_RESULT_BYTES), JobResult::Value(_)));
        let problem = "the result has 65537 bytes, the limit is 65536".to_owned();
        assert_eq!(of_length(MAX_RESULT_BYTES + 1), JobResult::Problem(problem));
    }

    #[test]
    fn a_problem_quotes_nothing_of_the_result() {
        for text in ["", "secret", "{\"secret\": NaN}", &format!("{}{}", "[".repeat(30_000), "]".repeat(30_000))] {
            assert!(matches!(JobResult::new(text), JobResult::Problem(why) if !why.contains("secret")));
        }
    }
}
