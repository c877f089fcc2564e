//! Workers that may not, or were asked not to, turn off the order of their queues.

use crate::support::{Database, Log, Running, SETTLED, Task};
use queen_jobs::{Context, JobError, StartAt, State, Worker};
use std::time::Duration;

async fn push(db: &Database, n: u32, partition: &str) {
    let job = serde_json::json!({"job_type": "task", "payload": {"n": n}});
    db.session.run(&format!("SELECT queen.push('tasks', '{job}', partition => '{partition}')")).await;
}

/// Job 1 fails once, and slowly. Job 3 always fails.
async fn fail_some(job: Task, State(log): State<Log>, context: Context) -> Result<(), JobError> {
    log.add(&job, &context);
    match (job.n, context.attempt()) {
        (1, 1) => {
            tokio::time::sleep(Duration::from_millis(100)).await;
            Err(JobError::retryable("not yet"))
        }
        (3, _) => Err(JobError::retryable("never")),
        _ => Ok(()),
    }
}

#[tokio::test]
async fn a_failed_job_of_an_ordered_partition_is_retried_before_the_next_one_starts() {
    // The sidecar creates queues with `none`, so their partition `Default` is ordered, too.
    for (parallel, partition) in [("default", "ada"), ("none", "Default")] {
        let db = Database::new().await;
        db.session.run(&format!("SET queen.default_parallel = '{parallel}'")).await;
        for n in 1..=4 {
            push(&db, n, partition).await;
        }
        let log = Log::default();
        let worker = Running::start(Worker::new().state(log.clone()).handle(fail_some), db.consumer_pool().await);
        db.session.wait_for(SETTLED).await;
        worker.stop().await;
        assert_eq!(log.entries(), [(1, 1), (1, 2), (2, 1), (3, 1), (3, 2), (3, 3), (4, 1)], "parallel = {parallel}");
        assert_eq!(db.session.one("SELECT payload -> 'payload' ->> 'n' FROM queen.dlq('tasks')").await, "3");
    }
}

#[tokio::test]
async fn jobs_of_different_partitions_and_jobs_without_one_run_at_once() {
    async fn wait_for_all(job: Task, State(log): State<Log>, context: Context) -> Result<(), JobError> {
        log.add(&job, &context);
        while log.len() < 4 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    let db = Database::new().await;
    db.session.run("SET queen.default_parallel = 'default'").await;
    for (n, partition) in (1..).zip(["ada", "bob", "Default", "Default"]) {
        push(&db, n, partition).await;
    }
    let log = Log::default();
    let worker = Running::start(Worker::new().state(log.clone()).handle(wait_for_all), db.consumer_pool().await);
    db.session.wait_for(SETTLED).await;
    worker.stop().await;
    assert_eq!(log.sorted(), [(1, 1), (2, 1), (3, 1), (4, 1)]);
}

const IN_ORDER: [(u32, u32); 7] = [(1, 1), (1, 2), (2, 1), (3, 1), (3, 2), (3, 3), (4, 1)];
const OPTIONS: &str = "SELECT options FROM queen.queues WHERE queue = 'tasks'";

async fn database_with_ordered_jobs() -> Database {
    let db = Database::new().await;
    for n in 1..=4 {
        push(&db, n, "ada").await;
    }
    db
}

async fn attempts_of(db: &Database, worker: Worker) -> Vec<(u32, u32)> {
    let log = Log::default();
    let worker = Running::start(worker.state(log.clone()).handle(fail_some), db.pool.clone());
    crate::support::wait_for("all attempts", async || log.len() >= IN_ORDER.len()).await;
    worker.stop().await;
    log.entries()
}

#[tokio::test]
async fn each_group_of_ordered_workers_gets_the_jobs_of_a_key_in_order() {
    let db = database_with_ordered_jobs().await;
    for group in ["billing", "mail"] {
        let worker = Worker::new().group(group).ordered().start(StartAt::Oldest);
        assert_eq!(attempts_of(&db, worker).await, IN_ORDER, "{group}");
    }
}

#[tokio::test]
async fn a_worker_keeps_the_order_on_which_another_group_relies() {
    let db = database_with_ordered_jobs().await;
    db.session.run("SELECT FROM queen.pop('tasks', 'billing', subscription_mode => 'all')").await;
    let options = db.session.one(OPTIONS).await;
    assert_eq!(attempts_of(&db, Worker::new().group("mail")).await, IN_ORDER);
    assert_eq!(db.session.one(OPTIONS).await, options);
}

#[tokio::test]
async fn run_all_runs_ordered_jobs_until_one_fails() {
    let (db, log) = (Database::new().await, Log::default());
    for (n, partition) in [(2, "ada"), (4, "ada"), (3, "ada"), (5, "ada"), (6, "bob")] {
        push(&db, n, partition).await;
    }
    let mut client = db.pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    let worker = Worker::new().ordered().state(log.clone()).handle(fail_some);
    queen_jobs::testing::run_all(&transaction, worker).await.unwrap();
    assert_eq!(log.sorted(), [(2, 1), (3, 1), (4, 1), (6, 1)]);
}
