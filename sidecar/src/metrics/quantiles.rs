//! Quantiles of the newest durations.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

const KEPT_DURATIONS: usize = 1024;

/// A ring of durations in microseconds, in which 0 marks an unused place.
#[derive(Debug)]
pub struct NewestDurations([AtomicU32; KEPT_DURATIONS]);

impl Default for NewestDurations {
    fn default() -> NewestDurations {
        NewestDurations([const { AtomicU32::new(0) }; KEPT_DURATIONS])
    }
}

impl NewestDurations {
    /// Stores a duration. The caller numbers the durations consecutively.
    pub fn set(&self, number: u64, duration: Duration) {
        let micros = u32::try_from(duration.as_micros()).unwrap_or(u32::MAX);
        self.0[number as usize % KEPT_DURATIONS].store(micros.max(1), Relaxed);
    }

    /// Returns a quantile from 0 to 1 in milliseconds, or `None` before the first duration.
    pub fn quantile_ms(&self, quantile: f64) -> Option<f64> {
        let mut micros: Vec<u32> =
            self.0.iter().map(|micros| micros.load(Relaxed)).filter(|micros| *micros > 0).collect();
        micros.sort_unstable();
        let rank = (quantile * micros.len().checked_sub(1)? as f64).round() as usize;
        Some(f64::from(*micros.get(rank)?) / 1000.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_cover_only_the_newest_durations() {
        let durations = NewestDurations::default();
        assert_eq!(durations.quantile_ms(0.5), None);
        (1..=101).for_each(|n| durations.set(n, Duration::from_millis(n)));
        assert_eq!((durations.quantile_ms(0.5), durations.quantile_ms(0.99)), (Some(51.0), Some(100.0)));
        (102..102 + KEPT_DURATIONS as u64).for_each(|n| durations.set(n, Duration::from_millis(7)));
        assert_eq!((durations.quantile_ms(0.0), durations.quantile_ms(1.0)), (Some(7.0), Some(7.0)));
    }
}
