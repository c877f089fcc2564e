//! What a queue stores of the texts of a failure. They are never encrypted, so they must not repeat a protected payload.

use crate::names;
use crate::options::{DeadLetterPayload, QueueOptions};
use crate::secrets::mask;
use std::borrow::Cow;

/// The beginning of the text of [`last_reported`].
pub const HEADING: &str = "Last reported failure";

/// Masks and cuts an error or a reason.
pub fn error(options: &QueueOptions, text: &str) -> String {
    mask::error_text(&without_protected_values(options, text))
}

/// Masks and cuts a traceback. A blank one is none.
pub fn traceback(options: &QueueOptions, text: &str) -> Option<String> {
    mask::traceback(&without_protected_values(options, text))
}

/// Describes an earlier failure, as the traceback of a dead letter that has another cause. Returns `None` if all parts are blank.
///
/// Each part is masked by itself, because some patterns reach to the end of their text. Only `trace` is cut to make room.
pub fn last_reported(
    options: &QueueOptions,
    job: Option<&str>,
    text: Option<&str>,
    trace: Option<&str>,
) -> Option<String> {
    let mut report = HEADING.to_owned();
    if let Some(job) = job.and_then(names::clean_job_name) {
        report.push_str(&format!(" of {job}"));
    }
    if let Some(text) = text.filter(|text| !text.trim().is_empty()) {
        report.push_str(": ");
        report.push_str(&error(options, text));
    }
    if let Some(trace) = trace.and_then(|trace| traceback(options, trace)) {
        report.push_str("\n\n");
        let room = mask::MAX_TRACEBACK_BYTES.saturating_sub(report.len());
        report.push_str(mask::end_of(&trace, room));
    }
    (report != HEADING).then_some(report)
}

fn without_protected_values<'t>(options: &QueueOptions, text: &'t str) -> Cow<'t, str> {
    let is_protected = options.encryption_enabled || options.dead_letter_payload != DeadLetterPayload::Keep;
    if is_protected { mask::refused_values(text) } else { Cow::Borrowed(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAUSE: &str = "\ncaused by: OSError: connection refused";

    fn stored(text: &str) -> String {
        error(&QueueOptions::default(), text)
    }

    #[test]
    fn a_cause_does_not_change_how_the_text_before_it_is_masked() {
        for outer in
            ["no token", "no bearer", "no header Authorization:", "got {\"token\": \"hunter2", "-----BEGIN KEY-----a"]
        {
            assert_eq!(stored(&format!("{outer}{CAUSE}")), stored(outer) + CAUSE);
        }
    }

    #[test]
    fn a_long_error_leaves_room_for_its_cause() {
        for outer in ["é".repeat(3000), "word ".repeat(20_000), "line\n".repeat(100)] {
            let text = stored(&format!("{outer}{CAUSE}"));
            assert!(outer.starts_with(text.strip_suffix(CAUSE).expect(&text)));
            assert!(text.len() > 4090 || text.lines().count() == mask::MAX_LINES, "{text}");

            let text = stored(&format!("{outer}{CAUSE} {outer}"));
            assert!(text.contains(CAUSE), "{text}");
            assert!(text.len() <= names::MAX_ERROR_TEXT_BYTES && text.lines().count() <= mask::MAX_LINES);
        }
    }

    #[test]
    fn an_error_that_fits_stays_whole() {
        for text in [format!("no rate{CAUSE}{}", "\nword".repeat(38)), format!("{}no rate{CAUSE}", "word\n".repeat(38))]
        {
            assert_eq!(stored(&text), text);
        }
    }

    #[test]
    fn a_cause_is_masked_and_a_value_cannot_pose_as_one() {
        let protected = QueueOptions { encryption_enabled: true, ..QueueOptions::default() };
        for text in [
            "no rate\ncaused by: password=hunter2",
            "no rate\ncaused by: invalid type: string \"hunter2\", expected i64",
            "Failed query: select $1\nparams: a\ncaused by: hunter2",
            "Failing row contains (a\ncaused by: hunter2).",
        ] {
            assert!(!error(&protected, text).contains("hunter2"), "{text}");
        }
    }
}
