//! The program for "Bad neighbours" in `../README.md`.

use queen_jobs::{Client, Context, Job, JobError, Pool, Retry, State, Worker, once, stop_signal};
use serde::{Deserialize, Serialize};
use sqlx::AssertSqlSafe;
use sqlx::postgres::{PgConnectOptions, PgConnection, PgPool, PgPoolOptions};
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::sleep;

#[derive(Deserialize)]
struct Settings {
    database: String,
    folder: PathBuf,
    lease: u64,
    grace: u64,
    concurrency: usize,
    health_file: PathBuf,
    driver: String,
    pool: Address,
    pool_size: Option<u32>,
}

#[derive(Deserialize)]
struct Address {
    host: String,
    port: u16,
    database: String,
    user: String,
}

static SETTINGS: LazyLock<Settings> =
    LazyLock::new(|| serde_json::from_str(&std::env::var("WORKER_SETTINGS").unwrap()).unwrap());

#[derive(Serialize, Deserialize)]
struct Entry<const IS_LIMITED: bool> {
    id: String,
    action: String,
}

impl Job for Entry<false> {
    const NAME: &'static str = "entry";
    const QUEUE: &'static str = "analytics";
}

impl Job for Entry<true> {
    const NAME: &'static str = "limited";
    const QUEUE: &'static str = "passwords";

    fn retry() -> Retry {
        Retry::fixed(2, Duration::from_millis(10))
    }
}

/// The transaction of a handler, and its pool.
enum Access<'c> {
    Sqlx(&'c mut PgConnection, PgPool),
    TokioPostgres(&'c Client, Pool),
}

impl Access<'_> {
    async fn run(&mut self, sql: &str) -> Result<(), JobError> {
        match self {
            Self::Sqlx(tx, _) => _ = sqlx::raw_sql(AssertSqlSafe(sql)).execute(&mut **tx).await?,
            Self::TokioPostgres(tx, _) => tx.batch_execute(sql).await?,
        }
        Ok(())
    }

    async fn look_up(&mut self) -> Result<(), JobError> {
        match self {
            Self::Sqlx(_, pool) => _ = sqlx::raw_sql("SELECT 1").execute(&*pool).await?,
            Self::TokioPostgres(_, pool) => pool.get().await?.batch_execute("SELECT 1").await?,
        }
        Ok(())
    }
}

async fn wait_for_file(name: &str) {
    while !SETTINGS.folder.join(name).exists() {
        sleep(Duration::from_millis(200)).await;
    }
}

async fn act(id: &str, actions: &str, mut access: Access<'_>, context: Context) -> Result<(), JobError> {
    let report = |event: &str| {
        let (attempt, pid) = (context.attempt(), std::process::id());
        let line = serde_json::json!({"event": event, "id": id, "attempt": attempt, "pid": pid});
        std::io::stdout().write_all(format!("{line}\n").as_bytes()).unwrap();
    };
    let insert = format!("INSERT INTO ledger (id) VALUES ('{id}')");
    access.run(&insert).await?;
    report("start");
    for action in actions.split(' ') {
        match action {
            "book" => {}
            "pause" => sleep(Duration::from_secs(1)).await,
            "lookup" => access.look_up().await?,
            "lock" => access.run("INSERT INTO locked VALUES ('')").await?,
            "hang" => {
                wait_for_file("gate").await;
                _ = access.run(&insert).await;
                report("late");
            }
            "linger" => wait_for_file("second gate").await,
            "fork" => {
                let script = r#"while [ -d "$0" ] && [ ! -e "$0/gate" ]; do sleep 1; done"#;
                let mut child = Command::new("sh").args(["-c", script]).arg(&SETTINGS.folder).spawn()?;
                std::thread::spawn(move || child.wait());
                report("forked");
            }
            "role" => access.run("SET LOCAL ROLE customer").await?,
            _ => return Err(JobError::fatal(format!("unknown action {action}"))),
        }
    }
    Ok(())
}

async fn with_sqlx<const IS_LIMITED: bool>(
    entry: Entry<IS_LIMITED>,
    tx: &mut PgConnection,
    State(pool): State<PgPool>,
    context: Context,
) -> Result<(), JobError> {
    act(&entry.id, &entry.action, Access::Sqlx(tx, pool), context).await
}

async fn with_client<const IS_LIMITED: bool>(
    entry: Entry<IS_LIMITED>,
    tx: &Client,
    State(pool): State<Pool>,
    context: Context,
) -> Result<(), JobError> {
    act(&entry.id, &entry.action, Access::TokioPostgres(tx, pool), context).await
}

/// Returns the workers for `entry` and `limited`, and the size of their pool.
fn sqlx_workers() -> ([Worker; 2], usize) {
    let Address { host, port, database, user } = &SETTINGS.pool;
    let address = PgConnectOptions::new().host(host).port(*port).database(database).username(user);
    let size = SETTINGS.pool_size.unwrap_or(PgPoolOptions::new().get_max_connections());
    let pool = PgPoolOptions::new().max_connections(size).connect_lazy_with(address);
    let worker = || Worker::new().state(pool.clone());
    ([worker().handle(once(&pool, with_sqlx::<false>)), worker().handle(once(&pool, with_sqlx::<true>))], size as usize)
}

fn deadpool_workers() -> ([Worker; 2], usize) {
    let Address { host, port, database, user } = &SETTINGS.pool;
    let mut address = tokio_postgres::Config::new();
    address.host(host).port(*port).dbname(database).user(user);
    let pool = Pool::builder(deadpool_postgres::Manager::new(address, tokio_postgres::NoTls)).build().unwrap();
    // The default grows with the machine's cores, and some cases need fewer connections than worker slots.
    let size = SETTINGS.pool_size.map_or(pool.status().max_size.clamp(4, 8), |size| size as usize);
    pool.resize(size);
    let worker = || Worker::new().state(pool.clone());
    if SETTINGS.driver == "tokio_postgres" {
        let entries = worker().handle(once(&pool, with_client::<false>));
        return ([entries, worker().handle(once(&pool, with_client::<true>))], size);
    }
    let hidden = pool.clone();
    let get = move || {
        let pool = hidden.clone();
        async move {
            let object = Arc::new(Mutex::new(pool.get().await?)).lock_owned().await;
            Ok::<_, deadpool_postgres::PoolError>(OwnedMutexGuard::map(object, |object| &mut ***object))
        }
    };
    ([worker().handle(once(get.clone(), with_client::<false>)), worker().handle(once(get, with_client::<true>))], size)
}

async fn serve(worker: Worker) {
    let database = queen_jobs::connect(&SETTINGS.database).await.unwrap();
    let worker = worker
        .lease(Duration::from_secs(SETTINGS.lease))
        .grace(Duration::from_secs(SETTINGS.grace))
        .concurrency(SETTINGS.concurrency);
    worker.run_until(database, stop_signal()).await.unwrap();
}

#[tokio::main(flavor = "current_thread")]
pub async fn main() {
    use tracing_subscriber::prelude::*;
    // sqlx itself warns of each wait for a connection that takes two seconds.
    let is_wanted = tracing_subscriber::filter::filter_fn(|line| line.target() != "sqlx::pool::acquire");
    tracing_subscriber::fmt().with_writer(std::io::stderr).finish().with(is_wanted).init();
    let ([entries, limited], size) = if SETTINGS.driver == "sqlx" { sqlx_workers() } else { deadpool_workers() };
    std::fs::write(SETTINGS.folder.join("pool_size"), size.to_string()).unwrap();
    tokio::join!(serve(entries.health_file(&SETTINGS.health_file)), serve(limited.timeout(Duration::from_secs(1))));
}
