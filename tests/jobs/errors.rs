//! What the log says about the error of a handler.

use crate::log;
use crate::support::{Database, Running, Task, wait_for};
use anyhow::{Context as _, anyhow};
use queen_jobs::testing::{Harness, run_all};
use queen_jobs::{Client, Context, JobError, Options, Pool, State, Subscriber, Worker, enqueue, enqueue_with, once};

async fn fail<J>(_: J) -> Result<(), JobError> {
    Err(anyhow!("no column")).context("bad query: no column").context("no rate").context("database error")?
}

#[tokio::test(start_paused = true)]
async fn each_failure_is_logged_with_its_sources_and_stored_without_them() {
    const CHAIN: &str = "database error: no rate: bad query: no column";
    log::start();
    let jobs = Harness::start(Worker::new().handle(fail::<Task>));
    enqueue(&jobs.backend, &Task { n: 1 }).await.unwrap();
    jobs.wait_for("the dead letter", || jobs.backend.dead_letters("tasks").len() == 1).await;
    assert_eq!(jobs.backend.dead_letters("tasks")[0].1, "max attempts (3) exhausted after attempt 3: database error");
    assert_eq!(log::lines_with(CHAIN).len(), 3);
    assert_eq!(log::lines_with("no column: no column"), [""; 0]);

    let events = Harness::start(Subscriber::new("shop", "g").on_batch("a", 2, fail::<Vec<Task>>).worker());
    for _ in 0..2 {
        events.backend.publish_raw("shop", r#"{"type": "a", "n": 1}"#).unwrap();
    }
    events.wait_for("the split", || !log::lines_with("the batch has failed").is_empty()).await;
    assert!(log::lines_with("the batch has failed")[0].ends_with(CHAIN));
}

#[tokio::test]
async fn the_log_names_a_violated_constraint_but_not_the_row() {
    async fn insert(_: Task, tx: &Client) -> Result<(), JobError> {
        Ok(tx.batch_execute("INSERT INTO customer VALUES ('Ada')").await?)
    }
    log::start();
    let db = Database::new().await;
    db.session.run("CREATE TABLE customer (name text CONSTRAINT nobody CHECK (false))").await;
    let mut client = db.pool.get().await.unwrap();
    let tx = client.transaction().await.unwrap();
    enqueue(&tx, &Task { n: 1 }).await.unwrap();
    let attempts = run_all(&tx, Worker::new().handle(once(&db.pool, insert))).await.unwrap();
    assert_eq!(log::lines_with(r#"constraint "nobody""#).len(), attempts.len().max(1));
    assert_eq!(log::lines_with("Ada"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn an_instrumented_handler_logs_its_error_and_its_context_without_key_and_headers() {
    #[tracing::instrument(skip(_job), err)]
    async fn refuse(_job: Task, context: Context) -> Result<(), JobError> {
        Err(JobError::fatal("no rate"))
    }
    log::start();
    let harness = Harness::start(Worker::new().handle(refuse));
    enqueue_with(&harness.backend, &Task { n: 1 }, Options::default().key("Ada").header("to", "Ada")).await.unwrap();
    harness.wait_for("the dead letter", || harness.backend.dead_letters("tasks").len() == 1).await;
    let line = &log::lines_with("error=no rate")[0];
    assert!(line.contains(r#"job_type: "task""#) && !line.contains("Ada"), "{line}");
}

#[tokio::test]
async fn the_log_has_the_sources_of_an_error_without_the_values_that_they_quote() {
    async fn parse(job: Task, State(pool): State<Pool>) -> Result<(), JobError> {
        let statement = match job.n {
            1 => "SELECT $1::text::date",
            2 => "SELECT $1::text::int",
            _ => "SELECT no_such_column, $1::text",
        };
        let value = if job.n == 1 { "4111111111111111x" } else { "4111111111111111" };
        let error = pool.get().await?.execute(statement, &[&value]).await.unwrap_err();
        Err(JobError::fatal(error))
    }
    log::start();
    let db = Database::new().await;
    for n in 1..=3 {
        enqueue(&db.pool, &Task { n }).await.unwrap();
    }
    let _worker = Running::start(Worker::new().state(db.pool.clone()).handle(parse), db.pool.clone());
    wait_for("the dead letters", async || log::lines_with("job is a dead letter").len() == 3).await;
    assert_eq!(log::lines_with("4111111111111111"), [""; 0]);
    for source in [
        "invalid input syntax for type date: [REDACTED]",
        "value [REDACTED] is out of range for type integer",
        r#"column "no_such_column" does not exist"#,
    ] {
        assert_eq!(log::lines_with(source).len(), 1, "{source}");
    }
}
