//! Work that a handler has spawned learns when that handler is dropped.

use crate::support::{Database, Running, SETTLED, Task, connect};
use queen_jobs::testing::Harness;
use queen_jobs::{AttemptResult, Client, Context, JobError, Pool, State, Worker, enqueue, once};
use std::future::{Ready, pending};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const TIME_LIMIT: Duration = Duration::from_millis(20);
const MINUTE: Duration = Duration::from_secs(60);

/// The clones that spawned work would have, one for each attempt.
type Contexts = Arc<Mutex<Vec<Context>>>;

async fn hang(_: Task, State(contexts): State<Contexts>, context: Context) -> Result<(), JobError> {
    assert!(!context.is_cancelled());
    assert!(contexts.lock().unwrap().iter().all(Context::is_cancelled), "an earlier attempt goes on");
    contexts.lock().unwrap().push(context);
    pending().await
}

#[tokio::test]
async fn a_timeout_cancels_the_context_before_the_next_attempt_and_counts_as_a_failure() {
    async fn hang_once(job: Task, _: &Client, contexts: State<Contexts>, context: Context) -> Result<(), JobError> {
        hang(job, contexts, context).await
    }
    let db = Database::new().await;
    for worker in [Worker::new().handle(hang), Worker::new().handle(once(&db.pool, hang_once))] {
        let id = enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
        let worker = Running::start(worker.state(Contexts::default()).timeout(TIME_LIMIT), db.pool.clone());
        let reason = format!("SELECT reason FROM queen.dlq('tasks') WHERE message_id = '{id}'");
        db.session.wait_for(&format!("SELECT EXISTS ({reason})")).await;
        worker.stop().await;
        let expected = "max attempts (3) exhausted after attempt 3: the attempt took longer than 20ms";
        assert_eq!(db.session.one(&reason).await, expected);
    }
}

/// No retry would finish its spawned work.
#[tokio::test]
async fn a_timeout_after_the_handler_has_completed_its_job_cancels_nothing() {
    async fn complete(_: Task, pool: State<Pool>, contexts: State<Contexts>, context: Context) -> Result<(), JobError> {
        context.complete(&pool.0).await?;
        contexts.0.lock().unwrap().push(context);
        pending().await
    }
    let (db, contexts) = (Database::new().await, Contexts::default());
    let worker = Worker::new().state(db.pool.clone()).state(contexts.clone()).timeout(Duration::from_secs(1));
    let stats = worker.stats();
    let _worker = Running::start(worker.handle(complete), db.pool.clone());
    // On a busy machine, the timeout can come before the completion.
    while contexts.lock().unwrap().is_empty() {
        let ended = stats.ended(AttemptResult::Retried);
        enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
        crate::support::wait_for("the timeout", async || stats.ended(AttemptResult::Retried) > ended).await;
    }
    crate::support::wait_for("the attempt's end", async || stats.running() == 0).await;
    assert!(!contexts.lock().unwrap()[0].is_cancelled());
}

#[tokio::test]
async fn a_timeout_that_rolls_back_the_completion_cancels_the_context() {
    async fn complete(_: Task, pool: State<Pool>, contexts: State<Contexts>, context: Context) -> Result<(), JobError> {
        let mut client = pool.0.get().await?;
        let transaction = client.transaction().await?;
        context.complete(&transaction).await?;
        contexts.0.lock().unwrap().push(context);
        pending().await
    }
    let (db, contexts) = (Database::new().await, Contexts::default());
    enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
    let worker = Worker::new().state(db.pool.clone()).state(contexts.clone()).timeout(Duration::from_secs(1));
    let _worker = Running::start(worker.handle(complete), db.pool.clone());
    let is_cancelled = async || contexts.lock().unwrap().first().is_some_and(Context::is_cancelled);
    crate::support::wait_for("the cancellation", is_cancelled).await;
}

