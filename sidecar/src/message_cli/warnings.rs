//! Warns of input that `queen push` stores, although its user may have meant something else.

use super::member;
use crate::dlq_cli::Failure;
use queen_core::input::json_values::JsonValue;
use queen_core::secrets::mask::REDACTED;
use std::collections::HashSet;

const MEMBERS_OF_TAIL: [&str; 6] = ["createdAt", "partition", "offset", "id", "headers", "payload"];
const FROM_TAIL: &str = "it looks like a line of queen tail, and all of it becomes the payload; \
                         queen tail --payloads prints only payloads, without keys and headers";
const MEMBERS_OF_DEAD_LETTER: [&str; 4] = ["failedAt", "failureClass", "fingerprint", "payloadHash"];
/// Where the first dead letter is in the output of `queen dlq export`, `show --json` and `list --json`.
const PATHS_OF_DEAD_LETTER: [&[&str]; 3] = [&[], &["record"], &["records", "0"]];
const FROM_DLQ: &str = "it looks like the record of a dead letter, and all of it becomes the payload; \
                        to deliver its message again, use queen dlq replay, or queen dlq repair for a corrected payload";
const HAS_REDACTED: &str = "it contains [REDACTED], which is stored in place of the hidden value";

/// Prints each warning once, for the first line that needs it.
#[derive(Default)]
pub struct Warnings {
    printed: HashSet<&'static str>,
}

impl Warnings {
    pub fn review(&mut self, value: &JsonValue) {
        if !self.printed.contains(FROM_TAIL) && has_members(&value.text, &[&[]], &MEMBERS_OF_TAIL) {
            self.warn(value.line, FROM_TAIL);
        }
        if !self.printed.contains(FROM_DLQ) && has_members(&value.text, &PATHS_OF_DEAD_LETTER, &MEMBERS_OF_DEAD_LETTER)
        {
            self.warn(value.line, FROM_DLQ);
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

/// Returns whether the object at one of the paths has all these members.
fn has_members(json: &str, paths: &[&[&str]], names: &[&str]) -> bool {
    let mut objects = paths.iter().filter_map(|path| path.iter().copied().try_fold(json, member::child));
    // Searching the text is much cheaper than parsing it.
    names.iter().all(|name| json.contains(name))
        && objects.any(|object| names.iter().all(|name| member::child(object, name).is_some()))
}
