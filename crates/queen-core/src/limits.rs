//! Limits of the texts and lists that callers pass. They lie far above ordinary use, and stop accidents. The limits of
//! names are in [`crate::names`]. `docs/reference/options.md` states all of them.

use crate::error::{Error, ErrorKind};
use std::time::Duration;

/// Maximum length of a note, reason, remediation, filter, actor or producer, in characters.
pub const MAX_NOTE_CHARS: usize = 65_536;
/// A note of at most this many characters may be copied any number of times.
pub const MAX_SHORT_NOTE_CHARS: usize = 2000;
/// Maximum number of characters in all copies of a longer note. Nobody can delete them from the audit log.
pub const MAX_COPIED_CHARS: usize = 32_000_000;
/// Maximum size of the headers of a message.
pub const MAX_HEADERS_BYTES: usize = 64 << 20;
/// Maximum depth of arrays and objects in a payload, in headers or in the data of a trace.
pub const MAX_NESTING: usize = 1_000_000;
/// Maximum nesting of a payload that a JSON path can match. `queen.dlq_matches` repeats it.
pub const MAX_SEARCHED_NESTING: usize = 4000;
/// Maximum number of queues that one call creates or waits for, and of the names of one trace.
pub const MAX_NAMES_PER_CALL: usize = 10_000;
/// Maximum number of elements in an array argument, and of the messages, acknowledgments or operations of one call.
pub const MAX_ELEMENTS: usize = 1_000_000;
/// Maximum size of a text or JSON argument, unless [`max_argument_bytes`] allows more.
pub const MAX_ARGUMENT_BYTES: usize = 1 << 20;
/// Maximum size of an argument that has an entry for each lease of a worker, or for each waiting pop of a sidecar.
const MAX_REPORT_BYTES: usize = 8 << 20;

/// Returns the limit of the arguments with this name, in all SQL functions. With `None`, their readers limit them.
fn max_argument_bytes(argument: &str) -> Option<usize> {
    match argument {
        // The content of messages, and lists with it.
        "payload" | "headers" | "data" | "repair" | "items" | "operations" => None,
        // A consumer's report is cut, because a refusal would leave its message unsettled.
        "error" | "reason" | "job" | "traceback" | "result" | "failure" | "acknowledgments" | "acks" | "requests" => {
            None
        }
        // `check_note` gives the exact limit.
        "note" => None,
        "details" | "watches" => Some(MAX_REPORT_BYTES),
        _ => Some(MAX_ARGUMENT_BYTES),
    }
}

/// Checks the size of a text or JSON argument of a SQL function, before anything parses or copies it.
pub fn check_argument_size(argument: &str, bytes: usize) -> Result<(), Error> {
    match max_argument_bytes(argument) {
        Some(limit) if bytes > limit => {
            let message = format!("{argument} has {bytes} bytes, the limit is {limit}");
            Err(Error::new(ErrorKind::LimitExceeded, message))
        }
        _ => Ok(()),
    }
}

/// A list has more than [`MAX_ELEMENTS`] elements.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0} has more than {MAX_ELEMENTS} elements; send them in several calls")]
pub struct TooManyElements(String);

impl From<TooManyElements> for Error {
    fn from(error: TooManyElements) -> Self {
        Self::new(ErrorKind::LimitExceeded, error.to_string())
    }
}

/// Checks the number of elements of an array, or of a list in JSON.
pub fn check_element_count(list: &str, count: usize) -> Result<(), TooManyElements> {
    if count <= MAX_ELEMENTS { Ok(()) } else { Err(TooManyElements(list.to_owned())) }
}

/// Returns the memory in bytes, and the time, that a JSON path may use on a jsonb of this size. A path that visits each value
/// once needs less than half of either.
pub fn json_path_budget(jsonb_bytes: usize) -> (usize, Duration) {
    ((128 << 20) + 50 * jsonb_bytes, Duration::from_secs(2 + jsonb_bytes as u64 / 100_000))
}

/// Checks the length of a text that is stored once. `argument` names it in the error.
pub fn check_note(argument: &str, note: &str) -> Result<(), Error> {
    check_copied_note(argument, note, Some(1))
}

