//! `once` with each driver. The layer workers has what all languages share.

use crate::log;
use crate::support::{DRIVERS, Database, Driver, Running, wait_for};
use queen_jobs::AttemptResult::{self, Dead, Deferred, Done, Dropped, Retried};
use queen_jobs::testing::{Harness, run_all};
use queen_jobs::{
    Client, Context, Job, JobError, KeepResult, Retry, State, Subscriber, Worker, enqueue, once, publish,
};
use queen_tests::pgbouncer::PgBouncer;
use queen_tests::session::WAIT_TIMEOUT;
use queen_tests::shared_cluster;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Connection, PgConnection};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const BOOKED: &str = "SELECT coalesce(string_agg(n::text, ' ' ORDER BY n), '') FROM booking";

/// Books the number of its run. The first run then executes `sql`, ignores its error, and ends as `end` says.
#[derive(Serialize, Deserialize, Default)]
struct Book {
    sql: String,
    end: String,
}

impl Job for Book {
    const NAME: &'static str = "book";
    const QUEUE: &'static str = "tasks";

    fn retry() -> Retry {
        Retry::fixed(2, Duration::from_millis(1))
    }
}

impl KeepResult for Book {
    type Output = u32;
}

impl Book {
    fn new(sql: &str, end: &str) -> Self {
        Self { sql: sql.to_owned(), end: end.to_owned() }
    }

    fn statements(&self, context: &Context) -> String {
        let run = context.attempt() + context.deferrals();
        format!("INSERT INTO booking VALUES ({run}); {}", if run == 1 { &self.sql } else { "" })
    }

    async fn end(&self, context: &Context) -> Result<u32, JobError> {
        match (context.attempt() + context.deferrals(), self.end.as_str()) {
            (1, "fail") => Err(JobError::retryable("no")),
            (1, "defer") => Err(JobError::deferred(Duration::ZERO, "later")),
            (1, "panic") => panic!("no"),
            (1, "hang") => std::future::pending().await,
            (run, _) => Ok(run),
        }
    }
}

/// It still has the manual steps, which must have no effect.
async fn book(job: Book, tx: &Client, context: Context) -> Result<u32, JobError> {
    assert!(context.first_time(tx).await?);
    _ = tx.batch_execute(&job.statements(&context)).await;
    context.complete(tx).await?;
    job.end(&context).await
}

/// Its own transaction must be a savepoint.
async fn book_with_sqlx(job: Book, tx: &mut PgConnection, context: Context) -> Result<u32, JobError> {
    tx.begin().await?.commit().await?;
    _ = sqlx::raw_sql(AssertSqlSafe(job.statements(&context))).execute(tx).await;
    job.end(&context).await
}

async fn database() -> Database {
    log::start();
    let db = Database::new().await;
    db.session.run("CREATE TABLE booking (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)").await;
    db
}

async fn worker(driver: Driver, url: &str) -> Worker {
    match driver {
        Driver::TokioPostgres => Worker::new().handle_with_result(once(&crate::support::connect(url).await, book)),
        Driver::Sqlx => Worker::new().handle_with_result(once(&crate::sqlx::pool(url).await, book_with_sqlx)),
    }
}

/// Runs a worker until its queues are empty, and returns the results of its attempts.
async fn drain(worker: Worker, database: impl Into<queen_jobs::Database>) -> Vec<AttemptResult> {
    let results = Arc::new(Mutex::new(Vec::new()));
    let seen = results.clone();
    let worker = worker.on_attempt(move |attempt| seen.lock().unwrap().push(attempt.result));
    let running = worker.until_empty().run_until(database, std::future::pending::<()>());
    tokio::time::timeout(WAIT_TIMEOUT, running).await.expect("empty queues").unwrap();
    results.lock().unwrap().clone()
}

