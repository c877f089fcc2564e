//! What a handler can learn and do about its job.

use crate::backend::delivery::{AttemptState, MessageKey, Progress};
use crate::backend::driver::Connection;
use crate::backend::once_outcome::OnceState;
use crate::backend::progress::ProgressSender;
use crate::backend::statement::Statement;
use crate::backend::{Backend, Database};
use crate::errors::Error;
use crate::job::Job;
use crate::retry::Retry;
use crate::values::headers::{COUNTS_HEADER, Headers, ID_HEADER};
use crate::values::outcomes::FlowCounts;
use crate::values::returned::{Returned, storable};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};
use tokio::sync::watch;
use tokio::time::Instant;
use uuid::Uuid;

/// Describes the running job. A handler gets it as an argument.
#[derive(Clone)]
pub struct Context(Arc<Fields>, Receiver);

/// A hook sees a timeout or a panic in the result. If these also cancelled its context, it could take them for a shutdown.
#[derive(Clone, Copy)]
enum Receiver {
    Handler,
    Hook,
}

pub(crate) struct Fields {
    /// `None` in tests that call a handler by itself.
    pub database: Option<Database>,
    /// Only for a handler of [`once`](crate::once).
    pub once: Option<Arc<OnceState>>,
    pub group: String,
    pub key: MessageKey,
    pub job_id: Uuid,
    pub job_type: String,
    pub queue: String,
    pub correlation_id: Option<String>,
    pub attempt: u32,
    pub max_attempts: u32,
    pub deferrals: u32,
    pub keeps_result: bool,
    pub headers: Headers,
    pub age_at_start: Duration,
    pub started: Instant,
    pub progress: OnceLock<Arc<ProgressSender>>,
    pub is_stopping: watch::Receiver<bool>,
}

/// Leaves out the key and the headers, which can have personal data.
impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context")
            .field("job_id", &self.0.job_id)
            .field("job_type", &self.0.job_type)
            .field("queue", &self.0.queue)
            .field("attempt", &self.0.attempt)
            .finish_non_exhaustive()
    }
}

impl Context {
    pub(crate) fn new(fields: Fields) -> Self {
        Self(Arc::new(fields), Receiver::Handler)
    }

    pub(crate) fn for_hook(&self) -> Self {
        Self(self.0.clone(), Receiver::Hook)
    }

    /// Returns a context for a test that calls a handler by itself. [`Self::complete`] and [`Self::first_time`] then
    /// store nothing, and [`Self::first_time`] returns true in a transaction.
    pub fn for_test<J: Job>(attempt: u32) -> Self {
        Self::without_database(J::NAME, J::QUEUE, attempt, J::retry())
    }

    /// The same for the first attempt of a subscriber's handler.
    pub fn for_test_event(event_type: &str) -> Self {
        Self::without_database(event_type, "", 1, Retry::default())
    }

    fn without_database(name: &str, queue: &str, attempt: u32, retry: Retry) -> Self {
        Self::new(Fields {
            database: None,
            once: None,
            group: String::new(),
            key: MessageKey::default(),
            job_id: Uuid::nil(),
            job_type: name.to_owned(),
            queue: queue.to_owned(),
            correlation_id: None,
            attempt,
            max_attempts: retry.max_attempts(),
            deferrals: 0,
            keeps_result: false,
            headers: Headers::new(),
            age_at_start: Duration::ZERO,
            started: Instant::now(),
            progress: OnceLock::new(),
            is_stopping: watch::channel(false).1,
        })
    }

    /// Returns the id of the job, which is the same in all attempts. A replay has a new one: see [`Self::idempotency_key`].
    pub fn job_id(&self) -> Uuid {
        self.0.job_id
    }

    /// Returns a key with which another system can recognize a repeated request: the id of the first message, which
    /// retries, replays and repairs keep. All consumer groups see the same key.
    pub fn idempotency_key(&self) -> String {
        self.0.key.first_id(&self.0.headers).to_string()
    }

