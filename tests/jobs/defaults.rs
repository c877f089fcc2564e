//! Workers and subscribers take from `queen.use_defaults` what their program has not chosen.

use crate::log;
use crate::support::{DRIVERS, Database, Task};
use queen_jobs::{
    Client, Context, Job, JobError, Retry, Subscriber, Worker, declare, enqueue, once, publish, testing::run_all,
};
use queen_tests::defaults;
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
        Retry::default()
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
async fn only_jobs_and_handlers_without_retries_get_those_of_the_database() {
    defaults::pin_original("a job without retries of its own");
    let db = Database::new().await;
    let worker = || Worker::new().handle(fail::<Plain>).handle(fail::<Own>);
    let run = async |database: queen_jobs::Database| {
        enqueue(&db.pool, &Plain {}).await.unwrap();
        enqueue(&db.pool, &Own {}).await.unwrap();
        attempts(worker(), database).await
    };
    assert_eq!(run(db.pool.clone().into()).await, [5, 5]);
    // From 0.6 on, `Own` would inherit the attempts that it omits.
    db.session.run(&defaults::statement("0.4")).await;
    declare(db.pool.clone(), &worker()).await.unwrap();
    assert!(db.session.number("SELECT queen.configure('tasks') ->> 'maxDeliveries'").await >= 20);
    for driver in DRIVERS {
        assert_eq!(run(driver.connect(&db.url).await).await, [5, 13]);
    }
    assert_eq!(run(db.consumer_pool().await.into()).await, [5, 13]);

    publish(&db.pool, "shop", &json!({}), "7").await.unwrap();
    let subscriber = |group: &str| Subscriber::new("shop", group).on("*", fail::<Value>);
    assert_eq!(attempts(subscriber("plain").worker(), db.pool.clone()).await, [13]);
    assert_eq!(attempts(subscriber("own").retry(Retry::default()).worker(), db.pool.clone()).await, [5]);

    db.session.run("REVOKE ALL ON FUNCTION queen.defaults FROM queen_consumer").await;
    assert_eq!(run(db.consumer_pool().await.into()).await, [5, 5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn in_the_transaction_of_a_test_a_job_has_the_attempts_of_the_database() {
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

#[tokio::test(flavor = "multi_thread")]
async fn the_time_limit_of_the_database_applies_unless_the_worker_has_its_own() {
    let db = Database::new().await;
    let shorten = "ALTER FUNCTION queen.defaults RENAME TO real_defaults;
        CREATE FUNCTION queen.defaults() RETURNS jsonb RETURN jsonb_set(queen.real_defaults(), '{worker,timeout}', '0')";
    db.session.run(shorten).await;
    let slow_at_first = async |_: Plain, context: Context| -> Result<(), JobError> {
        if context.attempt() == 1 {
            for _ in 0..10 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
        Err(JobError::fatal("it has ended"))
    };
    for (worker, attempt) in [(Worker::new(), 2), (Worker::new().timeout(Duration::MAX), 1)] {
        enqueue(&db.pool, &Plain {}).await.unwrap();
        assert_eq!(attempts(worker.handle(slow_at_first), db.pool.clone()).await, [attempt]);
    }
}

#[tokio::test]
async fn omitted_members_of_a_retry_inherit_from_the_defaults_0_6_on() {
    for (version, expected, warnings) in [("0.5", 5, 1), ("0.6", 13, 0)] {
        log::start();
        defaults::pin(version, "`retriesInherit`");
        let db = Database::new().await;
        publish(&db.pool, "shop", &json!({}), "7").await.unwrap();
        enqueue(&db.pool, &Own {}).await.unwrap();
        assert_eq!(attempts(Worker::new().handle(fail::<Own>), db.pool.clone()).await, [expected]);

        let retry = Retry::default().first_pause(Duration::from_secs(600));
        let subscriber = Subscriber::new("shop", version).on("*", fail::<Value>).retry(retry);
        assert_eq!(attempts(subscriber.worker(), db.pool.clone()).await, [expected]);
        assert_eq!(log::lines_with("is cut to the longest pause").len(), warnings);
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
