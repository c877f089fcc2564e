//! Keeps a backlog of batches whole while their handler's target is down.
//!
//! A failed batch is split, to find its bad event. If more batches fail before any event has ended, an outage is the likelier
//! cause, so they come again whole. Now and then another one is split, because the single events may have gone to other
//! processes.
//!
//! Scattered bad events also fail several batches in a row. Then the single events succeed, and for the next minute that
//! many failed batches, and some more, are all split. An outage during that minute shows in single events that all fail.

use crate::backend::settlement::Settlement;
use crate::common::lock;
use std::any::TypeId;
use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::Instant;

const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(60);
const PAUSES_BETWEEN_SPLITS: u32 = 4;
const SCATTERED_TIME: Duration = Duration::from_secs(60);
const SPARE_SPLITS: u64 = 32;
const FAILED_EVENTS_OF_OUTAGE: u64 = 10;

struct Outage {
    pause: Duration,
    split_at: Instant,
}

#[derive(Default)]
struct History {
    /// `None` if an event has ended since the last failed batch.
    outage: Option<Outage>,
    /// Since a single event has succeeded.
    failed_batches: u64,
    /// The same for single events in their first attempt. Later attempts of bad events say nothing about the target.
    failed_events: u64,
    allowed_splits: u64,
    allowed_at: Option<Instant>,
}

impl History {
    fn splits_in_a_row(&self) -> u64 {
        let is_recent = self.allowed_at.is_some_and(|at| at.elapsed() < SCATTERED_TIME);
        if is_recent && self.failed_events < FAILED_EVENTS_OF_OUTAGE { self.allowed_splits } else { 0 }
    }

    fn note_single_success(&mut self) {
        if self.failed_batches > 1 && self.failed_events < FAILED_EVENTS_OF_OUTAGE {
            self.allowed_splits = self.splits_in_a_row().max(self.failed_batches + SPARE_SPLITS);
            self.allowed_at = Some(Instant::now());
        }
        self.failed_batches = 0;
        self.failed_events = 0;
    }

    /// Returns the pause after which it comes again whole, or `None` to split it.
    fn note_failed_batch(&mut self) -> Option<Duration> {
        self.failed_batches += 1;
        if self.failed_batches <= self.splits_in_a_row() {
            return None;
        }
        let pause = match self.outage {
            Some(Outage { pause, split_at }) if split_at.elapsed() < PAUSES_BETWEEN_SPLITS * pause => {
                return Some(pause);
            }
            Some(Outage { pause, .. }) => MAX_PAUSE.min(2 * pause),
            None => FIRST_PAUSE,
        };
        self.outage = Some(Outage { pause, split_at: Instant::now() });
        None
    }
}

/// Knows how the last calls of a worker's handlers have ended.
#[derive(Default)]
pub(crate) struct Outages(Mutex<HashMap<TypeId, History>>);

impl Outages {
    /// Notes the result of a call. Returns another one for a failed batch that must stay whole.
    pub fn judge(&self, handler: TypeId, settlement: Settlement, attempt: u32, is_batch: bool) -> Settlement {
        let mut by_handler = lock(&self.0);
        if is_batch {
            by_handler.entry(handler).or_default();
        }
        let Some(history) = by_handler.get_mut(&handler) else { return settlement };
        let has_succeeded =
            matches!(settlement, Settlement::Completed | Settlement::Committed | Settlement::CompletedByHandler(_));
        if has_succeeded || matches!(settlement, Settlement::Dead(_)) {
            history.outage = None;
        }
        match &settlement {
            Settlement::Retried { error, cause, .. } if is_batch => {
                if let Some(after) = history.note_failed_batch() {
                    return Settlement::BatchRepeated { after, error: error.clone(), cause: cause.clone() };
                }
            }
            Settlement::Retried { .. } | Settlement::Dead(_) if !is_batch && attempt == 1 => history.failed_events += 1,
            _ if has_succeeded && !is_batch => history.note_single_success(),
            _ => {}
        }
        settlement
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    #[tokio::test(start_paused = true)]
    async fn only_an_outage_keeps_failed_batches_whole() {
        let vectors: Vec<Value> = serde_json::from_str(include_str!("../../vectors/outages.json")).unwrap();
        for vector in vectors {
            let outages = Outages::default();
            for call in vector["calls"].as_array().unwrap() {
                let number = |name: &str, default| call[name].as_u64().unwrap_or(default);
                tokio::time::advance(Duration::from_secs(number("after", 0))).await;
                let alone = match call["outcome"].as_str().unwrap() {
                    "done" => Settlement::Completed,
                    "dead" => Settlement::committed_early(),
                    _ => Settlement::Retried {
                        after: FIRST_PAUSE,
                        error: "".into(),
                        cause: Default::default(),
                        job: "".into(),
                        traceback: None,
                    },
                };
                let attempt = number("attempt", 1).try_into().unwrap();
                for _ in 0..number("times", 1) {
                    let pause = match outages.judge(TypeId::of::<()>(), alone.clone(), attempt, call["of"] == "batch") {
                        Settlement::BatchRepeated { after, .. } => Some(after.as_secs()),
                        _ => None,
                    };
                    assert_eq!(pause, call["pause"].as_u64(), "{}: {call}", vector["title"]);
                }
            }
        }
    }
}