    /// Returns the time for which a cron schedule has planned the job, also if it runs late or is replayed.
    pub fn scheduled_for(&self) -> Option<SystemTime> {
        crate::common::cron::time_of_run(self.0.key.first_transaction_id())?.try_into().ok()
    }

    /// Describes each event that the handler of a batch has got, in the same order. It is empty for other handlers.
    pub fn batch(&self) -> Vec<BatchEvent> {
        let events = self.0.key.batch().iter().zip(self.first_ids()).map(|(event, first_id)| BatchEvent {
            id: event.message_id,
            idempotency_key: first_id.to_string(),
            key: event.key.clone(),
            event_type: event.event_type.clone(),
            headers: event.headers.clone(),
        });
        match self.once() {
            Some(once) => once.only_new(events.collect()),
            None => events.collect(),
        }
    }

    /// Returns the name of the job type, or an event's type. It is empty if the message is not a job.
    pub fn job_type(&self) -> &str {
        &self.0.job_type
    }

    /// Returns the key of a subscriber's event. For a batch, the context describes the first event, and [`Self::batch`] each.
    pub fn key(&self) -> Option<&str> {
        self.0.key.event.as_ref().map(|event| event.key.as_str())
    }

    /// Returns the queue of the job.
    pub fn queue(&self) -> &str {
        &self.0.queue
    }

    /// Returns the number of this attempt, from 1.
    pub fn attempt(&self) -> u32 {
        self.0.attempt
    }

    /// Returns how often the job is tried.
    pub fn max_attempts(&self) -> u32 {
        self.0.max_attempts
    }

    /// Returns whether the job becomes a dead letter if this attempt fails.
    pub fn is_last_attempt(&self) -> bool {
        self.0.attempt >= self.0.max_attempts
    }

    /// Returns how often the job was deferred with [`JobError::deferred`](crate::JobError::deferred).
    pub fn deferrals(&self) -> u32 {
        self.0.deferrals
    }

    /// Returns the time since the job was enqueued.
    pub fn age(&self) -> Duration {
        self.0.age_at_start + self.0.started.elapsed()
    }

    /// Returns the headers that the producer has set.
    pub fn headers(&self) -> &Headers {
        &self.0.headers
    }

    /// Returns the id with which the producer has connected the job with other work.
    pub fn correlation_id(&self) -> Option<&str> {
        self.0.correlation_id.as_deref()
    }

    /// Waits until the worker stops. The handler then has the worker's [`grace`](crate::Worker::grace) time to end.
    ///
    /// Also returns when the job's lease has ended, when the job was cancelled, and after the handler was dropped, as at its
    /// [`timeout`](crate::Worker::timeout). The worker cannot drop a thread or a task that the handler has started, so give
    /// these a clone of the context. A handler that a [hook](crate::hooks) drops is reported when the attempt has ended.
    /// No dropped handler is reported if the job is completed. If it was dropped inside [`Self::complete`], the worker first
    /// waits for the outcome of that statement. The context of a hook does not report a dropped handler.
    ///
    /// A handler that has seen this, or [`Self::is_cancelled`] as true, may have stopped early, so its `Ok` does not complete
    /// the job. The worker gives the job back, which is no attempt, and [`once`](crate::once) rolls its work back. Only a
    /// committed [`Self::complete`] stays.
    pub async fn cancelled(&self) {
        let mut is_stopping = self.0.is_stopping.clone();
        tokio::select! {
            // An error means that the worker does not exist any more, or that there was none, as in a test.
            true = async { is_stopping.wait_for(|stopping| *stopping).await.is_ok() } => self.record_told(),
            () = self.0.key.progress.wait_until(|| self.is_cancelled()) => {}
        }
    }

    /// Returns whether [`Self::cancelled`] would return immediately. Code that blocks its thread should ask from time to
    /// time, and learns here that its time limit is over. After `true`, an `Ok` does not complete the job.
    pub fn is_cancelled(&self) -> bool {
        let has_ended = match self.1 {
            Receiver::Handler => self.delivery().is_cancelled(),
            Receiver::Hook => self.delivery().is_lost(),
        };
        let is_cancelled = has_ended || *self.0.is_stopping.borrow();
        if is_cancelled {
            self.record_told();
        }
        is_cancelled
    }

