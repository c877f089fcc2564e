//! A job that was lost with its worker may kill this process, too. While such a suspect runs, no other job starts.
//! Otherwise the same jobs would be lost with it again and again, and become dead letters like it.

use std::time::{Duration, Instant};

pub(super) const SUSPECT_LOSSES: u32 = 2;
const FIRST_TIME_ALONE: Duration = Duration::from_secs(5);

/// Workers set `maxDeliveries` to at least this many more than their attempts, so the next loss may be the last.
const LAST_SAFE_LOSSES: u32 = 7;

/// That is 15 days, which the timers of all libraries can count.
const MAX_DOUBLINGS: u32 = 18;

/// Returns how many of the earlier deliveries have ended without a result.
pub(super) fn count_losses(deliveries: u32, failures: u32) -> u32 {
    deliveries.saturating_sub(1).saturating_sub(failures)
}

/// Returns how long a job with at least [`SUSPECT_LOSSES`] runs alone, unless it is settled sooner.
pub(super) fn time_alone(losses: u32, timeout: Duration) -> Duration {
    let doubled = FIRST_TIME_ALONE * (1 << (losses - SUSPECT_LOSSES).min(MAX_DOUBLINGS));
    // `Duration::MAX` turns the timeout off, and no clock can count that far.
    if Instant::now().checked_add(timeout).is_none() {
        return doubled;
    }
    FIRST_TIME_ALONE.max(if losses >= LAST_SAFE_LOSSES { timeout } else { doubled.min(timeout) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    #[test]
    fn a_suspect_runs_alone_for_longer_after_each_loss() {
        let text = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/vectors/suspects.json")).unwrap();
        let count = |value: &Value| u32::try_from(value.as_u64().unwrap()).unwrap();
        let seconds = |value: &Value| value.as_u64().map(Duration::from_secs);
        for row in serde_json::from_str::<Vec<Value>>(&text).unwrap() {
            let losses = count_losses(count(&row["deliveries"]), count(&row["failures"]));
            let alone = (losses >= SUSPECT_LOSSES)
                .then(|| time_alone(losses, seconds(&row["timeout"]).unwrap_or(Duration::MAX)));
            assert_eq!(alone, seconds(&row["alone"]), "{row}");
        }
    }
}
