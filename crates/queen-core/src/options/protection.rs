//! The protection of payloads ends only in a change that asks for that, and never as the side effect of a reset.

use super::{DeadLetterPayload, QueueOptions};
use serde_json::{Map, Value};

/// The clients of Queen MQ and generated ones send all of these, and people have no reason to. `maxSize` has no effect.
pub(crate) const SIGNS_OF_ALL_OPTIONS: [&str; 3] = ["delayedProcessing", "maxSize", "windowBuffer"];

/// Returns whether a client has sent every option, with a default wherever its user has set none.
pub(crate) fn has_all_options(changes: &Map<String, Value>) -> bool {
    SIGNS_OF_ALL_OPTIONS.iter().all(|name| changes.contains_key(*name))
}

/// Beside other options, null may only be how a client writes a field that nobody has set.
fn asks_for(changes: &Map<String, Value>, name: &str) -> bool {
    changes.get(name).is_some_and(|value| if value.is_null() { changes.len() == 1 } else { !has_all_options(changes) })
}

impl QueueOptions {
    /// Restores each protection of `before` that `changes` has ended without asking for that.
    pub(super) fn keep_protection(&mut self, before: &Self, changes: &Map<String, Value>) {
        if !asks_for(changes, "encryptionEnabled") {
            self.encryption_enabled |= before.encryption_enabled;
        }
        if self.dead_letter_payload == DeadLetterPayload::Keep && !asks_for(changes, "deadLetterPayload") {
            self.dead_letter_payload = before.dead_letter_payload;
        }
    }

    /// Gives a new queue the protection that the encrypted payloads of `source` have there. `None` is a dropped queue.
    pub fn inherit_encryption(&mut self, source: Option<&Self>) {
        self.encryption_enabled = true;
        if let Some(source) = source.filter(|source| source.dead_letter_payload == DeadLetterPayload::Encrypt) {
            self.dead_letter_payload = DeadLetterPayload::Encrypt;
            self.redaction_allow.clone_from(&source.redaction_allow);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Mode::{Merge, Replace};

    #[test]
    fn a_protection_ends_only_in_a_change_that_asks_for_that() {
        let all = r#""delayedProcessing": 0, "maxSize": 0, "windowBuffer": 0"#;
        for (name, on, off) in [
            ("encryptionEnabled", "true", "false"),
            ("deadLetterPayload", r#""encrypt""#, r#""keep""#),
            ("deadLetterPayload", r#""redact""#, r#""keep""#),
        ] {
            let protected = QueueOptions::default().merge(&format!(r#"{{{all}, "{name}": {on}}}"#), Merge).unwrap();
            for (changes, mode, expected) in [
                (format!(r#"{{"{name}": {off}}}"#), Merge, off),
                (format!(r#"{{"{name}": {off}, "leaseTime": 5}}"#), Replace, off),
                (format!(r#"{{"{name}": null}}"#), Merge, off),
                (format!(r#"{{"{name}": null, "leaseTime": 5}}"#), Merge, on),
                (format!(r#"{{{all}, "{name}": {off}}}"#), Merge, on),
                (format!(r#"{{{all}, "{name}": {off}}}"#), Replace, on),
                ("{}".to_owned(), Replace, on),
            ] {
                let options = serde_json::json!(protected.merge(&changes, mode).unwrap());
                assert_eq!(options[name].to_string(), expected, "{changes} {mode:?}");
            }
        }
    }
}