#[tokio::test]
async fn work_and_result_are_committed_only_with_the_completion_also_behind_pgbouncer() {
    let (db, cluster) = (database().await, shared_cluster());
    let pgbouncer = PgBouncer::start(cluster, cluster.port(), "ignore_startup_parameters = extra_float_digits").await;
    let url = format!("{} user=postgres dbname={}", pgbouncer.address, db.url.rsplit('=').next().unwrap());
    let cases: [(&str, &str, &[AttemptResult], &str); 13] = [
        ("", "", &[Done], "1"),
        ("", "fail", &[Retried, Done], "2"),
        ("", "panic", &[Retried, Done], "2"),
        ("", "defer", &[Deferred, Done], "2"),
        ("SELECT 1 / 0", "", &[Retried, Done], "2"),
        ("INSERT INTO booking VALUES (1)", "", &[Retried, Done], "2"),
        ("SELECT pg_terminate_backend(pg_backend_pid())", "", &[Retried, Done], "2"),
        ("SELECT set_config('queen.tenant', gen_random_uuid()::text, true)", "", &[Retried, Done], "2"),
        ("ROLLBACK", "fail", &[Retried, Done], "2"),
        ("COMMIT", "", &[Dead], "1"),
        ("COMMIT", "fail", &[Dead], "1"),
        ("COMMIT", "panic", &[Dead], "1"),
        ("COMMIT; BEGIN; SELECT 1 / 0", "", &[Dead], "1"),
    ];
    for driver in DRIVERS {
        for (sql, end, results, booked) in cases {
            let case = format!("{driver:?}: {sql}, {end}");
            db.session.run("DELETE FROM booking").await;
            let id = enqueue(&db.pool, &Book::new(sql, end)).await.unwrap();
            let found = drain(worker(driver, &url).await, driver.connect(&url).await).await;
            assert_eq!(found, results, "{case}: {:#?}", log::lines_with("WARN"));
            assert_eq!(db.session.one(BOOKED).await, booked, "{case}");
            match Book::result_of(id).read(&db.pool).await.unwrap().into_value() {
                Ok(run) => assert_eq!(run.to_string(), booked, "{case}"),
                Err(error) => assert!(error.to_string().contains("committed early"), "{case}: {error}"),
            }
        }
    }
    assert_eq!(log::lines_with("had ended"), [""; 0], "no acknowledgment follows a commit");
    assert_eq!(log::lines_with("Key (n)"), [""; 0]);
}

#[tokio::test]
async fn a_lost_lease_rolls_back_and_a_mark_from_meanwhile_skips() {
    let db = database().await;
    let cases =
        [("queen.cancel('tasks', 'ID')", Dropped), ("queen.process_once('book', 'ID', '__QUEUE_MODE__')", Done)];
    for driver in DRIVERS {
        for (call, result) in cases {
            db.session.run("SELECT pg_advisory_lock(7)").await;
            let id = enqueue(&db.pool, &Book::new("SELECT pg_advisory_xact_lock(7)", "")).await.unwrap();
            let running = tokio::spawn(drain(worker(driver, &db.url).await, db.pool.clone()));
            db.session.wait_for("SELECT count(*) > 0 FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))").await;
            db.session.run(&format!("SELECT {}", call.replace("ID", &id.to_string()))).await;
            db.session.run("SELECT pg_advisory_unlock(7)").await;
            assert_eq!(running.await.unwrap(), [result], "{driver:?}");
            assert_eq!(db.session.one(BOOKED).await, "");
        }
    }
    assert_eq!(log::lines_with("skipped: it was done before").len(), 2);
}

