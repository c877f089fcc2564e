//! Workers that may not turn off the order of their queues.

use crate::support::{Database, Log, Running, Task};
use queen_jobs::{Context, JobError, State, Worker};
use std::time::Duration;

const SETTLED: &str = "SELECT pending + processing = 0 FROM queen.queues WHERE queue = 'tasks'";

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
async fn jobs_are_retried_in_a_database_with_the_behaviour_of_the_first_release() {
    let db = Database::new().await;
    db.session.run("SELECT queen.set_compatibility('0.0.1'); SET queen.default_parallel = ''").await;
    for n in 1..=4 {
        push(&db, n, "Default").await;
    }
    let log = Log::default();
    let worker = Running::start(Worker::new().state(log.clone()).handle(fail_some), db.pool.clone());
    db.session.wait_for(SETTLED).await;
    worker.stop().await;
    assert_eq!(log.sorted(), [(1, 1), (1, 2), (2, 1), (3, 1), (3, 2), (3, 3), (4, 1)]);
    assert_eq!(db.session.one("SELECT payload -> 'payload' ->> 'n' FROM queen.dlq('tasks')").await, "3");
    assert_eq!(db.session.one("SELECT options ->> 'parallel' FROM queen.queues WHERE queue = 'tasks'").await, "all");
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
