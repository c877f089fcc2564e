//! One attempt under `once`: take a connection, ask what is new, call the handler, complete and commit.

use super::pool::{Borrower, Pool, no_answer};
use super::statements::{self, Begun, TransactionId};
use super::supervisor::Supervisor;
use super::watchdog::{ANSWER_TIMEOUT, Watchdog};
use crate::backend::delivery::AttemptState;
use crate::backend::driver::{NoConnection, PooledConnection, Query, Transaction};
use crate::backend::once_outcome::{Lender, Loan, OnceState};
use crate::backend::settlement::COMMITTED_EARLY;
use crate::backend::{POOLER_ADVICE, broken};
use crate::common::lock;
use crate::context::Context;
use crate::errors::{Error, JobError};
use crate::handler::{within, without_panic};
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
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

const NOTHING: &str = "SELECT $1::text";

const POLL_PAUSE: Duration = Duration::from_millis(100);
const SILENCE_WARNING_INTERVAL: Duration = Duration::from_secs(60);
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
    /// The handler was not called: the worker stops, has lost the job, or gets no connection.
    NotBegun,
    /// The handler has returned after it was told to stop, so it may have done only a part of its work.
    StoppedEarly,
}

pub(super) struct Attempt {
    work: Work,
    context: Context,
    state: Arc<OnceState>,
    supervisor: Arc<Supervisor>,
    /// Whether the finish was ever refused after this handler. Only then does it pay for the statements that switch roles.
    changes_role: Arc<AtomicBool>,
    has_switched_role: bool,
    /// The id of the transaction, once `queen.begin_once` has told it.
    transaction_id: Option<TransactionId>,
}

async fn acquire(
    borrower: &mut Borrower<'_>,
    context: &Context,
    supervisor: &Supervisor,
) -> Result<Box<dyn PooledConnection>, Failure> {
    loop {
        let answer = tokio::select! {
            biased;
            () = context.cancelled() => return Err(Failure::NotBegun),
            answer = borrower.ask() => answer,
        };
        match answer {
            Some(Ok(connection)) => return Ok(connection),
            Some(Err(NoConnection::Busy(error))) => borrower.note_busy(&error),
            // A test whose jobs are in memory has no other worker to hope for.
            Some(Err(NoConnection::Refused(error))) if context.sql_broker().is_some() => {
                borrower.is_impatient = lock(&supervisor.shortage).lasts();
                borrower.note_refused(&error);
            }
            Some(Err(NoConnection::Refused(error) | NoConnection::Failed(error))) => {
                return Err(Failure::BeforeFinish(failed("cannot get a connection", &error)));
            }
            None => {
                let pause = lock(&supervisor.shortage).pause_after(borrower.waited_in_vain(), supervisor.concurrency);
                _ = context.delivery().pause_without_connection.set(pause);
                return Err(Failure::NotBegun);
            }
        }
    }
}

/// Asks with a renewal for a second, which changes no lease that lasts longer. The job shares its lease with no other.
async fn is_leased(context: &Context) -> bool {
    let Some(broker) = context.sql_broker() else { return false };
    let leases = [context.message().lease];
    broker.renew(&leases, Duration::from_secs(1)).await.is_ok_and(|leased| !leased.is_empty())
}

fn failed(step: &str, error: &Error) -> JobError {
    JobError::retryable(format!("once {step}: {}", error.without_detail()))
}

fn cannot_begin(error: Error) -> JobError {
    let step = match error.is_function_missing() || error.is_function_forbidden() {
        true => "needs a pool for the queue's own database, with the role queen_service or queen_consumer",
        false => "cannot begin its transaction",
    };
    failed(step, &error)
}

impl Attempt {
    pub fn new(
        work: Work,
        context: Context,
        supervisor: Arc<Supervisor>,
        changes_role: Arc<AtomicBool>,
    ) -> Option<Self> {
        let state = context.once()?.clone();
        Some(Self { work, context, state, supervisor, changes_role, has_switched_role: false, transaction_id: None })
    }

