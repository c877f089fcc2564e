//! Keeps the text of messages from forging or flooding the log.
//!
//! Users filter lines by their `target`, so a released one never changes. Where it is not the module's path, the module
//! has a `LOG_TARGET`.

use crate::common::lock;
use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter, Write};
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// Writes a text with its control characters and line separators escaped.
pub(crate) struct Escaped<'a>(pub &'a str);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|one| match one.is_control() || matches!(one, '\u{2028}' | '\u{2029}') {
            true => write!(f, "{}", one.escape_default()),
            false => f.write_char(one),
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
