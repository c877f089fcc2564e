//! The workers that have reported themselves to a [`MemoryBackend`](super::MemoryBackend).

use crate::backend::{Heartbeat, Refusal};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A worker that has not reported for this long counts as gone.
const SILENCE: Duration = Duration::from_secs(30);

/// The pause of a job that another worker can run, and the longest one of a job for which no worker is known.
const HANDOVER_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Workers {
    /// The last report of each worker, by name.
    reports: BTreeMap<String, (Heartbeat, Instant)>,
    first_refusals: BTreeMap<uuid::Uuid, Instant>,
}

impl Workers {
    pub fn record(&mut self, heartbeat: &Heartbeat) {
        self.reports.insert(heartbeat.worker.clone(), (heartbeat.clone(), Instant::now()));
    }

    /// Returns the result of `queen.refuse_job`.
    pub fn refuse(&mut self, refusal: &Refusal<'_>, queue: &str) -> Option<Duration> {
        let waited = self.first_refusals.entry(refusal.message.message_id).or_insert_with(Instant::now).elapsed();
        if refusal.wait != Some(Duration::ZERO) && self.have(refusal, queue) {
            return Some(HANDOVER_PAUSE);
        }
        Some(refusal.wait_or_default().saturating_sub(waited).min(MAX_PAUSE)).filter(|rest| !rest.is_zero())
    }

    fn have(&self, wanted: &Refusal<'_>, queue: &str) -> bool {
        let is_able = |one: &Heartbeat| !one.is_stopped && one.stuck < one.concurrency;
        let mut alive = self.reports.values().filter(|(one, seen)| is_able(one) && seen.elapsed() < SILENCE);
        alive.any(|(one, _)| {
            (one.worker != wanted.worker && one.group == wanted.group)
                && one.queues.iter().any(|own| own == queue)
                && wanted.job_type.is_some_and(|name| one.job_types.contains(&name))
        })
    }
}
