//! Warns of input that `queen push` stores, although its user may have meant something else.

use super::member;
use crate::dlq_cli::Failure;
use queen_core::input::json_values::JsonValue;
use queen_core::secrets::mask::REDACTED;
use std::collections::HashSet;

const MEMBERS_OF_TAIL: [&str; 6] = ["createdAt", "partition", "offset", "id", "headers", "payload"];
const FROM_TAIL: &str = "it looks like a line of queen tail, and all of it becomes the payload; \
                         queen tail --payloads prints only payloads, without keys and headers";
const HAS_REDACTED: &str = "it contains [REDACTED], which is stored in place of the hidden value";

/// Prints each warning once, for the first line that needs it.
#[derive(Default)]
pub struct Warnings {
    printed: HashSet<&'static str>,
}

impl Warnings {
    pub fn review(&mut self, value: &JsonValue) {
        if !self.printed.contains(FROM_TAIL) && is_from_tail(&value.text) {
            self.warn(value.line, FROM_TAIL);
        }
        if value.text.contains(REDACTED) {
            self.warn(value.line, HAS_REDACTED);
        }
    }

    pub fn warn(&mut self, line: usize, warning: &'static str) {
        if self.printed.insert(warning) {
            Failure::failed(format!("line {line}: {warning} (further such lines are not listed)")).warn();
        }
    }
}

fn is_from_tail(json: &str) -> bool {
    // Searching the text is much cheaper than parsing it.
    MEMBERS_OF_TAIL.iter().all(|name| json.contains(name))
        && MEMBERS_OF_TAIL.iter().all(|name| member::child(json, name).is_some())
}
