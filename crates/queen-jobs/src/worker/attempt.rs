//! Runs one attempt of a job.

use super::report::Report;
use super::{DeadLetter, DeadLetterCopies, Worker};
use crate::backend::{Database, Delivered};
use crate::context::{Context, Fields};
use crate::envelope::{Envelope, Origin};
use crate::panic::Panic;
use crate::policy::{Death, Outcome, Settlement, settle};
use crate::{BoxError, JobError, Retry};
use futures_util::FutureExt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::watch;
use tracing::{Instrument, debug, error, info, info_span, warn};

/// How long a job of an unknown type waits before the worker looks again whether another worker knows the type.
const UNKNOWN_JOB_PAUSE: Duration = Duration::from_secs(10);

/// What all attempts of a worker need.
pub(super) struct Shared {
    pub worker: Worker,
    /// `None` if the jobs run in the transaction of a test, which their handlers cannot use.
    pub database: Option<Database>,
    pub is_stopping: watch::Receiver<bool>,
}

impl Shared {
    /// Runs the handler for a message, and returns the result for the broker.
    pub async fn attempt(self: Arc<Self>, message: Delivered) -> Settlement {
        let origin = Origin {
            message_id: message.key.message_id,
            queue: &message.queue,
            stored_at_ms: message.stored_at_ms,
            failures: message.failures,
            deferrals: message.deferrals,
        };
        let parsed = Envelope::parse(message.body.get(), &origin);
        let is_job = parsed.is_some();
        let job = parsed.unwrap_or_else(|| Envelope::of_other(message.body.clone(), &origin));
        let span = info_span!(
            "job", job_id = %job.job_id, job_type = job.job_type, queue = job.queue, attempt = job.attempt
        );
        #[cfg(feature = "opentelemetry")]
        if let Some(headers) = &message.headers {
            crate::trace_context::connect(&span, headers, job.attempt == 1 && job.deferrals == 0);
        }
        async {
            let waited = Duration::from_millis(message.now_ms.saturating_sub(message.stored_at_ms));
            let report = Report::start(&self.worker, &job, waited);
            let retry = self.worker.handlers.get(job.job_type.as_str()).map(|one| one.retry).unwrap_or_default();
            let settlement = match is_job {
                true => self.run_handler(&job, message, &retry).await,
                false => settle(Outcome::MalformedEnvelope, job.attempt, &retry, 0.0),
            };
            let settlement = settlement.of_job(&job.job_type);
            self.log(&settlement);
            report.end(&settlement);
            if let Settlement::Dead(death) = &settlement {
                self.call_dead_letter_hook(&job, death).await;
            }
            settlement
        }
        .instrument(span)
        .await
    }

    async fn run_handler(&self, job: &Envelope, message: Delivered, retry: &Retry) -> Settlement {
        let age = Duration::from_millis(message.now_ms.saturating_sub(job.enqueued_at_ms));
        let settle = |outcome| settle(outcome, job.attempt, retry, fastrand::f64());
        let Some(job_type) = self.worker.handlers.get(job.job_type.as_str()) else {
            let wait = self.worker.unknown_jobs_wait.saturating_sub(age);
            if !wait.is_zero() {
                let reason = "no handler yet".to_owned();
                return Settlement::Deferred { after: wait.min(UNKNOWN_JOB_PAUSE), reason };
            }
            return settle(Outcome::NoHandler(job.job_type.clone()));
        };
        let context = Context::new(Fields {
            database: self.database.as_ref().map(Database::share),
            group: self.worker.group.clone(),
            headers: message.headers.unwrap_or_default(),
            age_at_start: age,
            is_stopping: self.is_stopping.clone(),
            ..Fields::of(job, message.key, retry.max_attempts())
        });
        let failed = |error: BoxError| settle(Outcome::Returned(Err(JobError::Retryable(error))));
        let attempt = async {
            match (job_type.run)(job, &context, &self.worker.states) {
                Ok(handler) => match handler.await {
                    Ok(()) if context.is_completed() => Settlement::CompletedByHandler,
                    result => settle(Outcome::Returned(result)),
                },
                Err(error) => settle(Outcome::Undecodable(error)),
            }
        };
        // Not only the handler's future may panic, but also the code that decodes the job, writes the error's text, or
        // drops the future after its timeout.
        let result = AssertUnwindSafe(async {
            let Some(timeout) = self.worker.timeout else { return attempt.await };
            let result = tokio::time::timeout(timeout, attempt).await;
            result.unwrap_or_else(|_| failed(format!("the attempt took longer than {timeout:?}").into()))
        })
        .catch_unwind()
        .await;
        if context.is_completed() {
            self.worker.has_own_leases.store(true, Relaxed);
        }
        result.unwrap_or_else(|panic| failed(Panic::new(panic).into()))
    }

    fn log(&self, settlement: &Settlement) {
        match settlement {
            Settlement::Completed | Settlement::CompletedByHandler => debug!("job done"),
            Settlement::Retried { after, error, .. } => {
                warn!(?after, "attempt failed, the job is tried again: {error}")
            }
            Settlement::Deferred { after, reason } => info!(?after, "job deferred: {reason}"),
            Settlement::Released { .. } => {}
            Settlement::Dead(death) => {
                // The error of a JSON parser can contain parts of the payload.
                let reason = if death.code == "decode_error" { "decode error" } else { &death.reason };
                match self.worker.dead_letter_copies {
                    // The user does not expect dead letters, and the queue may drop the job.
                    DeadLetterCopies::Off => warn!("job is given up: {reason}"),
                    _ => error!("job is a dead letter: {reason}"),
                }
            }
        }
    }

    async fn call_dead_letter_hook(&self, job: &Envelope, death: &Death) {
        if let Some(hook) = &self.worker.on_dead_letter {
            let dead_letter = DeadLetter { job: job.clone(), reason: death.reason.clone() };
            // The hook itself may panic, or the future that it returns.
            let call = AssertUnwindSafe(async { hook(dead_letter).await }).catch_unwind();
            if let Err(panic) = call.await.map_err(Panic::new) {
                error!("the function for dead letters failed: {panic}");
            }
        }
    }
}
