//! A histogram of durations.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Upper bounds of the histogram's buckets, in milliseconds.
pub const BOUNDS: [u16; 13] = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 30_000];

#[derive(Default, Debug)]
pub struct Histogram {
    /// Number of durations in each histogram bucket. The last bucket has no upper bound.
    counts: [AtomicU64; BOUNDS.len() + 1],
    sum_micros: AtomicU64,
}

impl Histogram {
    pub fn add(&self, duration: Duration) {
        let bucket = BOUNDS.partition_point(|bound| Duration::from_millis((*bound).into()) < duration);
        self.counts[bucket].fetch_add(1, Relaxed);
        self.sum_micros.fetch_add(duration.as_micros() as u64, Relaxed);
    }

    /// Returns the cumulative count of each histogram bucket, ending with the total.
    pub fn cumulative(&self) -> [u64; BOUNDS.len() + 1] {
        let mut sum = 0;
        self.counts.each_ref().map(|count| {
            sum += count.load(Relaxed);
            sum
        })
    }

    pub fn sum_milliseconds(&self) -> f64 {
        self.sum_micros.load(Relaxed) as f64 / 1000.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_count_up_to_each_bound() {
        let histogram = Histogram::default();
        for micros in [900, 1000, 1001, 40_000_000] {
            histogram.add(Duration::from_micros(micros));
        }
        let counts = histogram.cumulative();
        assert_eq!((counts[0], counts[1], counts[12], counts[13]), (2, 3, 3, 4));
        assert_eq!(histogram.sum_milliseconds(), 40_002.901);
    }
}