    fn record_told(&self) {
        match self.1 {
            Receiver::Handler => self.delivery().record_told(),
            Receiver::Hook => self.delivery().record_hook_told(),
        }
    }

    /// Completes the job in your transaction, so that your changes and the completion are committed together. If you do
    /// not commit the transaction, the job runs again after a pause.
    ///
    /// Call it just before you commit. [`once`](crate::once) does this for you; in its handler, the call has no effect.
    ///
    /// # Errors
    /// Returns [`Error::LeaseLost`] if another worker may run the job, or if the job was cancelled. Roll back your
    /// transaction then.
    pub async fn complete(&self, connection: impl Connection) -> Result<(), Error> {
        let problem = "the handler has called Context::complete, which stores no result; use Context::complete_with";
        let lacks_result = self.0.keeps_result && self.once().is_none();
        self.acknowledge(connection, lacks_result.then(|| Returned::Problem(problem.to_owned()))).await
    }

    /// As [`Self::complete`], and stores the job's result in the same transaction. What the handler returns afterwards is
    /// not stored.
    ///
    /// # Errors
    /// Those of [`Self::complete`]. A result that is too large or no JSON is an error only for its reader.
    pub async fn complete_with(&self, connection: impl Connection, result: &impl Serialize) -> Result<(), Error> {
        self.acknowledge(connection, Some(Returned::new(result))).await
    }

    async fn acknowledge(&self, mut connection: impl Connection, result: Option<Returned>) -> Result<(), Error> {
        self.send_last_progress().await;
        if self.0.database.is_some() {
            let MessageKey { message_id, partition_id, transaction_id, lease, .. } = self.0.key.clone();
            let statement = match self.0.key.others().len() {
                0 => Statement::Complete { message_id, partition_id, transaction_id, lease, result: result.clone() },
                _ if result.is_some() => {
                    return Err(Error::Configuration("a batch of events cannot have a result".to_owned()));
                }
                others => Statement::CompleteEvents { lease, events: 1 + others },
            };
            if self.once().is_none() {
                let run = async { (connection.run(statement).await? == "true").then_some(()).ok_or(Error::LeaseLost) };
                self.delivery().complete_by(run).await?;
            }
        }
        if let Some(result) = result {
            self.delivery().keep_result(|| result);
        }
        if self.once().is_none() {
            self.delivery().enter(AttemptState::Completed);
        }
        Ok(())
    }

    /// Replaces the job's progress, which [`ResultOf::read`](crate::ResultOf::read) shows at once. It stays through
    /// retries. Of more than ten calls a second, the newest value follows within 100 ms. Returns false
    /// if the worker no longer has the job.
    ///
    /// # Errors
    /// Returns an error if the value is no JSON of at most 65,536 bytes, or if the statement fails.
    pub async fn progress(&self, progress: impl Serialize + Send) -> Result<bool, Error> {
        let json = storable(&progress).map_err(|problem| Error::Configuration(format!("the progress {problem}")))?;
        match &self.0.database {
            Some(database) => {
                self.0
                    .progress
                    .get_or_init(|| ProgressSender::new(database.0.clone(), self.0.key.clone()))
                    .set(json)
                    .await
            }
            None => Ok(true),
        }
    }

    /// Returns the flow of which the job is a member. A replay has one only if the flow waits for it.
    pub fn flow_id(&self) -> Option<Uuid> {
        Uuid::deserialize(self.0.headers.get(ID_HEADER)?).ok()
    }

    /// Returns how the members have ended, if this is the last job of a flow.
    pub fn flow_counts(&self) -> Option<FlowCounts> {
        FlowCounts::deserialize(self.0.headers.get(COUNTS_HEADER)?).ok()
    }

