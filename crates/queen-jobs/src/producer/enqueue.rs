//! Enqueues jobs.

use super::unique::Unique;
use crate::backend::driver::Connection;
use crate::backend::statement::{Push, Statement};
use crate::errors::Error;
use crate::hooks;
use crate::job::{Job, Priority};
use crate::values::encode::{Encoded, SentAs, encode_job};
use crate::values::headers::{DEADLINE_HEADER, Headers};
use serde::Serialize;
use serde_json::value::RawValue;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use uuid::Uuid;

/// Options of [`enqueue_with`].
///
/// ```
/// use queen_jobs::Options;
/// use std::time::Duration;
///
/// let in_an_hour = Options::default().after(Duration::from_secs(3600)).unique_per_job("ada");
/// ```
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Options {
    queue: Option<String>,
    key: Option<String>,
    priority: Option<Priority>,
    after: Option<Duration>,
    at: Option<SystemTime>,
    unique: Option<Unique>,
    transaction_id: Option<String>,
    correlation_id: Option<String>,
    headers: Headers,
    flow: Option<Uuid>,
}

impl Options {
    /// Runs the job after this time.
    pub fn after(self, delay: Duration) -> Self {
        Self { after: Some(delay), at: None, ..self }
    }

    /// Runs the job at this time.
    pub fn at(self, time: SystemTime) -> Self {
        Self { at: Some(time), after: None, ..self }
    }

    /// Allows only one job of this type with this key in the queue.
    ///
    /// - While a job with the key waits, runs, or is tried again, [`enqueue_with`] stores no other one, and returns the id
    ///   of that job. If several transactions enqueue the job at the same time, only the first one to commit stores it.
    /// - With [`Self::after`] or [`Self::at`], the job replaces the scheduled job with the same key, if there is one. So if
    ///   you enqueue the job each time that a customer types a letter, it runs once, when the customer has stopped.
    ///   From its time on, it holds its key like any other job. It is then dropped only if a job with the same key and
    ///   payload waits.
    ///
    /// Of this option and the next, the last one that you call applies.
    #[doc(alias = "unique")]
    pub fn unique_per_job(self, key: impl Into<String>) -> Self {
        Self { unique: Some(Unique { text: key.into(), until: "settled" }), ..self }
    }

    /// As [`Self::unique_per_job`], but while one job runs, another one can wait. Use it for jobs that read the newest data
    /// when they start.
    pub fn unique_per_job_until_started(self, key: impl Into<String>) -> Self {
        Self { unique: Some(Unique { text: key.into(), until: "started" }), ..self }
    }

    /// Stores the job only if the queue has had no job with this id in the last hour (queue option
    /// `dedupWindowSeconds`). So a producer can safely enqueue again after a lost connection.
    pub fn transaction_id(self, id: impl Into<String>) -> Self {
        Self { transaction_id: Some(id.into()), ..self }
    }

    /// Puts the job into this queue instead of [`Job::QUEUE`]. Call [`Worker::queue`](crate::Worker::queue) with the same
    /// name.
    pub fn queue(self, name: impl Into<String>) -> Self {
        Self { queue: Some(name.into()), ..self }
    }

    /// Puts the job into the partition of the queue with this name, for example the name of a customer. Keys of
    /// [`Self::unique_per_job`] are unique in a partition.
    pub fn key(self, key: impl Into<String>) -> Self {
        Self { key: Some(key.into()), ..self }
    }

    /// Sets the priority instead of [`Job::PRIORITY`]. Only a normal job can have a [`Self::key`]. Keys of
    /// [`Self::unique_per_job`] are unique within a priority.
    pub fn priority(self, priority: Priority) -> Self {
        Self { priority: Some(priority), ..self }
    }

    /// Turns the job into a dead letter with the reason `expired` if no worker has started it before this time. This also
    /// applies to later attempts.
    pub fn deadline(self, time: SystemTime) -> Self {
        self.header(DEADLINE_HEADER, jiff::Timestamp::try_from(time).unwrap_or(jiff::Timestamp::MAX).to_string())
    }

    /// Stores an id that connects the job with other work. The library does not interpret it.
    pub fn correlation_id(self, id: impl Into<String>) -> Self {
        Self { correlation_id: Some(id.into()), ..self }
    }

    /// Makes the job a member of a flow that has not finished. It also takes the result of
    /// [`Context::flow_id`](crate::Context::flow_id).
    pub fn flow(self, flow: impl Into<Option<Uuid>>) -> Self {
        Self { flow: flow.into(), ..self }
    }

