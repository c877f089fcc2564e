//! Workers behind PgBouncer in transaction mode.

use crate::support::{DRIVERS, Database, Log, Running, SETTLED, Task, connect, log_job, wait_for};
use queen_jobs::{Context, JobError, State, Worker, enqueue};
use queen_tests::pgbouncer::PgBouncer;
use queen_tests::{Cluster, alter_database, shared_cluster};
use std::time::Duration;

const PORT: u16 = 6499;

/// Starts PgBouncer with few connections to PostgreSQL, so that clients get another one for each transaction. Returns it
/// with the connection string of the database.
pub async fn start(cluster: &Cluster, db: &Database) -> (PgBouncer, String) {
    let settings = "default_pool_size = 6\nignore_startup_parameters = extra_float_digits";
    let pgbouncer = PgBouncer::start_on(PORT, cluster, cluster.port(), settings).await;
    let url = db.url.replace(&format!("port={}", cluster.port()), &format!("port={PORT}"));
    (pgbouncer, url)
}

/// Fails once, so that the worker also reports failures through PgBouncer.
async fn fail_once(job: Task, State(log): State<Log>, context: Context) -> Result<(), JobError> {
    log.add(&job, &context);
    tokio::time::sleep(Duration::from_millis(2)).await;
    if context.attempt() == 1 { Err(JobError::retryable("once")) } else { Ok(()) }
}

#[tokio::test]
async fn workers_run_behind_pgbouncer_in_transaction_mode() {
    let db = Database::new().await;
    let (_pgbouncer, url) = start(shared_cluster(), &db).await;
    let pool = connect(&url).await;
    let sqlx = crate::sqlx::pool(&url).await;
    let log = Log::default();
    let worker = || Worker::new().concurrency(4).state(log.clone()).handle(fail_once);
    let workers = [
        Running::start(worker(), pool.clone()),
        Running::start(worker(), sqlx.clone()),
        Running::start(worker(), pool.clone()),
    ];
    let mut producers = tokio::task::JoinSet::new();
    for n in 1..=100 {
        let (pool, sqlx) = (pool.clone(), sqlx.clone());
        producers.spawn(async move {
            match n % 2 {
                0 => enqueue(&pool, &Task { n }).await.unwrap(),
                _ => enqueue(&sqlx, &Task { n }).await.unwrap(),
            }
        });
    }
    producers.join_all().await;
    wait_for("all attempts", async || log.len() >= 200).await;
    for worker in workers {
        worker.stop().await;
    }
    let expected: Vec<_> = (1..=100).flat_map(|n| [(n, 1), (n, 2)]).collect();
    assert_eq!(log.sorted(), expected);
    let unsettled = "SELECT pending + processing FROM queen.queues WHERE queue = 'tasks'";
    assert_eq!(db.session.number(unsettled).await, 0);
}

#[tokio::test]
async fn a_worker_leaves_no_settings_in_the_sessions_of_pgbouncer() {
    let (db, log) = (Database::new().await, Log::default());
    let defaults = [("default_transaction_isolation", "serializable"), ("default_transaction_read_only", "on")];
    db.session.run(&alter_database(&db.session.one("SELECT current_database()").await, &defaults)).await;
    let (cluster, settings) =
        (shared_cluster(), "default_pool_size = 6\nignore_startup_parameters = extra_float_digits");
    let pgbouncer = PgBouncer::start(cluster, cluster.port(), settings).await;
    let url = format!("{} user=postgres dbname={}", pgbouncer.address, db.url.rsplit('=').next().unwrap());
    for (n, driver) in (1..).zip(DRIVERS) {
        enqueue(&db.pool, &Task { n }).await.unwrap();
        let worker = Running::start(Worker::new().state(log.clone()).handle(log_job), driver.connect(&url).await);
        db.session.wait_for(SETTLED).await;
        worker.stop().await;
    }
    // Open transactions make PgBouncer hand out all its sessions. A client without a name sees that of the last one,
    // however that was set, so these have a name.
    let mut clients = Vec::new();
    for _ in 0..6 {
        let client = connect(&format!("{url} application_name=shop")).await.get().await.unwrap();
        client.batch_execute("BEGIN").await.unwrap();
        let settings = "SELECT concat_ws('|', current_setting('transaction_isolation'), current_setting('application_name'),
                                         current_setting('transaction_read_only'), current_setting('statement_timeout'))";
        assert_eq!(client.query_one(settings, &[]).await.unwrap().get::<_, &str>(0), "serializable|shop|on|0");
        let check_interval = client.query_one("SHOW client_connection_check_interval", &[]).await.unwrap();
        assert_eq!(check_interval.get::<_, &str>(0), "0");
        clients.push(client);
    }
}
