//! Where a repeated index scan starts.
//!
//! While an old snapshot blocks VACUUM, the entries of deleted rows pile up at the start of an index that is sorted by
//! time. So a scan starts at a bound that the previous one has left. A full scan now and then finds rows that were
//! written below the bound.

use crate::types::{Micros, Timestamp};

/// Minimum time between two full scans.
const FULL_SCAN_INTERVAL: Micros = Micros::from_seconds(1);
/// The pause after a full scan is at least this many times its duration, so full scans take at most 5% of the time.
const PAUSE_FACTOR: i64 = 20;
/// A scan during which the clock is set forward seems to take long.
const MAX_PAUSE: Micros = Micros::from_minutes(1);

/// What one scan leaves for the next. The default leads to a full scan.
#[derive(Clone, Copy, Debug)]
pub struct ScanStart {
    /// The time below which the scan skips all entries, or `Timestamp::MIN` in a full scan.
    pub from: Timestamp,
    /// The time at which the next full scan is due.
    pub full_scan_at: Timestamp,
    began_at: Timestamp,
}

impl Default for ScanStart {
    fn default() -> Self {
        ScanStart { from: Timestamp::MIN, full_scan_at: Timestamp::MIN, began_at: Timestamp::MIN }
    }
}

impl ScanStart {
    /// Returns the start of a scan that begins at `now`. It is a full scan if one is due, or the clock was set back.
    #[must_use]
    pub fn begin(self, now: Timestamp) -> ScanStart {
        let goes_on = (self.began_at..self.full_scan_at).contains(&now);
        ScanStart { from: if goes_on { self.from } else { Timestamp::MIN }, began_at: now, ..self }
    }

    /// Returns whether the scan skips nothing.
    pub fn is_full(&self) -> bool {
        self.from == Timestamp::MIN
    }

    /// Ends the scan at `now`. The next one may skip the entries below `from`.
    #[must_use]
    pub fn end(self, from: Timestamp, now: Timestamp) -> ScanStart {
        let pause = now.saturating_since(self.began_at).times(PAUSE_FACTOR).clamp(FULL_SCAN_INTERVAL, MAX_PAUSE);
        let full_scan_at = if self.is_full() { now.saturating_add(pause) } else { self.full_scan_at };
        ScanStart { from, full_scan_at, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000;

    /// A full scan that began at second 100, and has left the bound 7.
    fn after_full_scan(took: i64) -> ScanStart {
        let scan = ScanStart::default().begin(Timestamp::new(100 * SECOND));
        assert!(scan.is_full());
        scan.end(Timestamp::new(7), Timestamp::new(100 * SECOND + took))
    }

    #[test]
    fn scans_start_at_the_bound_until_a_full_one_is_due() {
        let scan = after_full_scan(0).begin(Timestamp::new(100 * SECOND + 1));
        assert_eq!(scan.from, Timestamp::new(7));
        let left = scan.end(Timestamp::new(9), Timestamp::new(100 * SECOND + 2));
        assert_eq!(left.begin(Timestamp::new(101 * SECOND - 1)).from, Timestamp::new(9));
        assert!(left.begin(Timestamp::new(101 * SECOND)).is_full());
    }

    #[test]
    fn slow_full_scan_is_followed_by_twenty_times_its_duration_without_one() {
        let left = after_full_scan(SECOND);
        assert!(!left.begin(Timestamp::new(121 * SECOND - 1)).is_full());
        assert!(left.begin(Timestamp::new(121 * SECOND)).is_full());
    }

    #[test]
    fn scan_is_full_after_the_clock_was_set_back() {
        assert!(after_full_scan(0).begin(Timestamp::new(99 * SECOND)).is_full());
    }
}
