//! The names of schedules, and the broker's messages about their times. `queen-cron` reads the expressions.

use crate::error::{Error, ErrorKind};
use crate::names::{self, MAX_SHOWN_CHARS, MAX_TIMER_KEY_BYTES};
pub use queen_cron::{Cron, parse_run_id, run_id};

/// Maximum length of a schedule's name. The transaction id of a run is then also a valid timer key.
pub const MAX_NAME_BYTES: usize = MAX_TIMER_KEY_BYTES - "cron::2026-03-29T01:00:00Z".len();

/// With this header, a schedule skips a time while its last run is unfinished.
pub const SKIP_IF_UNFINISHED: &str = "x-skip-if-unfinished";

impl From<queen_cron::Error> for Error {
    fn from(error: queen_cron::Error) -> Self {
        let shown = |text: &str| names::cut(text, MAX_SHOWN_CHARS).to_string();
        let (error, hint) = match error {
            queen_cron::Error::Expression { fields, problem } => (
                queen_cron::Error::Expression {
                    fields: shown(&fields),
                    problem: names::cut(&problem, 200).to_string(),
                },
                "Write minute, hour, day, month and weekday, or @hourly, @daily, @weekly, @monthly or @yearly. A time \
                 zone may follow: 30 2 * * * Europe/Berlin.",
            ),
            queen_cron::Error::Zone(name) => (
                queen_cron::Error::Zone(shown(&name)),
                "After the five fields, write a name such as Europe/Berlin, or nothing for UTC.",
            ),
            queen_cron::Error::TooLong => (error, "Write ranges and steps, such as 0-30/5, in place of long lists."),
        };
        Self::new(ErrorKind::InvalidArgument, error.to_string()).with_hint(hint)
    }
}

/// Returns a warning if the zone has no summer time, although its name suggests a place that has one.
pub fn warning(cron: &Cron) -> Option<String> {
    let problem = cron.zone_warning()?;
    Some(format!("\"{} {}\" {problem}", names::cut(&cron.fields, MAX_SHOWN_CHARS), cron.zone_name))
}

/// Checks the name of a schedule.
///
/// # Errors
/// Returns `InvalidName` if it is too long, or has control characters.
pub fn check_name(name: &str) -> Result<(), Error> {
    names::check_timer_key(&run_id(name, 0)).map_err(|_| {
        let shown = names::cut(name, MAX_SHOWN_CHARS);
        let rule = format!("it may have at most {MAX_NAME_BYTES} bytes, and no control characters");
        Error::new(ErrorKind::InvalidName, format!("invalid schedule name \"{shown}\": {rule}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_of_each_run_is_a_valid_timer_key() {
        assert!(check_name(&"n".repeat(MAX_NAME_BYTES)).is_ok());
        assert!(check_name(&"n".repeat(MAX_NAME_BYTES + 1)).is_err());
    }

    #[test]
    fn an_error_cuts_a_long_text() {
        let long = "x".repeat(990);
        for text in [format!("{long} * * * *"), format!("@daily {long}")] {
            assert!(Error::from(Cron::parse(&text).unwrap_err()).message.len() < 400);
        }
    }
}
