//! Reads where a new consumer group starts.

use super::text;

/// Returns `all` or `new`, or `None` for an unknown word. Clients of Queen MQ have four spellings of `new`.
pub fn read(word: &str) -> Option<&'static str> {
    let is = |known: &str| known.eq_ignore_ascii_case(text::trim(word));
    if ["new", "new-only", "new_only", "newonly"].into_iter().any(is) {
        Some("new")
    } else {
        is("all").then_some("all")
    }
}

/// What the sidecar passes if nobody has chosen a start: `all` in a queue with the recommended preset, and otherwise `new`.
pub const UNCHOSEN: &str = "as the queue has it";