#[tokio::test]
async fn waiting_for_a_connection_uses_neither_an_attempt_nor_the_time_limit_and_ends_at_a_stop() {
    let db = database().await;
    let client = Arc::new(tokio::sync::Mutex::new(db.pool.get().await.unwrap()));
    let taken = client.clone().lock_owned().await;
    let pool_of_one = move || {
        let client = client.clone().try_lock_owned();
        async { client.map(|guard| tokio::sync::OwnedMutexGuard::map(guard, |object| &mut ***object)) }
    };
    let limit = Duration::from_secs(2);
    let worker =
        || Worker::new().handle_with_result(once(pool_of_one.clone(), book)).timeout(limit).grace(Duration::MAX);
    let have_waited = async |jobs| log::lines_with("still waits for a connection").len() == jobs;
    enqueue(&db.pool, &Book::new("", "hang")).await.unwrap();
    let stopped = Running::start(worker(), db.pool.clone());
    wait_for("the first wait", async || have_waited(1).await).await;
    stopped.stop().await;

    let running = tokio::spawn(drain(worker(), db.pool.clone()));
    wait_for("the second wait", async || have_waited(2).await).await;
    tokio::time::sleep(limit.mul_f32(1.1)).await;
    assert_eq!(log::lines_with("took longer"), [""; 0]);
    drop(taken);
    assert_eq!(running.await.unwrap(), [Retried, Done], "the limit ends the handler that hangs");
    assert_eq!(db.session.one(BOOKED).await, "2");
}

#[tokio::test]
async fn a_serializable_handler_may_outlast_a_renewal() {
    let db = database().await;
    let url = format!("{} options='-c default_transaction_isolation=serializable'", db.url);
    enqueue(&db.pool, &Book::new("SELECT pg_sleep(2.5)", "")).await.unwrap();
    let worker = worker(Driver::TokioPostgres, &url).await.lease(Duration::from_secs(6));
    assert_eq!(drain(worker, db.pool.clone()).await, [Done], "{:#?}", log::lines_with("WARN"));
    assert_eq!(db.session.one(BOOKED).await, "1");
}

#[tokio::test]
async fn a_handler_may_change_its_role_and_deferred_triggers_keep_that_role() {
    const CHECK_ROLE: &str = "
        CREATE FUNCTION check_role() RETURNS trigger LANGUAGE plpgsql
            AS $$ BEGIN ASSERT current_setting('role') = 'pg_read_all_settings'; RETURN NULL; END $$;
        CREATE CONSTRAINT TRIGGER check_role AFTER INSERT ON booking INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION check_role()";
    let db = database().await;
    let job = Book::new("SET LOCAL ROLE pg_read_all_settings", "");
    db.session.run(CHECK_ROLE).await;
    for driver in DRIVERS {
        enqueue(&db.pool, &job).await.unwrap();
        assert_eq!(drain(worker(driver, &db.url).await, db.pool.clone()).await, [Dropped, Done], "{driver:?}");
        assert_eq!(db.session.one("DELETE FROM booking RETURNING n").await, "1");
    }

    let mut client = db.pool.get().await.unwrap();
    let tx = client.transaction().await.unwrap();
    enqueue(&tx, &job).await.unwrap();
    assert_eq!(run_all(&tx, worker(Driver::TokioPostgres, &db.url).await).await.unwrap()[0].result, Done);
    tx.rollback().await.unwrap();

    db.session.run("CREATE OR REPLACE FUNCTION check_role() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE insufficient_privilege; END'").await;
    enqueue(&db.pool, &job).await.unwrap();
    assert_eq!(drain(worker(Driver::Sqlx, &db.url).await, db.pool.clone()).await, [Dropped, Retried, Dead]);
}

