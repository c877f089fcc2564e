//! Copies of dead letters, replays, and the function for dead letters.

use crate::support::{Database, Log, Running, Task, log_job, wait_for};
use queen_jobs::{JobError, Worker, enqueue};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

async fn fail(_: Task) -> Result<(), JobError> {
    Err(JobError::fatal("no"))
}

const DEAD_LETTERS: &str = "SELECT count(*) FROM queen.dlq('tasks', max_rows => NULL)";

async fn fail_one(db: &Database, worker: Worker) {
    let before = db.session.number(DEAD_LETTERS).await;
    enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
    let worker = Running::start(worker.handle(fail), db.pool.clone());
    wait_for("the dead letter", async || db.session.number(DEAD_LETTERS).await > before).await;
    worker.stop().await;
}

#[tokio::test]
async fn the_suffix_for_dead_letters_is_stored_with_the_queue() {
    let db = Database::new().await;
    fail_one(&db, Worker::new().dead_suffix("-dlq")).await;
    fail_one(&db, Worker::new()).await;
    let copies = "SELECT string_agg(queue || ' ' || messages, ', ' ORDER BY queue) FROM queen.queues";
    assert_eq!(db.session.one(copies).await, "tasks 2, tasks-dlq 2");
}

#[tokio::test]
async fn copies_of_dead_letters_can_be_turned_off() {
    let db = Database::new().await;
    fail_one(&db, Worker::new().declare_dead_letter_queues(false)).await;
    assert_eq!(db.session.one("SELECT string_agg(queue, ' ') FROM queen.queues").await, "tasks");
    let neither = r#"queen.configure('tasks', '{"deadLetterQueue": false, "dlqAfterMaxRetries": false}')"#;
    db.session.run(&format!("SELECT {neither}")).await;
    enqueue(&db.pool, &Task { n: 2 }).await.unwrap();
    let worker = Running::start(Worker::new().handle(fail), db.pool.clone());
    let unsettled = "SELECT pending + processing FROM queen.queues WHERE queue = 'tasks'";
    wait_for("the job", async || db.session.number(unsettled).await == 0).await;
    worker.stop().await;
    assert_eq!(db.session.number(DEAD_LETTERS).await, 1, "the second job was dropped");
}

#[tokio::test]
async fn a_replayed_job_has_all_its_attempts_again() {
    let db = Database::new().await;
    fail_one(&db, Worker::new()).await;
    db.session.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq('tasks')").await;
    let causation = "SELECT m.headers ->> 'x-causation-id' = f.message_id::text
                       FROM queen.messages('tasks') m, queen.messages('tasks') f WHERE m.\"offset\" = 1 AND f.\"offset\" = 0";
    assert_eq!(db.session.one(causation).await, "t");
    let log = Log::default();
    let worker = Running::start(Worker::new().state(log.clone()).handle(log_job), db.pool.clone());
    wait_for("the replay", async || log.len() > 0).await;
    worker.stop().await;
    assert_eq!(log.sorted(), [(1, 1)]);
}

#[tokio::test]
async fn the_copy_of_a_dead_letter_can_be_enqueued_as_a_new_job() {
    let db = Database::new().await;
    fail_one(&db, Worker::new()).await;
    let copy = db.session.one("SELECT payload -> 'payload' FROM queen.pop('tasks.dead')").await;
    enqueue(&db.pool, &serde_json::from_str::<Task>(&copy).unwrap()).await.unwrap();
    let log = Log::default();
    let worker = Running::start(Worker::new().state(log.clone()).handle(log_job), db.pool.clone());
    wait_for("the new job", async || log.len() > 0).await;
    worker.stop().await;
    assert_eq!(log.sorted(), [(1, 1)]);
    assert_eq!(db.session.number("SELECT count(DISTINCT message_id) FROM queen.messages('tasks')").await, 2);
}

