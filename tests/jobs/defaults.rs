//! Workers and subscribers have safe values for what their program has not chosen.

use crate::log;
use crate::support::{DRIVERS, Database, Task};
use queen_jobs::{
    Client, Job, JobError, Options, Retry, Subscriber, Worker, declare, enqueue, enqueue_with, once, publish,
    testing::run_all,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::future::pending;
use std::time::Duration;

#[derive(Serialize, Deserialize)]
struct Plain {}

impl Job for Plain {
    const NAME: &'static str = "plain";
    const QUEUE: &'static str = "tasks";
}

#[derive(Serialize, Deserialize)]
struct Own {}

impl Job for Own {
    const NAME: &'static str = "own";
    const QUEUE: &'static str = "tasks";

    fn retry() -> Retry {
        Retry::exponential(5)
    }
}

async fn fail<J>(_: J) -> Result<(), JobError> {
    Err(JobError::retry_after(Duration::ZERO, "no"))
}

/// Runs a worker until its queues are empty, and returns the sorted attempts of its dead letters.
async fn attempts(worker: Worker, database: impl Into<queen_jobs::Database>) -> Vec<u32> {
    let (sender, receiver) = std::sync::mpsc::channel();
    let worker = worker.on_dead_letter(move |dead| {
        sender.send(dead.job.attempt).unwrap();
        async {}
    });
    worker.until_empty().run_until(database, pending::<()>()).await.unwrap();
    let mut attempts = Vec::from_iter(receiver.try_iter());
    attempts.sort_unstable();
    attempts
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_and_handlers_without_retries_get_13_attempts() {
    let db = Database::new().await;
    let worker = || Worker::new().handle(fail::<Plain>).handle(fail::<Own>);
    let run = async |database: queen_jobs::Database| {
        enqueue(&db.pool, &Plain {}).await.unwrap();
        enqueue(&db.pool, &Own {}).await.unwrap();
        attempts(worker(), database).await
    };
    declare(db.pool.clone(), &worker()).await.unwrap();
    assert_eq!(db.session.number("SELECT queen.configure('tasks') ->> 'maxDeliveries'").await, 20);
    for driver in DRIVERS {
        assert_eq!(run(driver.connect(&db.url).await).await, [5, 13]);
    }
    assert_eq!(run(db.consumer_pool().await.into()).await, [5, 13]);

    publish(&db.pool, "shop", &json!({}), "7").await.unwrap();
    let subscriber = |group: &str| Subscriber::new("shop", group).on("*", fail::<Value>);
    assert_eq!(attempts(subscriber("plain").worker(), db.pool.clone()).await, [13]);
    assert_eq!(attempts(subscriber("own").retry(Own::retry()).worker(), db.pool.clone()).await, [5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn in_the_transaction_of_a_test_a_job_has_13_attempts() {
    let db = Database::new().await;
    let mut client = db.pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    enqueue(&transaction, &Plain {}).await.unwrap();
    let mut attempts = 0;
    while !run_all(&transaction, Worker::new().handle(fail::<Plain>)).await.unwrap().is_empty() {
        attempts += 1;
    }
    assert_eq!(attempts, 13);
}

#[tokio::test]
async fn a_log_line_shows_a_key_only_if_it_looks_like_an_id() {
    log::start();
    let db = Database::new().await;
    for key in ["order-7", "ada@example.com"] {
        publish(&db.pool, "shop", &json!({}), key).await.unwrap();
        enqueue_with(&db.pool, &Own {}, Options::default().key(key)).await.unwrap();
    }
    attempts(Worker::new().handle(fail::<Own>), db.pool.clone()).await;
    attempts(Subscriber::new("shop", "g").on("*", fail::<Value>).retry(Own::retry()).worker(), db.pool.clone()).await;
    assert_eq!(log::lines_with("job is a dead letter").len(), 4);
    assert_eq!(log::lines_with("order-7").len(), 10);
    assert_eq!(log::lines_with("example.com"), [""; 0]);
}

#[tokio::test]
async fn no_worker_starts_with_an_older_extension() {
    let db = Database::new().await;
    db.session.run("UPDATE pg_extension SET extversion = '0.8.0' WHERE extname = 'queen'").await;
    let worker = || Worker::new().handle(fail::<Plain>).until_empty();
    let mut errors = vec![declare(db.pool.clone(), &worker()).await.unwrap_err()];
    errors.push(run_all(&db.pool, worker()).await.unwrap_err());
    for driver in DRIVERS {
        errors.push(worker().run_until(driver.connect(&db.url).await, pending::<()>()).await.unwrap_err());
    }
    for error in errors.iter().map(ToString::to_string) {
        assert!(error.ends_with("or later, but the database has 0.8.0. Run: ALTER EXTENSION queen UPDATE"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_shows_the_retries_of_its_handler() {
    async fn commit_early(_: Vec<Value>, tx: &Client) -> Result<(), JobError> {
        Ok(tx.batch_execute("COMMIT").await?)
    }
    let db = Database::new().await;
    let dead_with = async |queue: &str, policy: Value| {
        let sql = format!("SELECT count(*) FROM queen.dlq('{queue}') WHERE retry_policy::jsonb @> '{policy}'");
        db.session.number(&sql).await
    };
    enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
    enqueue(&db.pool, &Plain {}).await.unwrap();
    attempts(Worker::new().handle(fail::<Task>).unknown_jobs_wait(Duration::ZERO), db.pool.clone()).await;
    assert_eq!(dead_with("tasks", json!({"retryLimit": 2, "retryBackoff": "fixed", "retryDelay": 1})).await, 1);
    assert_eq!(dead_with("tasks", json!({"retryLimit": 12})).await, 1, "a job without a handler shows the queue's");

    for key in ["7", "8"] {
        publish(&db.pool, "shop", &json!({}), key).await.unwrap();
    }
    let subscriber = Subscriber::new("shop", "ledger").on_batch("*", 2, once(&db.pool, commit_early));
    attempts(subscriber.retry(Retry::exponential(20).jitter(0.5)).worker(), db.pool.clone()).await;
    let policy =
        json!({"retryLimit": 19, "retryBackoff": "exponential", "retryMaxDelay": 3_600_000, "retryJitter": 0.5});
    assert_eq!(dead_with("shop", policy).await, 2);
}
