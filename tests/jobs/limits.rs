//! Only crashes count towards the limit of deliveries, and a worker changes only the options that its user has chosen.

use crate::support::{Database, Log, Running, SETTLED, Task, log_job, wait_for};
use queen_jobs::{Context, Job, JobError, Options, Retry, State, Worker, declare, enqueue, enqueue_with};
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Serialize, Deserialize)]
struct Tried<const TIMES: u32> {}

impl<const TIMES: u32> Job for Tried<TIMES> {
    const NAME: &'static str = "tried";
    const QUEUE: &'static str = "tasks";

    fn retry() -> Retry {
        Retry::fixed(TIMES, Duration::ZERO)
    }
}

async fn fail<J: Job>(_: J) -> Result<(), JobError> {
    Err(JobError::retryable("no"))
}

#[tokio::test]
async fn the_attempts_of_the_first_worker_do_not_limit_later_ones() {
    let db = Database::new().await;
    declare(db.pool.clone(), &Worker::new().handle(fail::<Tried<5>>)).await.unwrap();
    enqueue(&db.pool, &Tried::<25> {}).await.unwrap();
    let worker = Running::start(Worker::new().handle(fail::<Tried<25>>), db.pool.clone());
    db.session.wait_for(SETTLED).await;
    worker.stop().await;
    let reason = db.session.one("SELECT reason FROM queen.dlq('tasks')").await;
    assert_eq!(reason, "max attempts (25) exhausted after attempt 25: no");
}

#[tokio::test]
async fn a_job_that_stopping_workers_give_back_stays_healthy() {
    for worker in [Worker::new, || Worker::new().ordered()] {
        let db = Database::new().await;
        db.session.run(r#"SELECT queen.configure('tasks', '{"maxDeliveries": 3}')"#).await;
        enqueue_with(&db.pool, &Tried::<1> {}, Options::default().key("ada")).await.unwrap();
        for _ in 0..5 {
            let worker = worker().grace(Duration::ZERO).handle(|_: Tried<1>| std::future::pending());
            let stats = worker.stats();
            let worker = Running::start(worker, db.pool.clone());
            let dead_letters = async || db.session.number("SELECT count(*) FROM queen.dlq('tasks')").await;
            wait_for("the job", async || stats.running() == 1 || dead_letters().await > 0).await;
            worker.stop().await;
            assert_eq!(dead_letters().await, 0);
        }
    }
}

#[tokio::test]
async fn deferrals_of_an_ordered_job_are_no_crashes() {
    async fn defer(job: Task, State(log): State<Log>, context: Context) -> Result<(), JobError> {
        log.add(&job, &context);
        if log.len() <= 20 { Err(JobError::deferred(Duration::from_millis(1), "busy")) } else { Ok(()) }
    }
    let (db, log) = (Database::new().await, Log::default());
    db.session.run(r#"SELECT queen.configure('tasks', '{"maxDeliveries": 9}')"#).await;
    for n in 1..=2 {
        enqueue_with(&db.pool, &Task { n }, Options::default().key("ada")).await.unwrap();
    }
    let worker = Running::start(Worker::new().ordered().state(log.clone()).handle(defer), db.pool.clone());
    db.session.wait_for(SETTLED).await;
    worker.stop().await;
    assert_eq!(log.entries(), [vec![(1, 1); 21], vec![(2, 1)]].concat());
}

#[tokio::test]
async fn finished_jobs_stay_for_a_week_unless_the_user_chooses_a_time() {
    let db = Database::new().await;
    let options_after = async |worker: Worker| {
        declare(db.pool.clone(), &worker.state(Log::default()).handle(log_job)).await.unwrap();
        let options = "concat_ws(' ', options ->> 'completedRetentionSeconds', options ->> 'deadLetterTo')";
        db.session.one(&format!("SELECT {options} FROM queen.queues WHERE queue = 'tasks'")).await
    };
    assert_eq!(options_after(Worker::new()).await, "604800 .dead");
    assert_eq!(options_after(Worker::new().keep_finished(Duration::from_secs(3600))).await, "3600 .dead");
    assert_eq!(options_after(Worker::new()).await, "3600 .dead");
    // For the queue, 0 would mean for ever.
    assert_eq!(options_after(Worker::new().keep_finished(Duration::ZERO)).await, "1 .dead");
    assert_eq!(options_after(Worker::new().keep_finished(Duration::MAX)).await, "2147483647 .dead");
}
