//! One attempt under `once`: take a connection, ask what is new, call the handler, complete and commit.

use super::statements::{self, Begun, TransactionId};
use super::watchdog::{ANSWER_TIMEOUT, Watchdog};
use crate::backend::broken;
use crate::backend::delivery::AttemptState;
use crate::backend::driver::{NoConnection, PooledConnection, Query, Source, Transaction};
use crate::backend::once_outcome::{Lender, Loan, OnceState};
use crate::backend::settlement::COMMITTED_EARLY;
use crate::context::Context;
use crate::errors::{Error, JobError};
use crate::handler::{time_out, within, without_panic};
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use tracing::{Instrument, Span, info, warn};

const OTHER_TRANSACTION: &str = "QN032";
const LEASE_ENDED: &str = "QN033";
const MARKED_MEANWHILE: &str = "QN034";
const ABORTED_TRANSACTION: &str = "25P02";

const CAUGHT_ERROR: &str = "the handler has caught the error of a statement, but PostgreSQL has aborted the \
    transaction, so its work is rolled back. To go on after an error, run that statement in a savepoint";

const LEASE_NOT_FOUND: &str = "once cannot complete the job, although its lease lasts: its connection has another \
    database or tenant than the worker, the handler has settled or erased its own message, or an event of its batch \
    was cancelled or erased";

const POLL_PAUSE: Duration = Duration::from_millis(100);
/// A pool may hang in its check of a silent connection, so it is asked again after this time.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(30);
const POOL_WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// How often the worker asks about a commit whose answer is lost, while that is in progress.
const MAX_STATUS_POLLS: usize = 10;

type Running<'c> = BoxFuture<'c, Result<(), JobError>>;

/// Starts the handler with what is new.
pub(super) type Work =
    Box<dyn for<'c> FnMut(&'c mut dyn Transaction, &OnceState) -> Result<Running<'c>, JobError> + Send>;

/// Why a transaction is not known to be committed.
enum Failure {
    BeforeFinish(JobError),
    AtFinish(Error),
    /// The connection has gone silent before the finish.
    Silent,
}

struct Attempt {
    work: Work,
    context: Context,
    state: Arc<OnceState>,
    /// The id of the transaction, once `queen.begin_once` has told it.
    transaction_id: Option<TransactionId>,
}

pub(super) async fn run(
    source: Arc<dyn Source>,
    work: Work,
    context: Context,
    state: Arc<OnceState>,
) -> Result<(), JobError> {
    let mut attempt = Attempt { work, context, state, transaction_id: None };
    if let Some(lender) = attempt.state.lender.clone() {
        return attempt.run_in_test(lender).await;
    }
    loop {
        let Some(mut connection) = acquire(&*source, &attempt.context).await? else {
            return attempt.end(AttemptState::Interrupted);
        };
        let mut transaction = connection.transaction();
        if attempt.context.sql_broker().is_none() {
            return attempt.transact_without_broker(&mut *transaction).await;
        }
        let result = attempt.transact(&mut *transaction).await;
        drop(transaction);
        drop(connection);
        if matches!(result, Err(Failure::Silent)) {
            source.close_idle();
        }
        match result {
            Err(Failure::AtFinish(error)) if error.sqlstate().as_deref() == Some(MARKED_MEANWHILE) => {
                attempt.context.delivery().undo_completion();
            }
            result => return attempt.conclude(result).await,
        }
    }
}

/// Waits for a connection. Returns `None` if the worker stops before, or loses the job.
async fn acquire(source: &dyn Source, context: &Context) -> Result<Option<Box<dyn PooledConnection>>, JobError> {
    let acquiring = async {
        let mut next_warning = Instant::now();
        loop {
            let acquired = timeout(ACQUIRE_TIMEOUT, source.acquire()).await.unwrap_or_else(|_| {
                source.close_idle();
                Err(NoConnection::Busy(no_answer()))
            });
            match acquired {
                Ok(connection) => return Ok(Some(connection)),
                Err(NoConnection::Failed(error)) => return Err(failed("cannot get a connection", &error)),
                Err(NoConnection::Busy(error)) if Instant::now() >= next_warning => {
                    warn!("the job still waits for a connection of its pool: {}", error.for_log());
                    next_warning = Instant::now() + POOL_WARNING_INTERVAL;
                }
                Err(NoConnection::Busy(_)) => {}
            }
            sleep(POLL_PAUSE).await;
        }
    };
    context.delivery().stop_clock();
    let result = tokio::select! {
        biased;
        () = context.cancelled() => Ok(None),
        result = acquiring => result,
    };
    context.delivery().restart_clock();
    result
}

