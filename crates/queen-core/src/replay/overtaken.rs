//! What a replay does with a dead letter that newer messages of its key have overtaken.

use crate::error::{Error, ErrorKind};
use crate::input::text::word;

/// The `reason` of a dead letter whose failure was reported after a later acknowledgment had completed its message. Its
/// consumer has not kept the order itself, so it is never overtaken.
pub const REPORTED_LATE: &str = "reported_late";

/// The caller's decision, which is the argument `if_overtaken`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IfOvertaken {
    /// The call fails, and changes nothing.
    Refuse,
    /// The overtaken dead letters stay pending.
    Skip,
    /// They are replayed after the newer messages.
    Replay,
}

impl IfOvertaken {
    /// Reads the argument. Without one, the call refuses.
    pub fn parse(text: Option<&str>) -> Result<Self, Error> {
        match text.map(word).as_deref() {
            None | Some("refuse") => Ok(Self::Refuse),
            Some("skip") => Ok(Self::Skip),
            Some("replay") => Ok(Self::Replay),
            Some(_) => Err(Error::new(ErrorKind::InvalidArgument, "if_overtaken must be refuse, skip or replay")),
        }
    }

    /// Like [`Self::parse`]. A repair has one dead letter, so skipping that would leave nothing to do.
    pub fn parse_for_repair(text: Option<&str>) -> Result<Self, Error> {
        let invalid = || Error::new(ErrorKind::InvalidArgument, "if_overtaken must be refuse or replay for a repair");
        Self::parse(text).ok().filter(|&decision| decision != Self::Skip).ok_or_else(invalid)
    }

    /// Reads a plan's column. The plans of releases up to 0.8.0 have none, and run as they were approved.
    pub fn of_plan(stored: Option<&str>) -> Self {
        stored.map_or(Self::Replay, |text| Self::parse(Some(text)).unwrap_or(Self::Refuse))
    }
}

/// Returns the error of a call that has selected so many overtaken dead letters. `queen.dlq_plan_for` repeats it in SQL.
pub fn refusal(count: usize) -> Error {
    let message =
        format!("{count} dead letter(s) are overtaken: a replay would come after newer messages of the same key");
    Error::new(ErrorKind::Overtaken, message).with_hint(
        "Pass if_overtaken => 'skip' to leave them pending, or if_overtaken => 'replay' if they may overwrite newer data.",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_refuses_by_default_and_an_older_plan_replays() {
        assert_eq!(IfOvertaken::parse(None), Ok(IfOvertaken::Refuse));
        assert_eq!(IfOvertaken::of_plan(None), IfOvertaken::Replay);
        assert_eq!(IfOvertaken::of_plan(Some("a later word")), IfOvertaken::Refuse);
    }
}
