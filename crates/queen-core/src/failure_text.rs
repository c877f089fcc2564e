//! What a queue stores of the texts of a failure. They are never encrypted, so they must not repeat a protected payload.

use crate::names;
use crate::options::{DeadLetterPayload, QueueOptions};
use crate::secrets::mask;
use std::borrow::Cow;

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
    const HEADING: &str = "Last reported failure";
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
