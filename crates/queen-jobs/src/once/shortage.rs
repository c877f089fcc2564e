//! Keeps jobs that get no connection from crowding out a worker's other jobs.
//!
//! The worker cannot tell two cases apart, so it serves both. If its own pool is broken, other workers can run the jobs,
//! so it offers them with a short pause. If one tenant's database is broken, nobody can, so the pauses grow.

use std::time::Duration;
use tokio::time::Instant;

/// The pause of a job that is offered to other workers. This worker rests meanwhile.
pub(crate) const OFFER_PAUSE: Duration = Duration::from_secs(1);
/// Jobs are offered for `OFFER_TIME` in each `OFFER_INTERVAL`.
const OFFER_TIME: Duration = Duration::from_secs(5);
const OFFER_INTERVAL: Duration = Duration::from_secs(60);
const MIN_PAUSE: Duration = Duration::from_secs(20);
const MAX_PAUSE: Duration = Duration::from_secs(300);
const MEMORY: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(super) struct Shortage {
    offered_at: Option<Instant>,
    due_at: Option<Instant>,
}

impl Shortage {
    /// The success of other jobs does not end it, because one source may serve many tenants.
    pub fn lasts(&self) -> bool {
        self.due_at.is_some_and(|time| time.elapsed() < MEMORY)
    }

    /// Returns the pause of a job that is given back. Such jobs get about half of the worker slots' time at most.
    pub fn pause_after(&mut self, waited: Duration, concurrency: usize) -> Duration {
        let now = Instant::now();
        let backlog = self.due_at.map_or(Duration::ZERO, |time| time.saturating_duration_since(now));
        let pause = (backlog + (2 * waited).div_f64(concurrency.max(1) as f64)).min(MAX_PAUSE);
        let offered_at = self.offered_at.filter(|time| now < *time + OFFER_INTERVAL).unwrap_or(now);
        (self.offered_at, self.due_at) = (Some(offered_at), Some(now + pause));
        if now < offered_at + OFFER_TIME { OFFER_PAUSE } else { pause.max(MIN_PAUSE) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn jobs_are_offered_once_a_minute_and_otherwise_make_room() {
        let text = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/vectors/shortages.json")).unwrap();
        let vectors: Value = serde_json::from_str(&text).unwrap();
        let seconds = |value: &Value| Duration::from_secs(value.as_u64().unwrap());
        for row in vectors["cases"].as_array().unwrap() {
            let mut shortage = Shortage::default();
            let begun = Instant::now();
            let concurrency = row["concurrency"].as_u64().unwrap().try_into().unwrap();
            for (job, pause) in row["jobs"].as_array().unwrap().iter().zip(row["pauses"].as_array().unwrap()) {
                advance(seconds(&job[0]) - begun.elapsed()).await;
                let pause = if pause == "offer" { &vectors["offer"]["pause"] } else { pause };
                assert_eq!(shortage.pause_after(seconds(&job[1]), concurrency), seconds(pause), "{row}");
                assert!(shortage.lasts());
            }
            advance(seconds(&row["ends_at"]) - begun.elapsed() - Duration::from_secs(1)).await;
            assert!(shortage.lasts(), "{row}");
            advance(Duration::from_secs(1)).await;
            assert!(!shortage.lasts(), "{row}");
        }
    }
}