    /// Returns whether no committed transaction has called this for the job in this consumer group. Returns false also if
    /// a person replays a job that was done. Call it in the transaction of your changes. In a handler of
    /// [`once`](crate::once), it is always true.
    ///
    /// # Errors
    /// Returns an error if the connection is in no transaction, if the database refuses the statement, or if only some
    /// events of a batch are new. They then come again one by one.
    pub async fn first_time(&self, mut connection: impl Connection) -> Result<bool, Error> {
        if self.once().is_some() {
            return Ok(true);
        }
        if connection.commits_each_statement().await? {
            let problem = "first_time was called outside a transaction, where a retry would skip the work; pass the \
                transaction of your changes, or use queen_jobs::once";
            return Err(Error::Configuration(problem.to_owned()));
        }
        if self.0.database.is_none() {
            return Ok(true);
        }
        self.mark(&mut connection).await
    }

    async fn mark(&self, connection: &mut impl Connection) -> Result<bool, Error> {
        let Fields { key, headers, job_type, group, .. } = &*self.0;
        if let Some(event) = &key.event {
            return match connection.run(Statement::CountNew { group: group.clone(), ids: event.ids.clone() }).await? {
                new if new == "0" => Ok(false),
                new if new == event.ids.len().to_string() => Ok(true),
                _ => Err(Error::Database("some events of the batch were handled before".into())),
            };
        }
        let message_id = key.first_id(headers);
        let statement = Statement::FirstTime { consumer: job_type.clone(), group: group.clone(), message_id };
        Ok(connection.run(statement).await? == "true")
    }

    /// Stores a note about the job, beside its earlier ones. `queen.traces` and the console show it.
    ///
    /// # Errors
    /// Returns an error if the note cannot be written as JSON, or if the database refuses it.
    pub async fn note(&self, note: impl Serialize + Send) -> Result<(), Error> {
        let note = serde_json::to_string(&note).map_err(Error::Encode)?;
        match &self.0.database {
            Some(database) => database.0.note(&self.0.key, &self.0.group, note).await,
            None => Ok(()),
        }
    }

    /// The broker accepts a progress only while the job is leased.
    pub(crate) async fn send_last_progress(&self) {
        if let Some(sender) = self.0.progress.get() {
            Box::pin(sender.flush()).await;
        }
    }

    /// Keeps what the handler has returned, if its job has a result.
    pub(crate) fn keep_returned(&self, result: &impl Serialize) {
        if self.0.keeps_result {
            self.delivery().keep_result(|| Returned::new(result));
        }
    }

    pub(crate) fn once(&self) -> Option<&Arc<OnceState>> {
        self.0.once.as_ref()
    }

    /// Returns the worker's connections to PostgreSQL, which tests do not have.
    pub(crate) fn sql_broker(&self) -> Option<&Arc<dyn Backend>> {
        self.0.database.as_ref().map(|database| &database.0).filter(|broker| broker.is_postgres())
    }

    pub(crate) fn group(&self) -> &str {
        &self.0.group
    }

    /// Returns the name under which `queen.process_once` remembers the messages.
    pub(crate) fn consumer(&self) -> &str {
        if self.0.key.event.is_some() { "event" } else { self.job_type() }
    }

    /// Returns the ids that it remembers: one for a job, and one for each event of a batch.
    pub(crate) fn first_ids(&self) -> Vec<Uuid> {
        match &self.0.key.event {
            Some(event) => event.ids.clone(),
            None => vec![self.0.key.first_id(&self.0.headers)],
        }
    }

    pub(crate) fn message(&self) -> &MessageKey {
        &self.0.key
    }

    pub(crate) fn delivery(&self) -> &Progress {
        &self.0.key.progress
    }
}

/// An event of [`Context::batch`](crate::Context::batch).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BatchEvent {
    /// The id of the message. A replay has a new one.
    pub id: Uuid,
    /// See [`Context::idempotency_key`](crate::Context::idempotency_key).
    pub idempotency_key: String,
    /// The key with which the event was published.
    pub key: String,
    /// `None` if the event has no type.
    pub event_type: Option<String>,
    /// The headers that the producer has set.
    pub headers: Headers,
}