#[tokio::test]
async fn the_function_for_dead_letters_is_called_again_after_a_crash() {
    let db = Database::new().await;
    enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
    let calls = Arc::new(AtomicU32::new(0));
    let worker = || {
        let calls = calls.clone();
        Worker::new().lease(Duration::from_secs(1)).handle(fail).on_dead_letter(move |dead_letter| {
            assert_eq!(dead_letter.reason, "fatal error: no");
            let call = calls.fetch_add(1, Relaxed);
            async move {
                if call == 0 {
                    std::future::pending::<()>().await;
                }
                panic!("the function itself fails");
            }
        })
    };
    let killed = Running::start(worker(), db.pool.clone());
    wait_for("the first call", async || calls.load(Relaxed) == 1).await;
    assert_eq!(db.session.number(DEAD_LETTERS).await, 0);
    drop(killed);
    let second = Running::start(worker(), db.pool.clone());
    wait_for("the dead letter", async || db.session.number(DEAD_LETTERS).await == 1).await;
    second.stop().await;
    // More often if the short lease has ended during the second call.
    assert!(calls.load(Relaxed) >= 2);
}

#[tokio::test]
async fn a_login_without_the_role_queen_admin_can_run_jobs() {
    let db = Database::new().await;
    let log = Log::default();
    let worker = Worker::new().state(log.clone()).handle(log_job);
    queen_jobs::declare(db.pool.clone(), &worker).await.unwrap();
    queen_tests::shared_cluster().create_login("job_worker", &["queen_producer", "queen_consumer"]);
    let pool = crate::support::connect(&db.url.replace("user=postgres", "user=job_worker")).await;
    enqueue(&pool, &Task { n: 1 }).await.unwrap();
    let worker = Running::start(worker, pool);
    wait_for("the job", async || log.len() > 0).await;
    worker.stop().await;
}

#[derive(serde::Serialize, serde::Deserialize)]
struct Other {}

impl queen_jobs::Job for Other {
    const NAME: &'static str = "other";
    const QUEUE: &'static str = "tasks";
}

#[derive(Debug)]
struct NoRate {
    source: std::io::Error,
    _backtrace: std::backtrace::Backtrace,
    _payload: &'static str,
}

impl std::fmt::Display for NoRate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("no rate")
    }
}

impl std::error::Error for NoRate {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.source)
    }
}

async fn look_up_rate<J>(_: J) -> Result<(), JobError> {
    let (source, _backtrace) = (std::io::Error::other("the disk is gone"), std::backtrace::Backtrace::force_capture());
    Err(JobError::fatal(NoRate { source, _backtrace, _payload: "secret" }))
}

#[tokio::test]
async fn a_dead_letter_has_the_name_of_its_job_and_the_causes_of_its_error() {
    let db = Database::new().await;
    enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
    enqueue(&db.pool, &Other {}).await.unwrap();
    let worker = Worker::new().handle(look_up_rate::<Task>).handle(look_up_rate::<Other>);
    let worker = Running::start(worker, db.pool.clone());
    db.session.wait_for(crate::support::SETTLED).await;
    worker.stop().await;
    let jobs = "SELECT string_agg(job || ': ' || reason, ', ' ORDER BY job) FROM queen.dlq('tasks')";
    assert_eq!(db.session.one(jobs).await, "other: fatal error: no rate, task: fatal error: no rate");
    assert_eq!(db.session.number("SELECT count(DISTINCT fingerprint) FROM queen.dlq('tasks')").await, 2);
    let traceback = db.session.one("SELECT traceback FROM queen.dlq('tasks') WHERE job = 'task'").await;
    assert!(traceback.starts_with("no rate\ncaused by: the disk is gone\n"), "{traceback}");
    assert!(traceback.contains("look_up_rate") && !traceback.contains("secret"), "{traceback}");
}

#[tokio::test]
async fn the_dead_letter_of_a_panic_has_its_location() {
    let db = Database::new().await;
    let (line, handler) = (line!(), |_: Task| async { panic!("no rate") });
    enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
    let worker = Running::start(Worker::new().handle(handler), db.pool.clone());
    db.session.wait_for(crate::support::SETTLED).await;
    worker.stop().await;
    let reason = db.session.one("SELECT reason FROM queen.dlq('tasks')").await;
    assert_eq!(reason, "max attempts (3) exhausted after attempt 3: panic: no rate");
    let traceback = db.session.one("SELECT traceback FROM queen.dlq('tasks')").await;
    assert!(traceback.contains(&format!("{}:{line}:", file!())), "{traceback}");
}
