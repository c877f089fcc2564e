//! A worker with a schedule, which `cron.rs` builds against release 0.1.0. Its argument is the database's URL.

use queen_jobs::{Job, JobError, Worker};

#[derive(serde::Serialize, serde::Deserialize)]
struct Task {
    n: u32,
}

impl Job for Task {
    const NAME: &'static str = "task";
    const QUEUE: &'static str = "tasks";
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let pool = sqlx::PgPool::connect(&std::env::args().nth(1).ok_or("no URL")?).await?;
    let worker = Worker::new().handle(async |_: Task| Ok::<(), JobError>(()));
    let worker = worker.cron("each minute", "* * * * *", || Task { n: 0 });
    Ok(worker.run_until(pool, std::future::pending::<()>()).await?)
}