    pub async fn run(mut self, pool: Arc<Pool>) -> Result<(), JobError> {
        if let Some(lender) = self.state.lender.clone() {
            return self.run_in_test(lender).await;
        }
        self.supervisor.watch(&pool);
        loop {
            match self.borrow_and_transact(&pool).await {
                Ok(()) if self.context.sql_broker().is_none() => return Ok(()),
                Err(Failure::AtFinish(error)) if error.sqlstate().as_deref() == Some(MARKED_MEANWHILE) => {
                    self.context.delivery().undo_completion();
                }
                result => return self.conclude(result).await,
            }
        }
    }

    /// Tries connections until one begins a transaction. The time limit starts only then.
    async fn borrow_and_transact(&mut self, pool: &Pool) -> Result<(), Failure> {
        let delivery = self.context.message().progress.clone();
        let mut borrower = Borrower::new(pool, delivery.clone());
        // For a test whose jobs are in memory, the pool's database need not have queen.
        let has_broker = self.context.sql_broker().is_some();
        let first = if has_broker { statements::begin(&self.context) } else { Query::plain(NOTHING) };
        self.transaction_id = None;
        delivery.stop_clock();
        loop {
            let mut connection = acquire(&mut borrower, &self.context, &self.supervisor).await?;
            let mut transaction = connection.transaction();
            let begun = timeout(ANSWER_TIMEOUT, transaction.open_with(&first)).await.unwrap_or_else(|_| {
                self.warn_of_silent_begin(pool);
                Err(no_answer())
            });
            let begun = match begun {
                Ok(begun) => begun,
                Err(error) if error.is_outage() => {
                    borrower.note_stale(&error);
                    continue;
                }
                Err(error) => return Err(Failure::BeforeFinish(cannot_begin(error))),
            };
            borrower.hold(self.state.time_limit);
            delivery.restart_clock();
            let result = match has_broker {
                true => self.transact(&mut *transaction, &begun).await,
                false => self.transact_without_broker(&mut *transaction).await,
            };
            match &result {
                Err(Failure::Silent) => pool.source.close_idle(),
                Err(Failure::BeforeFinish(error)) => borrower.note_handler_error(error),
                _ => {}
            }
            return result;
        }
    }

    fn warn_of_silent_begin(&self, pool: &Pool) {
        if pool.silence_warning.allows(SILENCE_WARNING_INTERVAL) {
            let has_pooler = self.context.sql_broker().and_then(|broker| broker.link().has_pooler) == Some(true);
            let doubt = if has_pooler { "" } else { "Check the network, and whether the pool uses a pooler. " };
            warn!(
                "a connection of the pool has gone silent at BEGIN, so the job tries another. {doubt}{POOLER_ADVICE}"
            );
        }
    }

    /// Goes on after the first statement, whose result is `begun`.
    async fn transact(&mut self, transaction: &mut dyn Transaction, begun: &str) -> Result<(), Failure> {
        let limit = self.state.time_limit;
        let delivery = self.context.message().progress.clone();
        let Begun { id, is_new, role } =
            serde_json::from_str(begun).map_err(|error| Failure::BeforeFinish(broken(error).into()))?;
        self.transaction_id = Some(id.clone());
        self.state.set_new(is_new);
        let watchdog = Watchdog::new(&self.context, id.clone(), self.supervisor.transactions.clone());
        let finish = tokio::select! {
            biased;
            finish = within(limit, &delivery, self.work_on_new(transaction, &id)) => finish.map_err(Failure::BeforeFinish)?,
            () = watchdog.silence_in_handler() => return Err(Failure::Silent),
        };
        self.context.send_last_progress().await;
        if delivery.is_lost() {
            return Err(Failure::AtFinish(Error::LeaseLost));
        }
        if delivery.was_told() {
            return Err(Failure::StoppedEarly);
        }
        // A renewal that misses the job from here on must not take it for cancelled.
        delivery.enter(AttemptState::Completed);
        watchdog.note_commit();
        let committed = tokio::select! {
            biased;
            result = self.commit(transaction, &finish, role) => result,
            () = sleep(limit.unwrap_or(Duration::MAX)) => Err(Error::Database("no answer within the job's time limit".into())),
            () = watchdog.silence_in_commit() => Err(no_answer()),
        };
        committed.map_err(Failure::AtFinish)?;
        watchdog.dismiss();
        Ok(())
    }