#[tokio::test]
async fn stale_connections_cost_no_attempt() {
    let db = database().await;
    let address = (*crate::sqlx::pool(&db.url).await.connect_options()).clone().application_name("stale");
    let pool = sqlx::postgres::PgPoolOptions::new().test_before_acquire(false).connect_lazy_with(address);
    drop([pool.acquire().await.unwrap(), pool.acquire().await.unwrap()]);
    wait_for("idle connections", async || pool.num_idle() == 2).await;
    db.session
        .run("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE application_name = 'stale'")
        .await;
    enqueue(&db.pool, &Book::default()).await.unwrap();
    assert_eq!(drain(Worker::new().handle_with_result(once(&pool, book_with_sqlx)), db.pool.clone()).await, [Done]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_that_blocks_its_thread_loses_its_locks_and_writes_nothing_later() {
    type Gate = Arc<tokio::sync::Mutex<()>>;
    async fn block(_: Book, tx: &Client, State(gate): State<Gate>) -> Result<(), JobError> {
        tokio::task::block_in_place(|| {
            tokio::runtime::Handle::current().block_on(async {
                _ = tx.batch_execute("INSERT INTO booking VALUES (1); SELECT nextval('calls')").await;
                drop(gate.lock().await);
                _ = tx.batch_execute("INSERT INTO booking VALUES (2)").await;
            });
        });
        Ok(())
    }
    let case = async |ending: &str| {
        let db = database().await;
        db.session.run("CREATE SEQUENCE calls").await;
        let gate = Gate::default();
        let closed = gate.lock().await;
        let id = enqueue(&db.pool, &Book::default()).await.unwrap();
        let limit = if ending == "time limit" { Duration::from_secs(2) } else { Duration::MAX };
        let worker =
            Worker::new().state(gate.clone()).handle(once(&db.pool, block)).timeout(limit).grace(Duration::ZERO);
        let stats = worker.stats();
        let running = Running::start(worker, db.pool.clone());
        db.session.wait_for("SELECT is_called FROM calls").await;
        let cancel = format!("SELECT queen.cancel('tasks', '{id}')");
        match ending {
            "cancel" => db.session.run(&cancel).await,
            "stop" => running.stop().await,
            _ => {}
        }
        db.session.run("BEGIN; SET LOCAL lock_timeout = '60s'; LOCK booking; COMMIT").await;
        db.session.run(&cancel).await;
        drop(closed);
        wait_for("the handler's end", async || stats.running() == 0).await;
        assert_eq!(db.session.one(BOOKED).await, "", "{ending}");
    };
    tokio::join!(case("time limit"), case("cancel"), case("stop"));
}

async fn book_all(events: Vec<Value>, tx: &Client, context: Context) -> Result<(), JobError> {
    assert_eq!(context.batch().len(), events.len());
    for (event, about) in events.iter().zip(context.batch()) {
        assert_eq!(about.key, event["n"].to_string());
        tx.batch_execute(&format!("INSERT INTO booking VALUES ({})", event["n"])).await?;
    }
    if context.queue() == "early" {
        tx.batch_execute("COMMIT").await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_batch_gets_only_its_new_events_and_only_those_die_of_an_early_commit() {
    let db = database().await;
    for (queue, result, dead) in [("healthy", Done, ""), ("early", Dead, "1 3")] {
        db.session.run("DELETE FROM booking").await;
        for n in 1..=3 {
            let id = publish(&db.pool, queue, &json!({"type": "a", "n": n}), &n.to_string()).await.unwrap();
            db.session.run(&format!("SELECT queen.process_once('event', '{id}', 'g') WHERE {n} = 2")).await;
        }
        let subscriber = Subscriber::new(queue, "g").on_batch("a", 9, once(&db.pool, book_all));
        assert_eq!(drain(subscriber.worker(), db.pool.clone()).await, [result]);
        assert_eq!(db.session.one(BOOKED).await, "1 3");
        let keys = "SELECT coalesce(string_agg(partition, ' ' ORDER BY partition), '') FROM queen.dlq() WHERE error_code = 'committed_early'";
        assert_eq!(db.session.one(keys).await, dead);
    }
}

#[tokio::test]
async fn run_all_lends_a_savepoint_of_the_tests_transaction() {
    let db = database().await;
    let jobs = [Book::new("SELECT 1 / 0", ""), Book::new("", "panic"), Book::default()];
    let results = |attempts: Vec<queen_jobs::Attempt>| Vec::from_iter(attempts.iter().map(|attempt| attempt.result));

    let mut client = db.pool.get().await.unwrap();
    let tx = client.transaction().await.unwrap();
    queen_jobs::enqueue_many(&tx, &jobs, Default::default()).await.unwrap();
    let attempts = run_all(&tx, worker(Driver::TokioPostgres, &db.url).await).await.unwrap();
    assert_eq!(results(attempts), [Retried, Retried, Done]);
    publish(&tx, "shop", &json!({"type": "a", "n": 7}), "7").await.unwrap();
    run_all(&tx, Subscriber::new("shop", "g").on_batch("a", 9, once(&db.pool, book_all)).worker()).await.unwrap();
    assert_eq!(tx.query_one(BOOKED, &[]).await.unwrap().get::<_, &str>(0), "1 7");
    tx.rollback().await.unwrap();

    let mut tx = crate::sqlx::pool(&db.url).await.begin().await.unwrap();
    queen_jobs::enqueue_many(&mut *tx, &jobs, Default::default()).await.unwrap();
    let attempts = run_all(&mut *tx, worker(Driver::Sqlx, &db.url).await).await.unwrap();
    assert_eq!(results(attempts), [Retried, Retried, Done]);
    assert_eq!(sqlx::query_scalar::<_, String>(BOOKED).fetch_one(&mut *tx).await.unwrap(), "1");
    tx.rollback().await.unwrap();
    assert_eq!(db.session.one(BOOKED).await, "");
}

#[tokio::test]
async fn a_pool_without_queen_serves_the_harness_and_gives_a_worker_a_clear_error() {
    let (db, plain) = (database().await, database().await);
    plain.session.run("DROP EXTENSION queen CASCADE").await;
    for driver in DRIVERS {
        plain.session.run("DELETE FROM booking").await;
        let harness = Harness::start(worker(driver, &plain.url).await);
        let id = enqueue(&harness.backend, &Book::new("SELECT 1 / 0", "")).await.unwrap();
        wait_for("the job", async || harness.backend.acked("tasks").len() == 1).await;
        assert_eq!(Book::result_of(id).read(&harness.backend).await.unwrap().into_value().unwrap(), 2);
        assert_eq!(plain.session.one(BOOKED).await, "2");

        enqueue(&db.pool, &Book::default()).await.unwrap();
        assert_eq!(drain(worker(driver, &plain.url).await, db.pool.clone()).await, [Retried, Dead]);
    }
    assert_eq!(log::lines_with("needs a pool for the queue's own database").len(), 4);
}

#[tokio::test]
async fn the_work_of_a_handler_that_stops_early_at_a_shutdown_is_rolled_back() {
    type Started = Arc<tokio::sync::Notify>;
    async fn stop_early(_: Book, tx: &Client, started: State<Started>, context: Context) -> Result<u32, JobError> {
        tx.batch_execute("INSERT INTO booking VALUES (0)").await?;
        started.0.notify_one();
        context.cancelled().await;
        Ok(0)
    }
    async fn check<D>(db: &Database, jobs: &D)
    where
        D: Clone + Into<queen_jobs::Database>,
        for<'a> &'a D: queen_jobs::Connection,
    {
        db.session.run("DELETE FROM booking").await;
        let (id, started) = (enqueue(jobs, &Book::default()).await.unwrap(), Started::default());
        let stopping = Worker::new().state(started.clone()).handle_with_result(once(&db.pool, stop_early));
        let stats = stopping.stats();
        stopping.run_until(jobs.clone(), started.notified()).await.unwrap();
        assert_eq!((stats.ended(Dropped), db.session.one(BOOKED).await.as_str()), (1, ""));
        assert_eq!(drain(worker(Driver::Sqlx, &db.url).await, jobs.clone()).await, [Done]);
        assert_eq!(db.session.one(BOOKED).await, "1");
        assert_eq!(Book::result_of(id).read(jobs).await.unwrap().value, Some(1));
    }
    let db = database().await;
    check(&db, &db.pool).await;
    check(&db, &queen_jobs::MemoryBackend::new()).await;
}