/// A lock delays the statement of `complete` beyond the timeout. It then commits, or fails.
#[tokio::test]
async fn a_timeout_inside_complete_cancels_the_context_only_if_the_completion_fails() {
    const DELAY_WRITES_OF_HANDLER: &str = "
        CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END';
        DO $$ DECLARE name text; BEGIN
            FOR name IN SELECT tablename FROM pg_tables WHERE schemaname = 'queen' LOOP
                EXECUTE format('CREATE TRIGGER wait AFTER INSERT OR UPDATE OR DELETE ON queen.%I FOR EACH ROW
                    WHEN (current_setting(''application_name'') = ''handler'') EXECUTE FUNCTION wait()', name);
            END LOOP;
        END $$;
        SELECT pg_advisory_lock(1)";
    const WAITING: &str = "FROM pg_stat_activity WHERE application_name = 'handler' AND wait_event = 'advisory'";
    async fn complete(_: Task, pool: State<Pool>, contexts: State<Contexts>, context: Context) -> Result<(), JobError> {
        contexts.0.lock().unwrap().push(context.clone());
        Ok(context.complete(&pool.0).await?)
    }
    for fails in [false, true] {
        crate::log::start();
        let (db, contexts) = (Database::new().await, Contexts::default());
        db.session.run(DELAY_WRITES_OF_HANDLER).await;
        enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
        let pool = connect(&format!("{} application_name=handler", db.url)).await;
        let worker = Worker::new().state(pool).state(contexts.clone()).timeout(MINUTE).lease(60 * MINUTE);
        let stats = worker.stats();
        let _worker = Running::start(worker.handle(complete), db.pool.clone());
        db.session.wait_for(&format!("SELECT EXISTS (SELECT {WAITING})")).await;
        tokio::time::pause();
        tokio::time::advance(MINUTE).await;
        tokio::time::resume();
        crate::support::wait_for("the timeout", async || stats.ended(AttemptResult::Retried) == 1).await;
        let first = contexts.lock().unwrap()[0].clone();
        assert!(!first.is_cancelled());

        if fails {
            db.session.run(&format!("SELECT pg_terminate_backend(pid, 60000) {WAITING}")).await;
        }
        db.session.run("SELECT pg_advisory_unlock(1)").await;
        db.session.wait_for(SETTLED).await;
        let is_refused = || !crate::log::lines_with("the lease of the job had ended").is_empty();
        crate::support::wait_for("the answer to the worker", async || first.is_cancelled() || is_refused()).await;
        assert_eq!((first.is_cancelled(), contexts.lock().unwrap().len() > 1), (fails, fails));
    }
}

#[tokio::test(start_paused = true)]
async fn a_closure_that_panics_before_it_returns_its_future_cancels_its_context() {
    let contexts = Contexts::default();
    let panic = |_: Task, State(contexts): State<Contexts>, context: Context| -> Ready<Result<(), JobError>> {
        contexts.lock().unwrap().push(context);
        panic!("on purpose")
    };
    let harness = Harness::start(Worker::new().state(contexts.clone()).handle(panic));
    enqueue(&harness.backend, &Task { n: 1 }).await.unwrap();
    sleep(MINUTE).await;
    assert!(contexts.lock().unwrap()[0].is_cancelled());
}

#[tokio::test(start_paused = true)]
async fn dropping_a_worker_cancels_the_contexts_of_its_running_jobs() {
    let contexts = Contexts::default();
    let harness = Harness::start(Worker::new().state(contexts.clone()).handle(hang));
    enqueue(&harness.backend, &Task { n: 1 }).await.unwrap();
    sleep(MINUTE).await;
    let context = contexts.lock().unwrap().remove(0);
    let spawned = tokio::spawn(async move { context.cancelled().await });
    sleep(MINUTE).await;
    assert!(!spawned.is_finished());
    drop(harness);
    timeout(MINUTE, spawned).await.unwrap().unwrap();
}

#[tokio::test]
async fn the_log_names_blocked_threads_as_a_cause_of_an_ended_lease() {
    crate::log::start();
    let db = Database::new().await;
    enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
    let block = async |_: Task| {
        std::thread::sleep(Duration::from_millis(1100));
        pending().await
    };
    let _worker = Running::start(Worker::new().lease(Duration::from_secs(1)).handle(block), db.pool.clone());
    let warnings = || crate::log::lines_with("the lease of the job ha");
    crate::support::wait_for("the warning", async || !warnings().is_empty()).await;
    assert!(warnings()[0].contains("spawn_blocking"), "{:?}", warnings());
}