    /// After `SET LOCAL ROLE`, the finish needs the role of the BEGIN, and deferred triggers need that of the handler.
    async fn commit(&mut self, transaction: &mut dyn Transaction, finish: &Query, role: String) -> Result<(), Error> {
        let is_test = self.state.lender.is_some();
        self.has_switched_role = is_test || self.changes_role.load(Relaxed);
        if !self.has_switched_role {
            return transaction.commit_with(finish).await.map(drop);
        }
        let role_of_handler = transaction.run_query(&statements::switch_role(role)).await?;
        transaction.run_query(finish).await?;
        // The transaction of a test goes on, with its own role.
        if !is_test {
            transaction.commit_with(&statements::switch_role(role_of_handler)).await?;
        }
        Ok(())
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

    async fn conclude(self, result: Result<(), Failure>) -> Result<(), JobError> {
        let error = match result {
            Ok(()) => return self.end(AttemptState::Committed),
            Err(Failure::BeforeFinish(error)) => return self.fail_unless_committed(error).await,
            Err(Failure::AtFinish(error)) => error,
            Err(Failure::Silent) => {
                warn!("the job is interrupted: its connection to the database has gone silent");
                return self.give_back_unless_committed().await;
            }
            Err(Failure::StoppedEarly) => return self.give_back_unless_committed().await,
            Err(Failure::NotBegun) => return self.end(AttemptState::Interrupted),
        };
        match (error.sqlstate().as_deref(), &error) {
            (Some(OTHER_TRANSACTION), _) => self.end(AttemptState::CommittedEarly),
            (Some(LEASE_ENDED), _) if is_leased(&self.context).await => Err(JobError::retryable(LEASE_NOT_FOUND)),
            (Some(LEASE_ENDED), _) | (_, Error::LeaseLost) => {
                warn!("the lease of the job has ended, or the job was cancelled, so its work is rolled back");
                self.end(AttemptState::Interrupted)
            }
            (Some(ABORTED_TRANSACTION), _) => self.fail_unless_committed(JobError::retryable(CAUGHT_ERROR)).await,
            _ if error.is_permission_denied() && !self.has_switched_role => {
                info!("the handler seems to change its role, so the job runs again without using an attempt");
                self.changes_role.store(true, Relaxed);
                self.give_back_unless_committed().await
            }
            _ => self.conclude_unconfirmed(failed("cannot commit", &error)).await,
        }
    }

    async fn give_back_unless_committed(mut self) -> Result<(), JobError> {
        let is_committed = self.status().await.as_deref() == Some("committed");
        self.end(if is_committed { AttemptState::CommittedEarly } else { AttemptState::Interrupted })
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
        while may_wait && status.as_ref().is_err_and(Error::is_outage) && !delivery.is_lost() {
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
    async fn transact_without_broker(&mut self, transaction: &mut dyn Transaction) -> Result<(), Failure> {
        let delivery = self.context.message().progress.clone();
        within(self.state.time_limit, &delivery, self.call_handler(transaction))
            .await
            .map_err(Failure::BeforeFinish)?;
        if delivery.was_told() {
            return Err(Failure::StoppedEarly);
        }
        transaction.commit_with(&Query::plain(NOTHING)).await.map_err(|error| {
            Failure::BeforeFinish(match error.sqlstate().as_deref() {
                Some(ABORTED_TRANSACTION) => JobError::retryable(CAUGHT_ERROR),
                _ => failed("cannot commit", &error),
            })
        })?;
        Ok(())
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
        let first = statements::begin(&self.context);
        let begun = transaction.open_with(&first).await;
        let result = match begun {
            Ok(begun) => self.transact(transaction, &begun).await,
            Err(error) => Err(Failure::BeforeFinish(cannot_begin(error))),
        };
        // The savepoint is gone if the handler has ended the transaction.
        if result.is_err() && transaction.run_query(&Query::plain("ROLLBACK TO queen_once")).await.is_err() {
            return self.end(AttemptState::CommittedEarly);
        }
        transaction.run_query(&Query::plain("RELEASE queen_once")).await?;
        self.conclude(result).await
    }
}
