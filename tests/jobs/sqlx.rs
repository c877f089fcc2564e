//! The driver sqlx.

use crate::support::{Database, Log, Running, Task, log_job, wait_for};
use queen_jobs::{Context, JobError, State, Worker, enqueue};
use queen_tests::session::WAIT_TIMEOUT;
use sqlx::PgPool;
use std::path::Path;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

#[path = "../../examples/rust/src/billing.rs"]
mod billing;
#[path = "../../examples/rust/src/export.rs"]
mod export;
#[path = "../../examples/rust/src/service.rs"]
mod service;

/// Connects sqlx to the database of a connection string for tokio-postgres.
pub async fn pool(url: &str) -> PgPool {
    let option = |name: &str| url.split(' ').find_map(|one| one.strip_prefix(name)?.strip_prefix('=')).unwrap();
    let options = sqlx::postgres::PgConnectOptions::new_without_pgpass()
        .socket(Path::new(option("host")))
        .port(option("port").parse().unwrap())
        .username("postgres")
        .database(option("dbname"));
    sqlx::postgres::PgPoolOptions::new().acquire_timeout(WAIT_TIMEOUT).connect_with(options).await.unwrap()
}

async fn book(job: Task, State(pool): State<PgPool>, context: Context) -> Result<(), JobError> {
    let mut tx = pool.begin().await?;
    if context.first_time(&mut *tx).await? {
        sqlx::query("INSERT INTO booking VALUES ($1)").bind(job.n as i32).execute(&mut *tx).await?;
    }
    context.complete(&mut *tx).await?;
    if context.attempt() == 1 && job.n == 2 {
        return Err(JobError::retryable("it's \\broken $1"));
    }
    Ok(tx.commit().await?)
}

#[tokio::test]
async fn jobs_run_and_complete_in_transactions_of_sqlx() {
    let db = Database::new().await;
    db.session.run("CREATE TABLE booking (n int)").await;
    let pool = pool(&db.url).await;
    let mut tx = pool.begin().await.unwrap();
    enqueue(&mut *tx, &Task { n: 1 }).await.unwrap();
    tx.rollback().await.unwrap();
    let mut tx = pool.begin().await.unwrap();
    enqueue(&mut *tx, &Task { n: 2 }).await.unwrap();
    tx.commit().await.unwrap();
    enqueue(&pool, &Task { n: 3 }).await.unwrap();

    let worker = Running::start(Worker::new().state(pool.clone()).handle(book), pool.clone());
    wait_for("the bookings", async || db.session.number("SELECT count(*) FROM booking").await == 2).await;
    worker.stop().await;
    assert_eq!(db.session.one("SELECT string_agg(n::text, ' ' ORDER BY n) FROM booking").await, "2 3");
}

#[tokio::test]
async fn both_drivers_work_on_one_queue() {
    let db = Database::new().await;
    let pool = pool(&db.url).await;
    let log = Log::default();
    let worker = || Worker::new().concurrency(2).state(log.clone()).handle(log_job);
    let workers = [Running::start(worker(), pool.clone()), Running::start(worker(), db.pool.clone())];
    for n in 1..=50 {
        enqueue(&pool, &Task { n }).await.unwrap();
    }
    wait_for("all jobs", async || log.len() == 50).await;
    for worker in workers {
        worker.stop().await;
    }
    assert_eq!(log.sorted(), (1..=50).map(|n| (n, 1)).collect::<Vec<_>>());
}

#[tokio::test]
async fn the_example_books_each_payment_and_sends_its_receipt() {
    let db = Database::new().await;
    let admin = pool(&db.url).await;
    billing::deploy(&admin).await.unwrap();
    for (id, cents) in [(1, 2000), (2, 500)] {
        billing::pay(&admin, id, "ada", cents).await.unwrap();
    }
    let sent =
        "SELECT count(*) = 2 FROM queen.messages('receipts') WHERE queen.job_state('receipts', message_id) = 'done'";
    billing::work(&admin, || db.session.wait_for(sent)).await.unwrap();
    assert_eq!(db.session.number("SELECT cents FROM account WHERE name = 'ada'").await, 2500);
}

