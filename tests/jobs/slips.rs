//! Mistakes in the manual steps of exactly once are seen.

use crate::log;
use crate::support::{Database, Running, Task, wait_for};
use queen_jobs::AttemptResult::Dead;
use queen_jobs::{Context, JobError, Pool, State, Worker, enqueue};
use sqlx::PgPool;
use std::time::{Duration, Instant};

async fn forget_commit(_: Task, State(pool): State<Pool>, context: Context) -> Result<(), JobError> {
    Ok(context.complete(&pool.get().await?.transaction().await?).await?)
}

#[tokio::test]
async fn an_undone_completion_pauses_and_uses_an_attempt() {
    let db = Database::new().await;
    enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
    let worker = Worker::new().state(db.pool.clone()).handle(forget_commit);
    let (stats, started) = (worker.stats(), Instant::now());
    let worker = Running::start(worker, db.pool.clone());
    wait_for("three runs", async || stats.ended(Dead) == 1).await;
    assert!(started.elapsed() >= Duration::from_secs(2));
    worker.stop().await;
    let dead = "SELECT count(*) FROM queen.dlq('tasks') WHERE reason LIKE '%did not commit%'";
    assert_eq!(db.session.number(dead).await, 1);
}

/// Fails once. The job's number selects the connection, which is in a transaction from 4 on.
async fn ask(job: Task, State((pool, sqlx)): State<(Pool, PgPool)>, context: Context) -> Result<(), JobError> {
    match job.n {
        0 => context.first_time(&pool).await?,
        1 => context.first_time(&pool.get().await?).await?,
        2 => context.first_time(&sqlx).await?,
        3 => context.first_time(&mut *sqlx.acquire().await?).await?,
        4 => context.first_time(&pool.get().await?.transaction().await?).await?,
        _ => context.first_time(&mut *sqlx.begin().await?).await?,
    };
    if context.attempt() == 1 { Err(JobError::retryable("once")) } else { Ok(()) }
}

#[tokio::test]
async fn first_time_warns_once_outside_a_transaction_and_if_it_is_false_in_a_retry() {
    for n in 0..6 {
        log::start();
        let db = Database::new().await;
        let pools = (db.pool.clone(), crate::sqlx::pool(&db.url).await);
        enqueue(&db.pool, &Task { n }).await.unwrap();
        let worker = Worker::new().group(format!("slip {n}")).state(pools).handle(ask).until_empty();
        worker.run_until(db.pool.clone(), std::future::pending::<()>()).await.unwrap();
        let warnings = ["outside a transaction", "false in a retry"].map(|text| log::lines_with(text).len());
        assert_eq!(warnings, [usize::from(n < 4); 2], "{n}");
    }
}
