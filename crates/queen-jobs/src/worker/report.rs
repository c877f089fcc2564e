//! Reports the attempts of a worker to its hooks, and counts them.

use super::Worker;
use super::attempt_end::End;
use crate::common::log::Escaped;
use crate::context::Context;
use crate::hooks;
use crate::values::outcomes::{Attempt, AttemptResult};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// The number of results in [`AttemptResult`].
const RESULTS: usize = AttemptResult::Dropped as usize + 1;

/// Counts the attempts of a worker. [`Worker::stats`] returns it.
#[derive(Clone, Debug, Default)]
pub struct Stats(Arc<(AtomicU64, [AtomicU64; RESULTS])>);

impl Stats {
    /// Returns the number of jobs that are running now.
    pub fn running(&self) -> u64 {
        self.0.0.load(Relaxed)
    }

    /// Returns how many attempts have ended with this result since the worker has started.
    pub fn ended(&self, result: AttemptResult) -> u64 {
        self.0.1[result as usize].load(Relaxed)
    }
}

/// A running attempt. Dropping it reports the attempt, so the report is also made if the handler is dropped.
pub(super) struct Report<'a> {
    worker: &'a Worker,
    context: &'a Context,
    started: Instant,
    attempt: Attempt,
}

impl<'a> Report<'a> {
    pub fn start(worker: &'a Worker, context: &'a Context, waited: Duration) -> Self {
        worker.stats.0.0.fetch_add(1, Relaxed);
        let attempt = Attempt {
            job_id: context.job_id(),
            job_type: context.job_type().to_owned(),
            queue: context.queue().to_owned(),
            attempt: context.attempt(),
            result: AttemptResult::Dropped,
            error: None,
            duration: Duration::ZERO,
            waited,
        };
        Self { worker, context, started: Instant::now(), attempt }
    }

    pub fn end(mut self, end: &End) {
        self.attempt.result = end.hooks;
        self.attempt.error = end.settlement.reason().map(str::to_owned);
    }
}

impl Drop for Report<'_> {
    fn drop(&mut self) {
        if self.attempt.result != AttemptResult::Done && !self.context.delivery().may_be_completed() {
            self.context.delivery().record_failure();
        }
        self.attempt.duration = self.started.elapsed();
        self.worker.stats.0.0.fetch_sub(1, Relaxed);
        self.worker.stats.0.1[self.attempt.result as usize].fetch_add(1, Relaxed);
        for hook in &self.worker.on_attempt {
            call_hook(|| hook(&self.attempt));
        }
        for hook in hooks::after_attempts() {
            call_hook(|| hook(&self.context.for_hook(), &self.attempt));
        }
    }
}

/// A panic of the hook would leave the job unsettled.
fn call_hook(hook: impl FnOnce()) {
    if let Err(panic) = crate::common::panic::catch(hook) {
        tracing::error!(parent: None, "the function for attempts has failed: {}", Escaped(&panic.to_string()));
    }
}
