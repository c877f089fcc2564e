//! Workers of `queen-jobs` that get no jobs.

use crate::Result;
use queen_jobs::{Job, JobError, Worker};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::sync::Notify;

pub const WORKERS: usize = 100;
const QUEUES: usize = 10;
const JOB_TIMEOUT: Duration = Duration::from_secs(10);

static JOB_RAN: Notify = Notify::const_new();

#[derive(Serialize, Deserialize)]
struct Noop;

impl Job for Noop {
    const NAME: &'static str = "noop";
    const QUEUE: &'static str = "noop";
}

async fn noop(_: Noop) -> std::result::Result<(), JobError> {
    JOB_RAN.notify_one();
    Ok(())
}

pub async fn work(url: String) -> Result {
    let worker = (1..QUEUES).fold(Worker::new().handle(noop), |worker, n| worker.queue(format!("noop-{n}")));
    Ok(worker.run_until(queen_jobs::connect(&url).await?, std::future::pending::<()>()).await?)
}

/// Fails unless a worker runs a job. Workers retry after errors, so broken ones would look idle too.
pub async fn check_workers(url: &str) -> Result {
    queen_jobs::enqueue(&queen_jobs::connect(url).await?, &Noop).await?;
    Ok(tokio::time::timeout(JOB_TIMEOUT, JOB_RAN.notified()).await.map_err(|_| "the workers run no job")?)
}
