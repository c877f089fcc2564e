//! Reads the state, the result and the progress of a job, and waits for them.

use crate::backend::broken;
use crate::backend::driver::Connection;
use crate::backend::statement::Statement;
use crate::errors::Error;
use crate::job::Job;
use crate::values::outcomes::JobOutcome;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use std::marker::PhantomData;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

/// A wait asks again after a tenth of the time that it has lasted, within these bounds.
const MIN_POLL_PAUSE: Duration = Duration::from_millis(2);
const MAX_POLL_PAUSE: Duration = Duration::from_millis(250);

/// A job type whose handler returns a value. [`Worker::handle_with_result`](crate::Worker::handle_with_result) stores it.
pub trait KeepResult: Job {
    /// What the handler returns. Its JSON may have 65,536 bytes.
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// Refers to the result of the job with the id that [`enqueue`](crate::enqueue) has returned.
    fn result_of(id: Uuid) -> ResultOf<Self::Output> {
        ResultOf::new(Self::QUEUE, id)
    }
}

/// How far a job has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ResultState {
    /// Its time has not come, or it is the last job of a flow that has not finished.
    Scheduled,
    /// It waits for a worker, or for its next attempt.
    Waiting,
    /// A worker has it.
    Running,
    /// It has a [`JobOutcome`].
    Ended,
    /// The queue has no such job, or has deleted it.
    #[serde(other)]
    Unknown,
}

/// What [`ResultOf::read`] has found. A [`MemoryBackend`](crate::MemoryBackend) records no times.
#[derive(Clone, Debug, Deserialize)]
#[serde(bound = "")]
#[non_exhaustive]
pub struct JobResult<T> {
    /// How far the job has come.
    pub state: ResultState,
    /// How it has ended.
    pub outcome: Option<JobOutcome>,
    /// What its handler has returned.
    #[serde(skip)]
    pub value: Option<T>,
    /// Why the result was not stored, or is no `T`.
    pub result_error: Option<String>,
    /// The last value of [`Context::progress`](crate::Context::progress).
    pub progress: Option<serde_json::Value>,
    /// The error of the last failed attempt.
    pub error: Option<String>,
    /// The number of attempts. Of a completed job without a result, neither this nor its start and end are known.
    pub attempts: Option<u32>,
    /// When it was enqueued.
    #[serde(default, deserialize_with = "time")]
    pub enqueued_at: Option<SystemTime>,
    /// When it was started.
    #[serde(default, deserialize_with = "time")]
    pub started_at: Option<SystemTime>,
    /// When it has ended.
    #[serde(default, deserialize_with = "time")]
    pub ended_at: Option<SystemTime>,
    /// Who has cancelled or skipped it.
    pub ended_by: Option<String>,
    result_text: Option<String>,
}

/// Reads seconds since 1970.
pub(crate) fn time<'de, D: Deserializer<'de>>(json: D) -> Result<Option<SystemTime>, D::Error> {
    let seconds = Option::<f64>::deserialize(json)?;
    Ok(seconds.and_then(|seconds| UNIX_EPOCH.checked_add(Duration::try_from_secs_f64(seconds).ok()?)))
}

impl<T: DeserializeOwned> JobResult<T> {
    pub(crate) fn parse(json: &str) -> Result<Self, Error> {
        let mut job: Self = serde_json::from_str(json).map_err(broken)?;
        match job.result_text.take().map(|text| crate::values::floats::parse(&text)).transpose() {
            Ok(result) => job.value = result,
            // serde's text would quote the value.
            Err(_) => job.result_error = Some(format!("the result is no {}", std::any::type_name::<T>())),
        }
        Ok(job)
    }

    /// Returns what the handler has returned.
    ///
    /// # Errors
    /// Returns [`Error::NoResult`] with the reason why there is no value.
    pub fn into_value(self) -> Result<T, Error> {
        let reason = match (self.outcome, self.value, self.result_error) {
            (Some(JobOutcome::Completed), Some(result), _) => return Ok(result),
            (Some(JobOutcome::Completed), None, Some(problem)) => problem,
            (Some(JobOutcome::Completed), None, None) => {
                "its worker has stored none; use Worker::handle_with_result".to_owned()
            }
            (Some(outcome), ..) => {
                format!("its outcome is {outcome:?}{}", self.error.map(|text| format!(": {text}")).unwrap_or_default())
            }
            (None, ..) if self.state != ResultState::Unknown => "it has not ended".to_owned(),
            (None, ..) => "the queue has no such job; it is not committed, or retention has deleted it".to_owned(),
        };
        Err(Error::NoResult { outcome: self.outcome, reason })
    }
}