/// Asks with a renewal for a second, which changes no lease that lasts longer. The job shares its lease with no other.
async fn is_leased(context: &Context) -> bool {
    let Some(broker) = context.sql_broker() else { return false };
    let leases = [context.message().lease];
    broker.renew(&leases, Duration::from_secs(1)).await.is_ok_and(|leased| !leased.is_empty())
}

fn no_answer() -> Error {
    Error::Database("no answer in time".into())
}

fn failed(step: &str, error: &Error) -> JobError {
    JobError::retryable(format!("once {step}: {}", error.without_detail()))
}

/// Returns whether the server is out of reach, has no free connection, or starts or stops.
fn is_outage(error: &Error) -> bool {
    error.sqlstate().is_none_or(|state| ["08", "53", "57"].iter().any(|class| state.starts_with(class)))
}

fn cannot_begin(error: Error) -> JobError {
    let step = match error.lacks_function() {
        true => {
            "needs a pool for the queue's own database (no router), with queen 0.5 or later and the role queen_consumer"
        }
        false => "cannot begin its transaction",
    };
    failed(step, &error)
}

impl Attempt {
    async fn transact(&mut self, transaction: &mut dyn Transaction) -> Result<(), Failure> {
        let limit = self.state.time_limit;
        let delivery = self.context.message().progress.clone();
        let started = Instant::now();
        self.transaction_id = None;
        let begun = timeout(ANSWER_TIMEOUT, within(limit, &delivery, self.begin(transaction))).await;
        let id = begun.map_err(|_| Failure::Silent)?.map_err(Failure::BeforeFinish)?;
        let watchdog = Watchdog::new(self.context.sql_broker().cloned(), id.clone());
        let finish = tokio::select! {
            biased;
            finish = within(limit, &delivery, self.work_on_new(transaction, &id)) => finish.map_err(Failure::BeforeFinish)?,
            () = watchdog.silence_in_handler() => return Err(Failure::Silent),
        };
        // A handler that blocks its thread returns although its time or its lease is over.
        if let Some(limit) = limit.filter(|limit| started.elapsed() > *limit) {
            return Err(Failure::BeforeFinish(time_out(limit, &delivery)));
        }
        self.context.send_last_progress().await;
        if delivery.is_lost() {
            return Err(Failure::AtFinish(Error::LeaseLost));
        }
        // A renewal that misses the job from here on must not take it for cancelled.
        delivery.enter(AttemptState::Completed);
        let committed = tokio::select! {
            biased;
            result = transaction.commit_with(&finish) => result,
            () = sleep(limit.unwrap_or(Duration::MAX)) => Err(Error::Database("no answer within the job's time limit".into())),
            () = watchdog.silence_in_commit() => Err(no_answer()),
        };
        committed.map_err(Failure::AtFinish)?;
        watchdog.dismiss();
        Ok(())
    }

    async fn begin(&mut self, transaction: &mut dyn Transaction) -> Result<TransactionId, JobError> {
        let begun = transaction.open_with(&statements::begin(&self.context)).await.map_err(cannot_begin)?;
        let begun: Begun = serde_json::from_str(&begun).map_err(broken)?;
        self.transaction_id = Some(begun.id.clone());
        self.state.set_new(begun.is_new);
        Ok(begun.id)
    }

    /// Returns the statement that finishes the transaction.
    async fn work_on_new(&mut self, transaction: &mut dyn Transaction, id: &TransactionId) -> Result<Query, JobError> {
        let new_ids = self.state.only_new(self.context.first_ids());
        if new_ids.is_empty() {
            info!("job skipped: it was done before");
        } else {
            self.call_handler(transaction).await?;
        }
        Ok(statements::finish(&self.context, &id.transaction, &new_ids)?)
    }

    async fn call_handler(&mut self, transaction: &mut dyn Transaction) -> Result<(), JobError> {
        let running = crate::common::panic::catch(|| (self.work)(transaction, &self.state))??;
        without_panic(running).await
    }