    /// Adds a header, which the handler finds in [`Context::headers`](crate::Context::headers).
    pub fn header(mut self, name: impl Into<String>, value: impl Into<serde_json::Value>) -> Self {
        self.headers.insert(name.into(), value.into());
        self
    }
}

/// Enqueues a job, and returns its id. If `connection` is in a transaction, the job exists when the transaction commits.
///
/// ```
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Serialize, Deserialize)] struct Greet { name: String }
/// # impl queen_jobs::Job for Greet { const NAME: &'static str = "greet"; const QUEUE: &'static str = "greetings"; }
/// # async fn example() -> Result<(), queen_jobs::Error> {
/// let database = queen_jobs::MemoryBackend::new();
/// let id = queen_jobs::enqueue(&database, &Greet { name: "Ada".into() }).await?;
/// # Ok(()) }
/// ```
///
/// # Errors
/// Returns [`Error::Encode`] if the job [would not arrive as it is](crate#arguments), and an error if the database refuses it.
pub async fn enqueue<J: Job + Sync>(connection: impl Connection, job: &J) -> Result<Uuid, Error> {
    enqueue_with(connection, job, Options::default()).await
}

/// What [`cancel`] has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cancelled {
    /// The job was waiting or a dead letter, and will not run.
    Waiting,
    /// The job is running. The worker drops its handler at the next renewal of its lease, after at most a third of
    /// [`Worker::lease`](crate::Worker::lease).
    Running,
    /// The job is done, or its dead letter is already discarded.
    Done,
    /// The queue has no such job.
    Unknown,
}

/// Cancels the job with the id that [`enqueue`] has returned. `queue` is [`Job::QUEUE`] or [`Options::queue`]. Needs the
/// permission `push`, or the role `queen_producer`.
///
/// Workers with a consumer group of their own ([`Worker::group`](crate::Worker::group)) still run the job, unless it is
/// scheduled ([`Options::after`], [`Options::at`]) and its time has not come. To cancel the job for such a group, call the
/// SQL function `queen.cancel` with the name of the group. If only such groups read the queue, this call fails.
///
/// ```
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Serialize, Deserialize)] struct Greet { name: String }
/// # impl queen_jobs::Job for Greet { const NAME: &'static str = "greet"; const QUEUE: &'static str = "greetings"; }
/// use queen_jobs::{Cancelled, Job, cancel, enqueue};
/// # async fn example() -> Result<(), queen_jobs::Error> {
/// # let database = queen_jobs::MemoryBackend::new();
/// let id = enqueue(&database, &Greet { name: "Ada".into() }).await?;
/// assert_eq!(cancel(&database, Greet::QUEUE, id).await?, Cancelled::Waiting);
/// # Ok(()) }
/// ```
///
/// # Errors
/// Returns an error if the database refuses the statement.
pub async fn cancel(mut connection: impl Connection, queue: &str, id: Uuid) -> Result<Cancelled, Error> {
    let result = connection.run(Statement::Cancel { queue: queue.to_owned(), message_id: id }).await?;
    Ok(match result.as_str() {
        "cancelled" => Cancelled::Waiting,
        "running" => Cancelled::Running,
        "done" => Cancelled::Done,
        _ => Cancelled::Unknown,
    })
}

/// Enqueues a job with options, and returns its id.
///
/// # Errors
/// Those of [`enqueue`], and an error if the options do not fit together.
pub async fn enqueue_with<J: Job + Sync>(
    connection: impl Connection,
    job: &J,
    options: Options,
) -> Result<Uuid, Error> {
    submit(connection, J::NAME, push(job, options, SentAs::Text)?, Statement::Push).await
}

/// Enqueues jobs with the same options in one statement, and returns their ids in the same order.
///
/// # Errors
/// Those of [`enqueue_with`]; then no job is stored. A unique key or a transaction id is refused.
pub async fn enqueue_many<J: Job + Sync>(
    connection: impl Connection,
    jobs: &[J],
    options: Options,
) -> Result<Vec<Uuid>, Error> {
    if options.unique.is_some() || options.transaction_id.is_some() {
        let problem = "with a unique key or a transaction id, only one of the jobs would be stored; use enqueue_with";
        return Err(Error::Configuration(problem.to_owned()));
    }
    enqueue_many_with(connection, jobs, |_| options.clone()).await
}