#[tokio::test]
async fn the_example_serves_requests_and_stops_together_with_its_workers() {
    let db = Database::new().await;
    let pool = pool(&db.url).await;
    let folder = tempfile::tempdir().unwrap();
    service::deploy(&pool, folder.path().into()).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let status_of = async |request: &str, body: &str| {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let headers = format!("content-type: application/json\r\ncontent-length: {}", body.len());
        stream.write_all(format!("{request} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response.split(' ').nth(1).unwrap().to_owned()
    };
    let (running, stopped) = tokio::sync::watch::channel(());
    let stop = || {
        let mut stopped = stopped.clone();
        async move { _ = stopped.changed().await }
    };
    let file = folder.path().join("balances.csv");
    let client = async {
        for request in ["PUT /payments/1", "PUT /payments/1", "PUT /payments/2"] {
            assert_eq!(status_of(request, r#"{"account": "ada", "cents": 700}"#).await, "202");
        }
        assert_eq!(status_of("PUT /payments/3", r#"{"account": "", "cents": 700}"#).await, "422");
        db.session.wait_for("SELECT NOT queen.has_work('payments', 'ledger')").await;
        assert_eq!(status_of("POST /exports", "").await, "202");
        wait_for("the export", async || file.exists()).await;
        drop(running);
    };
    let served = tokio::time::timeout(3 * WAIT_TIMEOUT, service::serve(&pool, listener, folder.path().into(), stop));
    tokio::join!(async { served.await.unwrap().unwrap() }, client);
    assert_eq!(std::fs::read_to_string(file).unwrap(), "ada,1400\n");
}

#[tokio::test]
async fn the_example_leaves_an_interrupted_export_to_the_next_worker() {
    let db = Database::new().await;
    let pool = pool(&db.url).await;
    let folder = tempfile::tempdir().unwrap();
    service::deploy(&pool, folder.path().into()).await.unwrap();
    enqueue(&pool, &export::ExportBalances).await.unwrap();
    let mut lock = pool.begin().await.unwrap();
    sqlx::raw_sql("LOCK account; INSERT INTO account VALUES ('ada', 1)").execute(&mut *lock).await.unwrap();
    let stop = async {
        db.session
            .wait_for("SELECT count(*) > 0 FROM pg_locks WHERE relation = 'account'::regclass AND NOT granted")
            .await;
        tokio::spawn(lock.commit());
    };
    let worker = || export::exporter(&pool, folder.path().into());
    worker().run_until(pool.clone(), stop).await.unwrap();
    assert_eq!(folder.path().read_dir().unwrap().count(), 0);
    let attempts = queen_jobs::testing::run_all(&pool, worker()).await.unwrap();
    assert_eq!((attempts[0].attempt, attempts[0].result), (1, queen_jobs::AttemptResult::Done));
}

#[tokio::test]
async fn a_worker_connects_beside_a_full_pool_with_its_hooks_and_logs_no_slow_wait() {
    crate::log::start();
    let (db, log) = (Database::new().await, Log::default());
    let options = (*pool(&db.url).await.connect_options()).clone();
    let options = sqlx::ConnectOptions::log_slow_statements(options, "warn".parse().unwrap(), Default::default());
    let sqlx = sqlx::postgres::PgPoolOptions::new().max_connections(1).after_connect(|connection, _| {
        Box::pin(async { sqlx::raw_sql("SET application_name = hooked").execute(connection).await.map(drop) })
    });
    let sqlx = sqlx.connect_lazy_with(options);
    let deadpool = crate::support::connect(&db.url).await;
    deadpool.resize(1);
    let _in_use = (sqlx.acquire().await.unwrap(), deadpool.get().await.unwrap());

    let worker = |group| Worker::new().group(group).state(log.clone()).handle(log_job);
    let _workers = [Running::start(worker("a"), sqlx.clone()), Running::start(worker("b"), deadpool.clone())];
    let waits = "SELECT count(*) > 0 FROM pg_stat_activity WHERE application_name = 'hooked' AND query LIKE 'CALL%'";
    db.session.wait_for(waits).await;
    enqueue(&db.pool, &Task { n: 1 }).await.unwrap();
    wait_for("both groups", async || log.len() == 2).await;
    assert_eq!(crate::log::lines_with("slow statement").len(), 1, "only the hook of the pool's own connection");
}