    async fn conclude(mut self, result: Result<(), Failure>) -> Result<(), JobError> {
        let error = match result {
            Ok(()) => return self.end(AttemptState::Committed),
            Err(Failure::BeforeFinish(error)) => return self.fail_unless_committed(error).await,
            Err(Failure::AtFinish(error)) => error,
            Err(Failure::Silent) => {
                warn!("the job is interrupted: its connection to the database has gone silent");
                let is_committed = self.status().await.as_deref() == Some("committed");
                return self.end(if is_committed { AttemptState::CommittedEarly } else { AttemptState::Interrupted });
            }
        };
        match (error.sqlstate().as_deref(), &error) {
            (Some(OTHER_TRANSACTION), _) => self.end(AttemptState::CommittedEarly),
            (Some(LEASE_ENDED), _) if is_leased(&self.context).await => Err(JobError::retryable(LEASE_NOT_FOUND)),
            (Some(LEASE_ENDED), _) | (_, Error::LeaseLost) => {
                warn!("the lease of the job has ended, or the job was cancelled, so its work is rolled back");
                self.end(AttemptState::Interrupted)
            }
            (Some(ABORTED_TRANSACTION), _) => self.fail_unless_committed(JobError::retryable(CAUGHT_ERROR)).await,
            _ => self.conclude_unconfirmed(failed("cannot commit", &error)).await,
        }
    }

    async fn fail_unless_committed(mut self, error: JobError) -> Result<(), JobError> {
        match self.status().await.as_deref() {
            Some("committed") => self.end(AttemptState::CommittedEarly),
            _ => Err(error),
        }
    }

    /// The commit has failed, or its answer is lost. In both cases the worker settles the job, which the broker refuses
    /// if the job is completed. The status decides only what hooks and the log say.
    async fn conclude_unconfirmed(mut self, error: JobError) -> Result<(), JobError> {
        for _ in 0..MAX_STATUS_POLLS {
            match self.status().await.as_deref() {
                Some("committed") => return Ok(()),
                Some("aborted") => break,
                _ => sleep(POLL_PAUSE).await,
            }
        }
        Err(error)
    }

    async fn status(&mut self) -> Option<String> {
        let (broker, id) = self.context.sql_broker().zip(self.transaction_id.as_ref())?;
        // What has cut the handler's connection may have cut the worker's, which is new for the second call.
        let mut status = match id.status(&**broker).await {
            Err(_) => id.status(&**broker).await,
            status => status,
        };
        // Only this can show an early commit, so it waits for the end of an outage while the lease lasts.
        let delivery = self.context.delivery();
        let may_wait = self.state.lender.is_none() && !delivery.is_completed();
        while may_wait && status.as_ref().is_err_and(is_outage) && !delivery.is_lost() {
            sleep(POLL_PAUSE).await;
            status = id.status(&**broker).await;
        }
        status.inspect_err(|error| warn!("cannot ask whether the job has committed: {}", error.for_log())).ok()
    }

    /// Enters the last state, and returns what the hooks around the attempt see.
    fn end(self, state: AttemptState) -> Result<(), JobError> {
        if state == AttemptState::Interrupted {
            self.context.delivery().undo_completion();
        }
        self.context.delivery().enter(state);
        match state {
            AttemptState::Committed => Ok(()),
            AttemptState::CommittedEarly => Err(JobError::fatal(COMMITTED_EARLY)),
            _ => Err(JobError::deferred(Duration::ZERO, "the worker stops, or has lost the job")),
        }
    }

    /// For a test whose jobs are in memory. The last statement fails if the handler has ignored an error.
    async fn transact_without_broker(mut self, transaction: &mut dyn Transaction) -> Result<(), JobError> {
        let nothing = Query::plain("SELECT $1::text");
        transaction.open_with(&nothing).await.map_err(cannot_begin)?;
        within(self.state.time_limit, self.context.clone().delivery(), self.call_handler(transaction)).await?;
        transaction.commit_with(&nothing).await.map(drop).map_err(|error| match error.sqlstate().as_deref() {
            Some(ABORTED_TRANSACTION) => JobError::retryable(CAUGHT_ERROR),
            _ => failed("cannot commit", &error),
        })
    }

    async fn run_in_test(self, lender: Lender) -> Result<(), JobError> {
        let (sender, result) = oneshot::channel();
        let span = Span::current();
        let loan: Loan = Box::new(move |transaction| {
            Box::pin(async move { _ = sender.send(self.run_in_savepoint(transaction).instrument(span).await) })
        });
        // If the test has ended, the loan is dropped with its sender.
        _ = lender.send(loan);
        result.await?
    }

    async fn run_in_savepoint(mut self, transaction: &mut dyn Transaction) -> Result<(), JobError> {
        transaction.run_query(&Query::plain("SAVEPOINT queen_once")).await?;
        let result = self.transact(transaction).await;
        // The savepoint is gone if the handler has ended the transaction.
        if result.is_err() && transaction.run_query(&Query::plain("ROLLBACK TO queen_once")).await.is_err() {
            return self.end(AttemptState::CommittedEarly);
        }
        transaction.run_query(&Query::plain("RELEASE queen_once")).await?;
        self.conclude(result).await
    }
}