/// As [`enqueue_many`], with options for each job, such as `|job| Options::default().key(&job.customer)`.
///
/// # Errors
/// Those of [`enqueue_with`]; then no job is stored. A unique key is refused.
pub async fn enqueue_many_with<J: Job + Sync>(
    mut connection: impl Connection,
    jobs: &[J],
    mut options_of: impl FnMut(&J) -> Options,
) -> Result<Vec<Uuid>, Error> {
    let mut pushes = Vec::with_capacity(jobs.len());
    for job in jobs {
        let options = options_of(job);
        if options.unique.is_some() {
            return Err(Error::Configuration("a job with a unique key needs a call of enqueue_with".to_owned()));
        }
        pushes.push(push(job, options, SentAs::Text)?);
    }
    for push in &mut pushes {
        hooks::call_before_enqueue(J::NAME, &push.queue, &mut push.headers)?;
    }
    #[cfg(feature = "opentelemetry")]
    let spans: Vec<_> = pushes.iter_mut().map(|push| crate::opentelemetry::begin_enqueue(J::NAME, push)).collect();
    let ids = connection.run(Statement::PushMany(pushes)).await;
    let ids: Result<Vec<_>, _> = ids.and_then(|ids| ids.split_whitespace().map(parse_id).collect());
    #[cfg(feature = "opentelemetry")]
    match &ids {
        Ok(ids) => spans.iter().zip(ids).for_each(|(span, id)| crate::opentelemetry::end_enqueue(span, Ok(id))),
        Err(error) => spans.iter().for_each(|span| crate::opentelemetry::end_enqueue(span, Err(error))),
    }
    ids
}

/// Calls the hooks for a job, and stores it with a statement that returns its id.
pub(crate) async fn submit(
    mut connection: impl Connection,
    job_type: &str,
    mut push: Push,
    statement: impl FnOnce(Push) -> Statement,
) -> Result<Uuid, Error> {
    hooks::call_before_enqueue(job_type, &push.queue, &mut push.headers)?;
    #[cfg(feature = "opentelemetry")]
    let span = crate::opentelemetry::begin_enqueue(job_type, &mut push);
    let result = connection.run(statement(push)).await.and_then(|id| parse_id(&id));
    #[cfg(feature = "opentelemetry")]
    crate::opentelemetry::end_enqueue(&span, result.as_ref());
    result
}

fn parse_id(id: &str) -> Result<Uuid, Error> {
    id.parse().map_err(|_| Error::Configuration(format!("the database returned `{id}` instead of a message id")))
}

/// Returns the message for the job of a schedule.
pub(crate) fn body<J: Job>(job: &J, correlation_id: Option<String>) -> Result<Box<RawValue>, Error> {
    Ok(message(job, correlation_id, SentAs::Jsonb).map_err(Error::Encode)?.json)
}

fn message<J: Job>(job: &J, correlation_id: Option<String>, sent_as: SentAs) -> serde_json::Result<Encoded> {
    #[derive(Serialize)]
    struct Body<'a> {
        job_type: &'static str,
        payload: &'a RawValue,
        #[serde(skip_serializing_if = "Option::is_none")]
        correlation_id: Option<String>,
    }
    let payload = encode_job(job, sent_as)?;
    let json = serde_json::value::to_raw_value(&Body { job_type: J::NAME, payload: &payload.json, correlation_id })?;
    Ok(Encoded { json, ..payload })
}

pub(crate) fn push<J: Job>(job: &J, options: Options, sent_as: SentAs) -> Result<Push, Error> {
    let partition = match (options.key, options.priority.unwrap_or(J::PRIORITY).partition()) {
        (Some(_), Some(_)) => {
            let problem = "a job with Options::key cannot be urgent or low; leave out the key, or set Priority::Normal";
            return Err(Error::Configuration(problem.to_owned()));
        }
        (key, reserved) => key.or(reserved.map(str::to_owned)),
    };
    let seconds = |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    let Encoded { json: body, needs_jsonb } = message(job, options.correlation_id, sent_as).map_err(Error::Encode)?;
    let mut push = Push {
        queue: options.queue.unwrap_or_else(|| J::QUEUE.to_owned()),
        partition,
        body,
        needs_jsonb,
        headers: options.headers,
        delay: options.after.map(|delay| delay.as_secs_f64()),
        deliver_at: options.at.map(seconds),
        timer_key: None,
        transaction_id: options.transaction_id,
        unique_until: None,
        flow: options.flow,
    };
    if let Some(unique) = options.unique {
        unique.apply(J::NAME, &mut push)?;
    }
    Ok(push)
}