/// Refers to a job whose result is a `T`. Reading it needs the permission `push` or `consume`, or the role
/// `queen_producer`, `queen_consumer` or `queen_viewer`.
#[derive(Clone, Debug)]
#[must_use]
pub struct ResultOf<T> {
    queue: String,
    id: Uuid,
    group: Option<String>,
    output: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned> ResultOf<T> {
    /// Refers to any job in any queue. For one without a result, let `T` be `()`. See also [`KeepResult::result_of`].
    pub fn new(queue: impl Into<String>, id: Uuid) -> Self {
        Self { queue: queue.into(), id, group: None, output: PhantomData }
    }

    /// Names the consumer group of the workers, if several read the queue.
    pub fn group(self, name: impl Into<String>) -> Self {
        Self { group: Some(name.into()), ..self }
    }

    /// Returns what is known about the job now.
    ///
    /// # Errors
    /// Returns an error if the database refuses the statement.
    pub async fn read(&self, mut connection: impl Connection) -> Result<JobResult<T>, Error> {
        JobResult::parse(&connection.run(self.statement()).await?)
    }

    /// Waits until the job has ended or is unknown, so commit the job first. With a pool, it holds no connection
    /// between its statements, which are at most 250 ms apart.
    ///
    /// # Errors
    /// Returns [`Error::WaitTimeout`], or the error of a statement.
    pub async fn wait(&self, mut connection: impl Connection, timeout: Duration) -> Result<JobResult<T>, Error> {
        let begun = Instant::now();
        loop {
            let job = JobResult::parse(&connection.run(self.statement()).await?)?;
            if matches!(job.state, ResultState::Ended | ResultState::Unknown) {
                return Ok(job);
            }
            let waited = begun.elapsed();
            if waited >= timeout {
                return Err(Error::WaitTimeout(timeout));
            }
            sleep((waited / 10).clamp(MIN_POLL_PAUSE, MAX_POLL_PAUSE).min(timeout - waited)).await;
        }
    }

    fn statement(&self) -> Statement {
        Statement::Result { queue: self.queue.clone(), message_id: self.id, group: self.group.clone() }
    }
}

/// What [`job_state`] has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum JobState {
    /// The time of [`Options::after`](crate::Options::after) or [`Options::at`](crate::Options::at) has not come.
    Scheduled,
    /// The job waits for a worker, or for its next attempt.
    Waiting,
    /// A worker has the job.
    Running,
    /// The job is done.
    Done,
    /// The job is a dead letter.
    Dead,
    /// The queue has no such job, or has deleted it.
    Unknown,
}

/// Returns the state of the job with the id that [`enqueue`](crate::enqueue) has returned. Needs the permission `push`
/// or `consume`, or the role `queen_producer` or `queen_viewer`.
/// Queue and consumer group are those of [`cancel`](crate::cancel).
///
/// ```
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Serialize, Deserialize)] struct Greet { name: String }
/// # impl queen_jobs::Job for Greet { const NAME: &'static str = "greet"; const QUEUE: &'static str = "greetings"; }
/// use queen_jobs::{Job, JobState, enqueue, job_state};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), queen_jobs::Error> {
/// # let database = queen_jobs::MemoryBackend::new();
/// let id = enqueue(&database, &Greet { name: "Ada".into() }).await?;
/// assert_eq!(job_state(&database, Greet::QUEUE, id).await?, JobState::Waiting);
/// # Ok(()) }
/// ```
///
/// # Errors
/// Returns an error if the database refuses the statement.
pub async fn job_state(mut connection: impl Connection, queue: &str, id: Uuid) -> Result<JobState, Error> {
    let state = connection.run(Statement::State { queue: queue.to_owned(), message_id: id }).await?;
    Ok(match state.as_str() {
        "scheduled" => JobState::Scheduled,
        "waiting" => JobState::Waiting,
        "running" => JobState::Running,
        "done" => JobState::Done,
        "dead" => JobState::Dead,
        _ => JobState::Unknown,
    })
}
