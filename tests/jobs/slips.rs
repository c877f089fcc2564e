//! Mistakes in the manual steps of exactly once are seen.

use crate::log;
use crate::support::{Database, Running, Task, wait_for};
use queen_jobs::AttemptResult::Dead;
use queen_jobs::{Context, Error, JobError, Pool, State, Worker, enqueue};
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

/// The job's number selects the connection, which is in a transaction from 4 on.
async fn ask(n: u32, (pool, sqlx): &(Pool, PgPool), context: &Context) -> Result<bool, Error> {
    match n {
        0 => context.first_time(pool).await,
        1 => context.first_time(&pool.get().await?).await,
        2 => context.first_time(sqlx).await,
        3 => context.first_time(&mut *sqlx.acquire().await?).await,
        4 => context.first_time(&pool.get().await?.transaction().await?).await,
        5 => context.first_time(&mut *sqlx.begin().await?).await,
        6 => {
            let client = pool.get().await?;
            client.batch_execute("BEGIN").await?;
            let answer = context.first_time(&client).await;
            client.batch_execute("ROLLBACK").await?;
            answer
        }
        _ => {
            let mut connection = sqlx.acquire().await?;
            sqlx::raw_sql("BEGIN").execute(&mut *connection).await?;
            let answer = context.first_time(&mut *connection).await;
            sqlx::raw_sql("COMMIT").execute(&mut *connection).await?;
            answer
        }
    }
}

#[tokio::test]
async fn first_time_records_nothing_outside_a_transaction() {
    async fn ask_all(_: Task, State(pools): State<(Pool, PgPool)>, context: Context) -> Result<(), JobError> {
        for n in 0..8 {
            match ask(n, &pools, &context).await {
                Ok(is_first) => assert!(n >= 4 && is_first == (context.attempt() == 1), "{n}"),
                Err(error) => assert!(n < 4 && error.to_string().contains("outside a transaction"), "{n}: {error}"),
            }
        }
        if context.attempt() == 1 { Err(JobError::retryable("once")) } else { Ok(()) }
    }
    log::start();
    let db = Database::new().await;
    enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
    let worker = Worker::new().state((db.pool.clone(), crate::sqlx::pool(&db.url).await)).handle(ask_all);
    worker.until_empty().run_until(db.pool.clone(), std::future::pending::<()>()).await.unwrap();
    assert_eq!(log::lines_with("attempt failed").len(), 1);
    assert_eq!(db.session.number("SELECT count(*) FROM queen.dlq()").await, 0);
}
