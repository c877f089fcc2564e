//! Sees to it that an attempt that has ended holds nothing on the server, and notices that the connection of a handler has
//! gone silent. The worker would renew that job's lease for ever.
//!
//! A statement or a commit may take any time, so there is no deadline. The server is asked instead: once a commit is slow,
//! or after the worker's own connection was silent.

use super::statements::{SessionState, TransactionId};
use crate::backend::Backend;
use crate::backend::delivery::Progress;
use crate::common::lock;
use crate::common::log::Warned;
use crate::context::Context;
use crate::errors::Error;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

/// The time for a step that waits for no lock.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A connection whose rollback takes longer still runs a statement of its handler, and is closed. The server notices that
/// within a second, so usually before [`CHECK_INTERVAL`] is over and the worker needs the right to end the session.
pub(crate) const ROLLBACK_TIMEOUT: Duration = Duration::from_millis(500);
const SWEEP_INTERVAL: Duration = Duration::from_millis(250);
/// How long a stopping worker waits for the end of its transactions.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

struct Watched {
    id: TransactionId,
    delivery: Arc<Progress>,
    started: Instant,
    time_limit: Option<Duration>,
    is_commit_sent: AtomicBool,
    is_abandoned: AtomicBool,
}

impl Watched {
    fn has_ended(&self) -> bool {
        self.is_abandoned.load(SeqCst) || self.delivery.must_have_ended(self.started, self.time_limit)
    }
}

/// The transactions of a worker's handlers.
#[derive(Clone, Default)]
pub(crate) struct OpenTransactions(Arc<Mutex<Vec<Arc<Watched>>>>);

/// Unless it is dismissed, the [`Sweeper`] sees to it that the transaction ends on the server, too.
pub(super) struct Watchdog {
    /// `None` in the transaction of a test.
    broker: Option<Arc<dyn Backend>>,
    watched: Arc<Watched>,
    open: OpenTransactions,
}

impl Watchdog {
    pub fn new(context: &Context, id: TransactionId, open: OpenTransactions) -> Self {
        let watched = Arc::new(Watched {
            id,
            delivery: context.message().progress.clone(),
            started: Instant::now(),
            time_limit: context.once().and_then(|once| once.time_limit),
            is_commit_sent: false.into(),
            is_abandoned: false.into(),
        });
        lock(&open.0).push(watched.clone());
        Self { broker: context.sql_broker().cloned(), watched, open }
    }

    pub fn note_commit(&self) {
        self.watched.is_commit_sent.store(true, SeqCst);
    }

    pub fn dismiss(self) {
        lock(&self.open.0).retain(|other| !Arc::ptr_eq(other, &self.watched));
    }

    /// Returns when the connection of a running handler is taken for dead.
    pub async fn silence_in_handler(&self) {
        let mut heard_at = Instant::now();
        loop {
            sleep(CHECK_INTERVAL).await;
            if self.broker.as_ref().and_then(|broker| broker.link().last_silence) > Some(heard_at) {
                match self.state().await {
                    Some(SessionState::Silent | SessionState::Gone) => return,
                    Some(SessionState::Heard) => heard_at = Instant::now(),
                    Some(SessionState::Busy) | None => {}
                }
            }
        }
    }

    /// Returns when no answer to the commit can be expected.
    pub async fn silence_in_commit(&self) {
        sleep(ANSWER_TIMEOUT).await;
        while !matches!(self.state().await, Some(SessionState::Silent | SessionState::Gone)) {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// In a task, because a statement that is dropped would cost the worker its connection.
    async fn state(&self) -> Option<SessionState> {
        let broker = self.broker.clone()?;
        let id = self.watched.id.clone();
        tokio::spawn(async move { id.session_state(&*broker).await.ok() }).await.ok()?
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.watched.is_abandoned.store(true, SeqCst);
    }
}

/// Ends the transactions of ended attempts. It has a task of its own, because a handler may block that of its attempt.
pub(crate) struct Sweeper {
    task: JoinSet<()>,
    stop: watch::Sender<bool>,
}

impl Sweeper {
    pub fn start(broker: Arc<dyn Backend>, open: OpenTransactions) -> Self {
        let (stop, mut stopped) = watch::channel(false);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut ending = JoinSet::new();
            let mut is_last = false;
            while !is_last {
                is_last = timeout(SWEEP_INTERVAL, stopped.wait_for(|stops| *stops)).await.is_ok();
                for watched in lock(&open.0).extract_if(.., |watched| is_last || watched.has_ended()) {
                    ending.spawn(free_locks(broker.clone(), watched, stopped.clone()));
                }
                while ending.try_join_next().is_some() {}
            }
            while ending.join_next().await.is_some() {}
        });
        Self { task, stop }
    }

    /// Ends all transactions that are left.
    pub async fn stop(mut self) {
        self.stop.send_replace(true);
        _ = timeout(STOP_TIMEOUT, self.task.join_next()).await;
    }
}

/// A running statement, a blocked thread or a proxy can keep the session, with the locks that the next attempt needs.
async fn free_locks(broker: Arc<dyn Backend>, watched: Arc<Watched>, mut stopped: watch::Receiver<bool>) {
    let Watched { id, is_commit_sent, .. } = &*watched;
    loop {
        // A session that is just rolling back may serve somebody else when the signal arrives. So it gets its time even
        // from a stopping worker, which only asks earlier whether it can leave.
        let due = Instant::now() + CHECK_INTERVAL;
        let stops = timeout(CHECK_INTERVAL, stopped.wait_for(|stops| *stops)).await.is_ok();
        while stops && Instant::now() < due {
            if is_commit_sent.load(SeqCst) || matches!(id.session_state(&*broker).await, Ok(SessionState::Gone)) {
                return;
            }
            sleep(SWEEP_INTERVAL).await;
        }
        match try_to_end(&*broker, &watched).await {
            Ok(SessionState::Gone) => return,
            Err(error) if error.is_permission_denied() => return warn_of_missing_right(&*broker, id, &error).await,
            _ => {}
        }
    }
}

/// A commit may still succeed, so its session is ended only if it is silent.
async fn try_to_end(broker: &dyn Backend, watched: &Watched) -> Result<SessionState, Error> {
    if !watched.is_commit_sent.load(SeqCst) {
        return watched.id.end_session(broker).await.map(|()| SessionState::Gone);
    }
    let state = watched.id.session_state(broker).await?;
    if matches!(state, SessionState::Silent) {
        watched.id.end_silent_session(broker).await?;
    }
    Ok(state)
}

async fn warn_of_missing_right(broker: &dyn Backend, id: &TransactionId, error: &Error) {
    static WARNED: Warned = Warned::new();
    if let Ok(role) = broker.ask("SELECT quote_ident(current_user)", String::new()).await
        && WARNED.insert(&role)
    {
        warn!(
            "cannot end the session of the abandoned transaction {}: {}. Give the worker and the pool one login, or \
             run: GRANT pg_signal_backend TO {role};",
            id.transaction,
            error.for_log()
        );
    }
}
