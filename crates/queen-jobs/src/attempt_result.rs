//! What hooks learn about an attempt that has ended.

use std::time::Duration;
use uuid::Uuid;

/// An attempt that has ended. [`Worker::on_attempt`](crate::Worker::on_attempt) and
/// [`hooks::after_attempt`](crate::hooks::after_attempt) get it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Attempt {
    /// The id of the job.
    pub job_id: Uuid,
    /// The name of the job type.
    pub job_type: String,
    /// The queue of the job.
    pub queue: String,
    /// The number of the attempt, from 1.
    pub attempt: u32,
    /// What has become of the job.
    pub result: AttemptResult,
    /// Why the job was not done, or `None` if it was.
    pub error: Option<String>,
    /// The time that the handler has taken.
    pub duration: Duration,
    /// The time from the push of the job to this attempt, including the pauses after earlier attempts.
    pub waited: Duration,
}

/// What has become of a job after an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AttemptResult {
    /// The job is done. If its handler has called [`Context::complete`](crate::Context::complete) and did not commit,
    /// another result follows for the same attempt.
    Done,
    /// The attempt has failed, and the job is tried again.
    Retried,
    /// The handler has deferred the job, or the job waits for a worker that can run it.
    Deferred,
    /// The job becomes a dead letter.
    Dead,
    /// The worker has dropped the handler, because the job's lease has ended, or because the worker has stopped. The job
    /// runs again.
    Dropped,
}
