//! Workers with different code side by side, and workers that start during a failover.

use crate::support::{
    BRIEF_WAIT, DRIVERS, Database, Driver, Log, Running, SETTLED, Task, connect, log_job, url, wait_for,
};
use queen_jobs::{AttemptResult, Job, JobError, Worker, enqueue};
use queen_tests::Cluster;
use queen_tests::session::{Session, WAIT_TIMEOUT};
use serde::{Deserialize, Serialize};
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Semaphore;

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Serialize, Deserialize)]
struct Export {}

impl Job for Export {
    const NAME: &'static str = "export";
    const QUEUE: &'static str = Task::QUEUE;
}

fn worker() -> Worker {
    Worker::new().state(Log::default()).handle(log_job)
}

async fn leave_a_job_to_the_new_worker(driver: Driver) {
    let (db, gate) = (Database::new().await, Arc::new(Semaphore::new(0)));
    let export = async |_: Export, queen_jobs::State(gate): queen_jobs::State<Arc<Semaphore>>| {
        _ = gate.acquire().await;
        Ok::<(), JobError>(())
    };
    let new = Worker::new().state(gate.clone()).handle(export).concurrency(1);
    let new_stats = new.stats();
    let new = Running::start(new, driver.connect(&db.url).await);
    enqueue(&db.pool, &Export {}).await.unwrap();
    wait_for("a busy worker", async || new_stats.running() == 1).await;
    db.session.wait_for("SELECT count(*) = 1 FROM queen.workers").await;

    enqueue(&db.pool, &Export {}).await.unwrap();
    db.session.run(r#"SELECT queen.push('tasks', '{"job_type": "fax", "payload": {}}')"#).await;
    let old = worker().unknown_jobs_wait(BRIEF_WAIT).until_empty();
    let old_stats = old.stats();
    let old = Running::start(old, driver.connect(&db.url).await);
    wait_for("the old worker's attempt", async || old_stats.ended(AttemptResult::Deferred) > 0).await;
    assert!(!old.has_ended());
    gate.close();
    wait_for("empty queues", async || old.has_ended()).await;
    assert_eq!(db.session.one(SETTLED).await, "t");
    old.stop().await;
    new.stop().await;
    assert_eq!(new_stats.ended(AttemptResult::Done), 2);
    assert_eq!(db.session.one("SELECT string_agg(job, ' ') FROM queen.dlq('tasks')").await, "fax");
}

#[tokio::test]
async fn an_old_worker_leaves_a_job_to_the_new_one_that_knows_it() {
    tokio::join!(leave_a_job_to_the_new_worker(DRIVERS[0]), leave_a_job_to_the_new_worker(DRIVERS[1]));
}

async fn deploy_and_roll_back(driver: Driver) {
    let (db, payloads) = (Database::new().await, Arc::new(AtomicU32::new(0)));
    let start = async |cron, rate| {
        let payloads = payloads.clone();
        let job = move || Task { n: payloads.fetch_add(1, Relaxed) };
        let worker = worker().cron("report", cron, job).rate_limit("tasks", rate, HOUR);
        Running::start(worker, driver.connect(&db.url).await)
    };
    let holds = |cron, rate| {
        format!(
            "SELECT EXISTS (SELECT FROM queen.schedules WHERE cron = '{cron}')
                AND EXISTS (SELECT FROM queen.queues WHERE options ->> 'rateLimit' = '{rate}')"
        )
    };
    let (early, late) = ("0 0 29 2 *", "5/15 1 29 2 *");
    let old = start(early, 1).await;
    db.session.wait_for(&holds(early, 1)).await;
    let new = start(late, 2).await;
    db.session.wait_for(&holds(late, 2)).await;
    // A worker that joins the old ones takes nothing back.
    let also_old = Running::start(worker().rate_limit("tasks", 1, HOUR), driver.connect(&db.url).await);
    db.session.wait_for("SELECT count(*) = 5 FROM queen.worker_claim").await;
    assert_eq!(db.session.one(&holds(late, 2)).await, "t");
    new.stop().await;
    db.session.wait_for(&holds(early, 1)).await;
    old.stop().await;
    also_old.stop().await;
    assert_eq!(payloads.load(Relaxed), 2, "each worker repeats its payload until a run");
}

#[tokio::test]
async fn the_newest_schedule_and_rate_hold_until_their_worker_has_stopped() {
    tokio::join!(deploy_and_roll_back(DRIVERS[0]), deploy_and_roll_back(DRIVERS[1]));
}

#[tokio::test]
async fn workers_that_start_during_a_failover_wait_for_the_primary() {
    let primary = Cluster::start();
    let name = primary.fresh_database().await;
    let standby = primary.start_standby(&[]);
    primary.stop_fast();
    let url = url(&standby, &name);
    assert!(queen_jobs::connect(&url.replace("user=postgres", "user=nobody")).await.is_err());
    let mut databases = vec![DRIVERS[0].connect(&url).await, DRIVERS[1].connect(&url).await];
    for wanted in ["read-write", "primary"] {
        databases.push(connect(&format!("{url} target_session_attrs={wanted}")).await.into());
    }
    let workers: Vec<_> = databases.into_iter().map(|database| Running::start(worker(), database)).collect();
    // This one is stopped while it waits.
    let stop = wait_for("repeated tries", async || standby.log().matches(" ERROR: ").count() >= 6);
    tokio::time::timeout(WAIT_TIMEOUT, worker().run_until(connect(&url).await, stop)).await.unwrap().unwrap();
    assert!(!workers.iter().any(Running::has_ended));
    standby.promote();
    Session::open(&standby, &name).await.wait_for("SELECT count(*) = 4 FROM queen.workers").await;
    for worker in workers {
        worker.stop().await;
    }
}

#[tokio::test]
async fn a_worker_without_the_role_queen_admin_runs_until_empty_and_sets_no_rate() {
    let db = Database::new().await;
    enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
    let worker = worker().rate_limit("tasks", 1, HOUR).until_empty();
    tokio::time::timeout(WAIT_TIMEOUT, worker.run_until(db.consumer_pool().await, pending::<()>()))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(db.session.one(SETTLED).await, "t");
}

#[tokio::test]
async fn a_failed_question_makes_no_dead_letter_and_no_empty_queue() {
    let db = Database::new().await;
    db.session
        .run("ALTER FUNCTION queen.refuse_job RENAME TO no_refusal; ALTER FUNCTION queen.has_work RENAME TO no_work")
        .await;
    enqueue(&db.pool, &Export {}).await.unwrap();
    let worker = worker().unknown_jobs_wait(BRIEF_WAIT).until_empty();
    let stats = worker.stats();
    let worker = Running::start(worker, db.pool.clone());
    wait_for("two attempts", async || stats.ended(AttemptResult::Deferred) >= 2).await;
    db.session.run("ALTER FUNCTION queen.no_refusal RENAME TO refuse_job").await;
    db.session.wait_for(SETTLED).await;
    // Only a worker that has gone on runs this job.
    tokio::time::sleep(Duration::from_secs(1)).await;
    enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
    wait_for("the job", async || stats.ended(AttemptResult::Done) == 1).await;
    db.session.run("ALTER FUNCTION queen.no_work RENAME TO has_work").await;
    wait_for("the end", async || worker.has_ended()).await;
    worker.stop().await;
}
