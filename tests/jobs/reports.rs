//! What others can learn about jobs and workers.

use crate::support::{DRIVERS, Database, Log, Running, SETTLED, Task, connect, log_job, wait_for};
use queen_jobs::{Context, JobError, JobState, Options, Pool, State, Worker, enqueue, enqueue_with, job_state};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn a_producer_sees_each_state_of_a_job() {
    let db = Database::new().await;
    let producer = connect(&format!("{} options='-c role=queen_producer'", db.url)).await;
    let handler = async |job: Task, State(producer): State<Pool>, context: Context| {
        assert_eq!(job_state(&producer, "tasks", context.job_id()).await?, JobState::Running);
        if job.n == 0 { Ok(()) } else { Err(JobError::fatal("no")) }
    };
    let ids = [
        enqueue(&producer, &Task { n: 0 }).await.unwrap(),
        enqueue(&producer, &Task { n: 1 }).await.unwrap(),
        enqueue_with(&producer, &Task { n: 2 }, Options::default().after(HOUR)).await.unwrap(),
        uuid::Uuid::nil(),
    ];
    assert_eq!(job_state(&producer, "tasks", ids[0]).await.unwrap(), JobState::Waiting);
    let worker = Running::start(Worker::new().state(producer.clone()).handle(handler), db.pool.clone());
    db.session.wait_for(SETTLED).await;
    worker.stop().await;
    for (id, state) in ids.into_iter().zip([JobState::Done, JobState::Dead, JobState::Scheduled, JobState::Unknown]) {
        assert_eq!(job_state(&producer, "tasks", id).await.unwrap(), state);
    }
}

#[tokio::test]
async fn an_attempt_that_is_retried_reports_its_job_and_the_causes_of_its_error() {
    let db = Database::new().await;
    let error = || queen_jobs::Error::Database("the disk is gone".into());
    enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
    let handler = move |_: Task| async move { Err(JobError::retry_after(HOUR, error())) };
    let worker = Running::start(Worker::new().handle(handler), db.pool.clone());
    let retrying = r#"json_to_recordset(queen.list_jobs('{"state": "retrying"}') -> 'jobs')
                      j ("jobType" text, error text, traceback text)"#;
    db.session.wait_for(&format!("SELECT count(*) = 1 FROM {retrying}")).await;
    worker.stop().await;
    let failure =
        db.session.one(&format!("SELECT concat_ws('|', \"jobType\", error, traceback) FROM {retrying}")).await;
    assert_eq!(failure, format!("task|{0}|{0}\ncaused by: the disk is gone", error()));
}

#[tokio::test]
async fn a_worker_reports_its_start_and_its_stop() {
    for driver in DRIVERS {
        let db = Database::new().await;
        let worker = Worker::new().state(Log::default()).handle(log_job).queue("first").group("g").concurrency(3);
        let worker = Running::start(worker, driver.connect(&db.url).await);
        db.session.wait_for("SELECT count(*) = 1 FROM queen.workers WHERE state <> 'stopped'").await;
        worker.stop().await;
        db.session.wait_for("SELECT bool_and(state = 'stopped') FROM queen.workers").await;
        let report = format!(
            "SELECT concat_ws('|', name ~ '^[^ ]+ {}(/[0-9]+)?$', consumer_group, queues, library, concurrency)
               FROM queen.workers",
            std::process::id()
        );
        assert_eq!(db.session.one(&report).await, format!("t|g|{{first,tasks}}|rust {}|3", env!("CARGO_PKG_VERSION")));
    }
}

#[tokio::test]
async fn a_report_that_waits_for_a_lock_stops_no_job() {
    let (db, log) = (Database::new().await, Log::default());
    let mut client = db.pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    transaction.batch_execute("LOCK queen.worker_report").await.unwrap();
    // With this lease, the deadline of a call is longer than the test waits.
    let worker = Running::start(Worker::new().state(log.clone()).handle(log_job).lease(HOUR), db.pool.clone());
    let id = enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
    wait_for("the job", async || job_state(&db.pool, "tasks", id).await.unwrap() == JobState::Done).await;
    worker.stop().await;
}