/// Checks the length of a text that is stored `copies` times. `None` means any number of times.
pub fn check_copied_note(argument: &str, note: &str, copies: Option<usize>) -> Result<(), Error> {
    let share = copies.map_or(0, |copies| MAX_COPIED_CHARS / copies.max(1));
    let limit = share.clamp(MAX_SHORT_NOTE_CHARS, MAX_NOTE_CHARS);
    let chars = note.chars().count();
    if chars <= limit {
        return Ok(());
    }
    let reason = match copies {
        Some(copies) if limit < MAX_NOTE_CHARS => {
            format!(", because the audit log repeats it for {copies} dead letters")
        }
        _ => String::new(),
    };
    let message = format!("{argument} must have at most {limit} characters{reason}, but has {chars}");
    Err(Error::new(ErrorKind::InvalidArgument, message))
}

/// Checks the size and the nesting of a message's headers, which are valid JSON.
pub fn check_headers(json: &str) -> Result<(), Error> {
    if json.len() > MAX_HEADERS_BYTES {
        let message = format!("the headers have {} bytes, the limit is {MAX_HEADERS_BYTES}", json.len());
        return Err(Error::new(ErrorKind::PayloadTooLarge, message));
    }
    check_nesting("headers", json)
}

/// Checks how deeply valid JSON is nested.
pub fn check_nesting(argument: &str, json: &str) -> Result<(), Error> {
    // Each level takes two bytes, so an ordinary push reads nothing here.
    if json.len() / 2 <= MAX_NESTING || nesting(json) <= MAX_NESTING {
        return Ok(());
    }
    let message = format!("{argument} must have at most {MAX_NESTING} levels of nesting");
    Err(Error::new(ErrorKind::PayloadTooLarge, message))
}

/// Returns whether a JSON path may be applied to valid JSON. On a deeper one, `$.**` could exhaust PostgreSQL's stack,
/// and so stop the whole search.
pub fn is_searchable(json: &str) -> bool {
    json.len() / 2 <= MAX_SEARCHED_NESTING || nesting(json) <= MAX_SEARCHED_NESTING
}

fn nesting(json: &str) -> usize {
    let (mut depth, mut deepest, mut is_in_string) = (0_usize, 0, false);
    let mut bytes = json.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => _ = bytes.next(),
            b'[' | b'{' if !is_in_string => {
                depth += 1;
                deepest = deepest.max(depth);
            }
            b']' | b'}' if !is_in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    deepest
}

/// Checks the number of names in one call. `what` is a plural, such as `new queues`.
pub fn check_name_count(what: &str, count: usize) -> Result<(), Error> {
    if count <= MAX_NAMES_PER_CALL {
        return Ok(());
    }
    let message = format!("the call has {count} {what}, the limit is {MAX_NAMES_PER_CALL}");
    Err(Error::new(ErrorKind::LimitExceeded, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_a_note_falls_with_its_copies_to_that_of_a_short_note() {
        for (copies, limit) in
            [(Some(0), 65_536), (Some(40), 65_536), (Some(10_000), 3200), (Some(1_000_000), 2000), (None, 2000)]
        {
            assert_eq!(check_copied_note("note", &"é".repeat(limit), copies), Ok(()));
            assert!(check_copied_note("note", &"é".repeat(limit + 1), copies).is_err(), "{copies:?}");
        }
    }

    #[test]
    fn brackets_in_strings_are_no_nesting() {
        assert_eq!(nesting(r#"[{"a":"[[\"[[\\"},[],[[1]]]"#), 3);
        assert_eq!(nesting("1"), 0);
    }

    #[test]
    fn documentation_states_every_limit() {
        let page = include_str!("../../../docs/reference/options.md").replace(',', "");
        let limits = page.split_once("\n## Limits").unwrap().1;
        for limit in [MAX_NOTE_CHARS, MAX_SHORT_NOTE_CHARS, MAX_COPIED_CHARS, MAX_NESTING, MAX_NAMES_PER_CALL] {
            assert!(limits.contains(&format!(" {limit} ")), "{limit}");
        }
        assert!(limits.contains(&format!(" {MAX_SEARCHED_NESTING} levels")));
        let query = include_str!("../../../sql/functions/internal/dlq_matches.sql");
        assert!(query.contains(&format!("{{{MAX_SEARCHED_NESTING}}}")));
        assert!(limits.contains(&format!(" {MAX_ELEMENTS} elements")));
        for limit in [MAX_ARGUMENT_BYTES, MAX_REPORT_BYTES, json_path_budget(0).0] {
            assert!(limits.contains(&format!("| {} MiB", limit >> 20)), "{limit}");
        }
        assert!(limits.contains(&format!("| headers | {} MiB", MAX_HEADERS_BYTES >> 20)));
    }
}
