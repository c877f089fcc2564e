//! Counts the requests that were refused with 403, and chooses which of them the default log shows.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// A client that retries in a loop must not fill the log.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default, Debug)]
pub struct Forbidden {
    pub total: AtomicU64,
    warned_at: Mutex<Option<Instant>>,
}

impl Forbidden {
    /// Counts a request, and returns whether to log it as a warning.
    pub fn count(&self) -> bool {
        self.total.fetch_add(1, Relaxed);
        let mut warned_at = self.warned_at.lock();
        let is_due = warned_at.is_none_or(|time| time.elapsed() >= WARNING_INTERVAL);
        if is_due {
            *warned_at = Some(Instant::now());
        }
        is_due
    }
}
