//! Helps to test jobs, with and without a database.

pub(crate) mod memory;
#[cfg(any(feature = "tokio-postgres", feature = "sqlx"))]
mod run_all;

use crate::worker::Worker;
use memory::{AttemptLog, MemoryBackend};
#[cfg(any(feature = "tokio-postgres", feature = "sqlx"))]
pub use run_all::run_all;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

const STEP: Duration = Duration::from_millis(10);
const PATIENCE: Duration = Duration::from_secs(10);

/// A running worker on a [`MemoryBackend`], also that of a [`Subscriber`](crate::Subscriber).
///
/// A handler of [`once`](crate::once) runs in a transaction of its pool, which is committed. That database does not need
/// queen. Do not pause tokio's clock then, because the pool's timeouts would pass at once.
///
/// ```
/// use queen_jobs::testing::Harness;
/// use queen_jobs::{Job, JobError, Worker, enqueue};
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Serialize, Deserialize)] struct Greet { name: String }
/// # impl Job for Greet { const NAME: &'static str = "greet"; const QUEUE: &'static str = "greetings"; }
///
/// async fn greet(job: Greet) -> Result<(), JobError> {
///     if job.name.is_empty() { Err(JobError::fatal("the name is empty")) } else { Ok(()) }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), queen_jobs::Error> {
/// let harness = Harness::start(Worker::new().handle(greet));
/// enqueue(&harness.backend, &Greet { name: String::new() }).await?;
/// harness.wait_for("the dead letter", || !harness.backend.dead_letters("greetings").is_empty()).await;
/// # Ok(()) }
/// ```
pub struct Harness {
    /// The backend of the worker.
    pub backend: MemoryBackend,
    /// The attempts of all jobs.
    pub log: AttemptLog,
    worker: JoinHandle<()>,
}

impl Harness {
    /// Starts the worker. It stops when the harness is dropped.
    ///
    /// The worker panics in its own task if it is configured wrongly, and [`Self::wait_for`] then panics, too.
    pub fn start(worker: Worker) -> Self {
        let backend = MemoryBackend::new();
        let run = worker.run_until(backend.clone(), std::future::pending::<()>());
        let worker = tokio::spawn(async move {
            if let Err(error) = run.await {
                panic!("{error}");
            }
        });
        Self { log: AttemptLog(backend.clone()), backend, worker }
    }

    /// Waits until the condition is true, which it checks every 10 ms. `what` describes the condition for the error text.
    ///
    /// With a paused clock, these steps cover about an hour in 10 real seconds. After that, they grow while no job runs.
    /// To skip a long time quickly, call `tokio::time::sleep` first.
    ///
    /// # Panics
    /// Panics if the condition is not true after 10 real seconds, or 20 with a paused clock.
    pub async fn wait_for(&self, what: &str, condition: impl Fn() -> bool) {
        let started = Instant::now();
        let started_for_tokio = tokio::time::Instant::now();
        let mut last_change = started_for_tokio;
        while !condition() {
            assert!(!self.worker.is_finished(), "the worker has ended while the test waited for {what}");
            let skipped = started_for_tokio.elapsed().saturating_sub(started.elapsed());
            let limit = if skipped > PATIENCE { 2 * PATIENCE } else { PATIENCE };
            assert!(started.elapsed() < limit, "the test has waited for {what} in vain");
            // Steps are short at first, and during and just after an attempt, so that the condition misses no brief state.
            if started.elapsed() < PATIENCE || self.backend.has_running_jobs() {
                last_change = tokio::time::Instant::now();
            }
            let step = (skipped / 1000).min(last_change.elapsed() / 10).max(STEP);
            let shortest_step = tokio::time::sleep(STEP);
            if tokio::time::timeout(step, self.backend.changed()).await.is_ok() {
                last_change = tokio::time::Instant::now();
                // The worker reacts to the change first.
                if step > STEP { tokio::time::sleep(STEP).await } else { shortest_step.await }
            }
        }
    }
}

impl Drop for Harness {
    fn drop(&mut self) {
        self.worker.abort();
    }
}
