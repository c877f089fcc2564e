//! Keeps the schedules of [`Worker::cron`](super::Worker::cron) alive.
//!
//! Each worker declares each of its schedules for the next two runs, and again after each run. The database stores one
//! job for each time, so the workers need no leader, and a schedule that no worker has any more ends by itself.

use crate::backend::Backend;
use crate::enqueue::{Statement, body};
use crate::schedule::Schedule;
use crate::{Error, Job};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use tracing::warn;

const RUNS: usize = 2;
/// The pause after a failed statement, and while a run is overdue.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// The time that the database gets to store a run, before the worker replaces the payload by that of the next one.
const AFTER_RUN: Duration = Duration::from_secs(1);
/// The worker declares a schedule at least this often, because an administrator may have changed the database's clock, or
/// dropped the queue together with its schedules.
const MAX_PAUSE: Duration = Duration::from_secs(3600);

pub(super) struct Entry {
    pub name: String,
    statement: Box<dyn Fn() -> Result<Statement, Error> + Send + Sync>,
}

impl Entry {
    /// Returns a text about the mistake if `schedule` is not valid.
    pub fn new<J: Job>(
        name: String,
        schedule: &str,
        job: impl Fn() -> J + Send + Sync + 'static,
    ) -> Result<Self, String> {
        Schedule::parse(schedule)
            .map_err(|problem| format!("the schedule \"{schedule}\" of `{name}` is invalid: {problem}"))?;
        let (own_name, cron) = (name.clone(), schedule.to_owned());
        let statement = move || {
            Ok(Statement::Schedule {
                queue: J::QUEUE,
                name: own_name.clone(),
                cron: cron.clone(),
                body: body(&job(), None)?,
                partition: J::PRIORITY.partition(),
                runs: RUNS,
            })
        };
        Ok(Self { name, statement: Box::new(statement) })
    }

    /// Declares the schedule for the first time, and returns the pause until the next time. Fails only if the database
    /// refuses the schedule itself.
    pub async fn start(&self, broker: &dyn Backend) -> Result<Duration, Error> {
        match self.declare(broker).await {
            Err(error) if error.sqlstate().as_deref() == Some("22023") => {
                Err(Error::Configuration(format!("the schedule `{}` is refused: {}", self.name, error.for_log())))
            }
            result => Ok(self.pause_after(result)),
        }
    }

    /// Declares the schedule after `pause`, and then for ever.
    pub async fn run(self, broker: Arc<dyn Backend>, mut pause: Duration) {
        loop {
            sleep(pause).await;
            pause = self.pause_after(self.declare(&*broker).await);
        }
    }

    /// Returns the time until the next run, or `None` if that is overdue.
    async fn declare(&self, broker: &dyn Backend) -> Result<Option<Duration>, Error> {
        // A panic of the function that returns the job must not end the schedule.
        let statement = crate::panic::catch(&self.statement)
            .unwrap_or_else(|panic| Err(Error::Configuration(panic.to_string())))?;
        Ok(broker.push(statement).await?.parse().ok().map(Duration::from_millis))
    }

    fn pause_after(&self, declared: Result<Option<Duration>, Error>) -> Duration {
        match declared {
            Ok(until_run) => until_run.map_or(RETRY_PAUSE, |time| (time + AFTER_RUN).min(MAX_PAUSE)),
            Err(error) => {
                warn!("cannot schedule the job `{}`, trying again: {}", self.name, error.for_log());
                RETRY_PAUSE
            }
        }
    }
}
