//! Keeps a worker's schedules and rate limits declared while it runs. The broker decides whose version holds if workers
//! differ, and when each must call again.

use super::cron::Entry;
use crate::backend::{Backend, Kept, Rate};
use crate::error::Error;
use crate::failover::wait_for_primary;
use crate::statement::Claimant;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::{info, warn};

/// The pause after a failed statement.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// How long a stopping worker waits for the calls that it has sent.
const LAST_CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Has a task for each declaration, until it is stopped or dropped.
pub(super) struct Keepers {
    broker: Arc<dyn Backend>,
    worker: String,
    tasks: JoinSet<()>,
    stop: watch::Sender<()>,
}

impl Keepers {
    pub fn new(broker: Arc<dyn Backend>, worker: String) -> Self {
        Self { broker, worker, tasks: JoinSet::new(), stop: watch::channel(()).0 }
    }

    /// Sets a rate limit, before which the worker must take no job. Returns `None` if `stop` is ready before.
    pub async fn add_rate(
        &mut self,
        queue: &str,
        rate: Rate,
        stop: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<Option<()>, Error> {
        let keeper = self.keeper(Declaration::Rate { queue: queue.to_owned(), rate });
        let first = wait_for_primary(stop, || keeper.broker.keep_rate(&keeper.claimant, queue, rate)).await?;
        Ok(first.map(|kept| self.spawn(keeper, Ok(kept))))
    }

    /// Declares a schedule. Fails only if the database refuses the schedule itself.
    pub async fn add_schedule(&mut self, entry: Entry) -> Result<(), Error> {
        let mut keeper = self.keeper(Declaration::Schedule(entry));
        match keeper.call().await {
            Err(error) if error.sqlstate().as_deref() == Some("22023") => {
                Err(Error::Configuration(format!("{} is refused: {}", keeper.declaration, error.for_log())))
            }
            first => {
                self.spawn(keeper, first);
                Ok(())
            }
        }
    }

    /// Waits for the calls that are under way, so that none comes after the worker's last report.
    pub async fn stop(mut self) {
        drop(self.stop);
        _ = timeout(LAST_CALL_TIMEOUT, async { while self.tasks.join_next().await.is_some() {} }).await;
    }

    fn keeper(&self, declaration: Declaration) -> Keeper {
        let claimant = Claimant { worker: self.worker.clone(), is_start: true };
        Keeper { broker: self.broker.clone(), claimant, declaration, is_superseded: false }
    }

    fn spawn(&mut self, mut keeper: Keeper, first: Result<Kept, Error>) {
        let (mut pause, mut stop) = (keeper.pause_after(first), self.stop.subscribe());
        self.tasks.spawn(async move {
            while timeout(pause, stop.changed()).await.is_err() {
                let result = keeper.call().await;
                pause = keeper.pause_after(result);
            }
        });
    }
}

enum Declaration {
    Schedule(Entry),
    Rate { queue: String, rate: Rate },
}

impl std::fmt::Display for Declaration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Schedule(entry) => write!(f, "the schedule `{}`", entry.name),
            Self::Rate { queue, .. } => write!(f, "the rate limit of `{queue}`"),
        }
    }
}

struct Keeper {
    broker: Arc<dyn Backend>,
    claimant: Claimant,
    declaration: Declaration,
    is_superseded: bool,
}

impl Keeper {
    async fn call(&mut self) -> Result<Kept, Error> {
        match &mut self.declaration {
            Declaration::Schedule(entry) => entry.declare(&*self.broker, self.claimant.clone()).await,
            Declaration::Rate { queue, rate } => self.broker.keep_rate(&self.claimant, queue, *rate).await,
        }
    }

    /// Logs what a call has changed, and returns the pause until the next one.
    fn pause_after(&mut self, result: Result<Kept, Error>) -> Duration {
        let what = &self.declaration;
        let kept = match result {
            Ok(kept) => kept,
            Err(error) => {
                warn!("cannot declare {what}, trying again: {}", error.for_log());
                return RETRY_PAUSE;
            }
        };
        self.claimant.is_start = false;
        match (kept.status.as_str(), self.is_superseded) {
            ("superseded", false) => {
                self.is_superseded = true;
                let text = format!(
                    "another worker has declared {what} differently, and later; its version holds while it runs"
                );
                match what {
                    // The payloads of a schedule may vary, although all workers have the same code.
                    Declaration::Schedule(_) => info!("{text}"),
                    Declaration::Rate { .. } => warn!(
                        "{text}. Or an administrator has set the limit with queen.configure; null takes that back"
                    ),
                }
            }
            ("changed" | "created", true) => {
                self.is_superseded = false;
                info!("this worker's version of {what} holds again");
            }
            _ => {}
        }
        Duration::try_from_secs_f64(kept.again_in).unwrap_or(RETRY_PAUSE)
    }
}
