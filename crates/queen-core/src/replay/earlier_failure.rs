//! The failure that a replay takes along from its dead letter, in case it expires before a consumer reports another one.

use crate::deadline::NOT_DELIVERED;
use crate::failure_text::HEADING;

/// The texts of a failure, masked as in a dead letter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EarlierFailure<'a> {
    /// The name of the job.
    pub job: Option<&'a str>,
    /// The reported error.
    pub error: Option<&'a str>,
    /// The reported traceback.
    pub traceback: Option<&'a str>,
}

impl EarlierFailure<'_> {
    /// Takes the texts of a dead letter with this reason. If queen has filed it with a last reported failure, returns that
    /// one, so that any number of replays keep the same text. A mere expiry is no failure.
    pub fn of_dead_letter(self, reason: &str) -> Option<Self> {
        let report = self.traceback.and_then(|text| text.strip_prefix(HEADING));
        match (reason, report) {
            ("expired" | "max_deliveries", Some(report)) => {
                let (heading, traceback) = split(report, "\n\n");
                let (job, error) = split(heading, ": ");
                Some(Self { job: job.strip_prefix(" of "), error, traceback })
            }
            ("expired", None) if self.error.is_some_and(|error| error.starts_with(NOT_DELIVERED)) => None,
            _ => Some(self),
        }
    }
}

fn split<'t>(text: &'t str, separator: &str) -> (&'t str, Option<&'t str>) {
    text.split_once(separator).map_or((text, None), |(first, rest)| (first, Some(rest)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure_text::last_reported;
    use crate::options::QueueOptions;

    const EXPIRED: EarlierFailure<'_> =
        EarlierFailure { job: Some("mail"), error: Some("not delivered: the deadline X has passed"), traceback: None };

    fn report(failure: EarlierFailure<'_>) -> Option<String> {
        last_reported(&QueueOptions::default(), failure.job, failure.error, failure.traceback)
    }

    #[test]
    fn a_report_stays_the_same_through_a_further_replay() {
        for job in [None, Some("Mail::send"), Some("step: one")] {
            for error in [None, Some("Fatal: card declined"), Some("one\n\ntwo")] {
                for traceback in [None, Some("in send: line 1\n\nin main")] {
                    let first = report(EarlierFailure { job, error, traceback });
                    let letter = EarlierFailure { traceback: first.as_deref(), ..EXPIRED };
                    assert_eq!(letter.of_dead_letter("expired").and_then(report), first);
                }
            }
        }
    }

    #[test]
    fn any_other_error_is_the_failure_itself() {
        let letter = EarlierFailure { error: Some("card expired"), ..EXPIRED };
        for reason in ["fatal", "expired", "max_deliveries"] {
            assert_eq!(letter.of_dead_letter(reason), Some(letter));
        }
    }
}
