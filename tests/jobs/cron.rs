//! Schedules: one job for each time, however many workers declare them.

use crate::support::{Database, Log, Running, Task, log_job, wait_for};
use queen_jobs::{JobError, Worker, enqueue};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

/// Without deduplication, a second job for one time would be stored.
async fn database() -> Database {
    let db = Database::new().await;
    db.session.run(r#"SELECT queen.configure('tasks', '{"dedupWindowSeconds": 0}')"#).await;
    db
}

/// Waits for the time of the next run.
async fn sleep_until_run(db: &Database) {
    db.session.wait_for("SELECT count(*) = 1 FROM queen.schedules").await;
    let rest =
        "SELECT greatest(0, date_part('epoch', next_run_at - clock_timestamp()) * 1000)::bigint FROM queen.schedules";
    tokio::time::sleep(Duration::from_millis(db.session.number(rest).await.unsigned_abs())).await;
}

/// Returns the number of jobs, after checking that each is for another minute.
async fn count_runs(db: &Database) -> usize {
    let jobs = db.session.number("SELECT count(*) FROM queen.messages('tasks')").await;
    let minutes = "SELECT count(DISTINCT transaction_id) FROM queen.messages('tasks')
                    WHERE transaction_id LIKE 'cron:each minute:____-__-__T__:__:00Z'";
    assert_eq!(db.session.number(minutes).await, jobs);
    jobs as usize
}

/// Schedules have a resolution of a minute, so this test waits for the next full minute.
#[tokio::test]
async fn three_workers_enqueue_one_cron_job_each_minute() {
    static CALLS: AtomicU32 = AtomicU32::new(0);
    let db = database().await;
    let start = || {
        let worker = Worker::new().handle(async |_: Task| Err(JobError::fatal("no printer")));
        let worker = worker.cron("each minute", "* * * * *", || Task { n: CALLS.fetch_add(1, Relaxed) });
        // The killed worker may have popped the job, so its lease must end before this test stops waiting.
        Running::start(worker.lease(Duration::from_secs(15)), db.pool.clone())
    };
    // The payloads differ, so the version of the last worker holds.
    let mut workers = Vec::new();
    for n in 1..=3 {
        workers.push(start());
        db.session.wait_for(&format!("SELECT count(*) = {n} FROM queen.worker_claim")).await;
    }
    sleep_until_run(&db).await;
    // Killed at the full minute.
    drop(workers.remove(0));
    db.session.wait_for("SELECT count(*) > 0 FROM queen.dlq('tasks')").await;
    db.session.wait_for("SELECT runs_left = 2 AND next_run_at > now() FROM queen.schedules").await;
    db.session.wait_for("SELECT (payload::jsonb #> '{payload,n}')::int >= 3 FROM queen.timer").await;
    for worker in workers {
        worker.stop().await;
    }
    // If the test is slow or begins at a full minute, there are several jobs.
    assert!(count_runs(&db).await >= 1);
}

#[tokio::test]
async fn a_schedule_that_the_database_refuses_stops_the_worker() {
    let db = Database::new().await;
    // As with a server that does not know the time zone.
    let refuse = "CREATE FUNCTION queen.keep_schedule(worker text, is_start boolean, queue text, name text, cron text,
                      payload jsonb, partition text, OUT status text, OUT next_run_at timestamptz, OUT again_in float8)
                  LANGUAGE plpgsql AS $$BEGIN RAISE invalid_parameter_value USING MESSAGE = 'unknown time zone'; END$$";
    db.session.run(&format!("ALTER FUNCTION queen.keep_schedule RENAME TO replaced; {refuse}")).await;
    let worker = Worker::new().state(Log::default()).handle(log_job).cron("report", "@daily", || Task { n: 1 });
    let error = worker.run_until(db.pool.clone(), tokio::time::sleep(Duration::from_secs(60))).await.unwrap_err();
    let text = error.to_string();
    assert!(text.starts_with("the schedule `report` is refused: ") && text.contains("unknown time zone"), "{text}");
}

#[tokio::test]
async fn a_worker_declares_each_schedule_that_sql_accepts() {
    let db = Database::new().await;
    let schedules = ["0 22-2 * * *", "0 9 * * FRI-MON", "0 9 * * * UTC+2", "CRON_TZ=Europe/Berlin 0 9 * * *"];
    let worker = Worker::new().state(Log::default()).handle(log_job);
    let worker = schedules.into_iter().fold(worker, |worker, cron| worker.cron(cron, cron, || Task { n: 1 }));
    let running = Running::start(worker, db.pool.clone());
    db.session.wait_for("SELECT count(*) = 4 FROM queen.schedules").await;
    running.stop().await;
}

#[tokio::test]
async fn a_schedule_needs_only_the_role_of_producers_and_holds_up_no_job() {
    let (db, log) = (Database::new().await, Log::default());
    queen_tests::shared_cluster().create_login("cron_worker", &["queen_consumer", "queen_producer"]);
    let worker = || Worker::new().state(log.clone()).handle(log_job).cron("report", "0 0 29 2 *", || Task { n: 0 });
    let pool = crate::support::connect(&format!("{} options='-c role=cron_worker'", db.url)).await;
    // Without the role, and while another transaction changes the schedule.
    for (n, pool) in [db.consumer_pool().await, pool.clone()].into_iter().enumerate() {
        enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
        db.session.run("BEGIN; SELECT queen.schedule('tasks', 'report', '@daily', '{}')").await;
        let running = Running::start(worker(), pool);
        wait_for("the job", async || log.len() > n).await;
        running.stop().await;
        db.session.run("ROLLBACK").await;
    }
    let running = Running::start(worker(), pool);
    db.session.wait_for("SELECT count(*) = 1 FROM queen.schedules WHERE job_type = 'task' AND runs_left = 2").await;
    running.stop().await;
}
