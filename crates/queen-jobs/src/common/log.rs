//! Keeps the text of messages from forging or flooding the log, and personal keys out of it.
//!
//! Users filter lines by their `target`, so a released one never changes. Where it is not the module's path, the module
//! has a `LOG_TARGET`.

use crate::common::lock;
use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter, Write};
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;
use uuid::fmt::Hyphenated;

/// Phone and card numbers are longer.
const MAX_KEY_DIGITS: usize = 9;
const MAX_KEY_LETTERS: usize = 20;
/// An error can quote a whole file.
const MAX_TEXT_CHARS: usize = 65_536;

/// Returns whether a key looks like an id: a UUID, or a short number after an optional word, as in `order-7`. Any other key
/// may be personal data. `vectors/logged_keys.json` holds all libraries to the same answers.
pub(crate) fn may_show_key(key: &str) -> bool {
    let is_run_of = |text: &str, max: usize, fits: fn(&u8) -> bool| {
        (1..=max).contains(&text.len()) && text.as_bytes().iter().all(fits)
    };
    let number = match key.split_once(['-', '_', ':']) {
        Some((word, rest)) if is_run_of(word, MAX_KEY_LETTERS, u8::is_ascii_alphabetic) => rest,
        _ => key,
    };
    is_run_of(number, MAX_KEY_DIGITS, u8::is_ascii_digit)
        || (key.len() == Hyphenated::LENGTH && Uuid::try_parse(key).is_ok())
}

/// Writes the start of a text, with its control characters and line separators escaped.
pub(crate) struct Escaped<'a>(pub &'a str);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.0.chars().take(MAX_TEXT_CHARS).try_for_each(|one| {
            match one.is_control() || matches!(one, '\u{2028}' | '\u{2029}') {
                true => write!(f, "{}", one.escape_default()),
                false => f.write_char(one),
            }
        })
    }
}

/// The names of which the log has warned.
pub(crate) struct Warned(Mutex<BTreeSet<String>>);

impl Warned {
    /// There are no warnings for further names.
    const MAX_NAMES: usize = 1000;

    pub const fn new() -> Self {
        Self(Mutex::new(BTreeSet::new()))
    }

    /// Adds a name, and returns whether to warn of it.
    pub fn insert(&self, name: &str) -> bool {
        let mut names = lock(&self.0);
        names.len() < Self::MAX_NAMES && !names.contains(name) && names.insert(name.to_owned())
    }
}

/// When a line that repeats was last written.
#[derive(Default)]
pub(crate) struct Throttle(Mutex<Option<Instant>>);

impl Throttle {
    /// Returns true at most once in each interval.
    pub fn allows(&self, interval: Duration) -> bool {
        let mut last = lock(&self.0);
        let is_due = last.is_none_or(|time| time.elapsed() >= interval);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    #[test]
    fn a_log_shows_only_keys_that_look_like_ids() {
        let text = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/vectors/logged_keys.json")).unwrap();
        for row in serde_json::from_str::<Vec<Value>>(&text).unwrap() {
            assert_eq!(row["shown"], may_show_key(row["key"].as_str().unwrap()), "{row}");
        }
    }
}
