//! How attempts, jobs and the members of a flow end.

use serde::{Deserialize, Serialize};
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
    /// The worker has dropped the handler, because the job's lease has ended, or because the worker has stopped. Or the
    /// handler has returned after it was [told to stop](crate::Context::cancelled). The job runs again.
    Dropped,
}

/// How a job has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum JobOutcome {
    /// Its handler has succeeded.
    Completed,
    /// It was cancelled.
    Cancelled,
    /// Its consumer group has skipped it.
    Skipped,
    /// Its time was over before it could run.
    Expired,
    /// It is a dead letter.
    Dead,
    /// queen does not know how.
    #[serde(other)]
    Settled,
}

/// How many members a flow has, and how many of them have each [`JobOutcome`](crate::JobOutcome).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[allow(missing_docs, reason = "JobOutcome explains the names")]
pub struct FlowCounts {
    pub total: u64,
    pub completed: u64,
    pub dead: u64,
    pub cancelled: u64,
    pub skipped: u64,
    pub expired: u64,
    pub settled: u64,
}
