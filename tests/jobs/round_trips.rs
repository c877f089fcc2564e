//! Counts the round trips of `once` on the wire.

use crate::support::{DRIVERS, Database, Driver, Running, SETTLED, Task, connect, wait_for};
use queen_jobs::{Client, JobError, Worker, enqueue, once};
use queen_tests::shared_cluster;
use sqlx::PgConnection;
use sqlx::postgres::PgPoolOptions;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UnixStream};

/// Relays one connection, and counts how often the client speaks after the server has.
async fn relay(listener: TcpListener, trips: Arc<AtomicUsize>) {
    let cluster = shared_cluster();
    let mut client = listener.accept().await.unwrap().0;
    let mut server =
        UnixStream::connect(cluster.socket_dir().join(format!(".s.PGSQL.{}", cluster.port()))).await.unwrap();
    let (mut request, mut answer, mut is_answered) = (vec![0; 65_536], vec![0; 65_536], true);
    loop {
        tokio::select! {
            biased;
            Ok(bytes @ 1..) = client.read(&mut request) => {
                trips.fetch_add(usize::from(std::mem::take(&mut is_answered)), SeqCst);
                _ = server.write_all(&request[..bytes]).await;
            }
            Ok(bytes @ 1..) = server.read(&mut answer) => {
                is_answered = true;
                _ = client.write_all(&answer[..bytes]).await;
            }
            else => return,
        }
    }
}

async fn idle(_: Task, _: &Client) -> Result<(), JobError> {
    Ok(())
}

async fn idle_with_sqlx(_: Task, _: &mut PgConnection) -> Result<(), JobError> {
    Ok(())
}

/// Two of the six are the pings with which the pool of sqlx hands a connection out and takes it back.
#[tokio::test]
async fn once_takes_two_round_trips_with_tokio_postgres_and_six_with_sqlx() {
    let db = Database::new().await;
    for (driver, expected) in DRIVERS.into_iter().zip([2, 6]) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let name = db.url.rsplit('=').next().unwrap();
        let url = format!("postgres://postgres@{}/{name}?sslmode=disable", listener.local_addr().unwrap());
        let trips = Arc::new(AtomicUsize::new(0));
        tokio::spawn(relay(listener, trips.clone()));
        let sqlx = PgPoolOptions::new().max_connections(1).connect_lazy(&url).unwrap();
        let worker = match driver {
            Driver::TokioPostgres => Worker::new().handle(once(&connect(&url).await, idle)),
            Driver::Sqlx => Worker::new().handle(once(&sqlx, idle_with_sqlx)),
        };
        let worker = Running::start(worker.concurrency(1), db.pool.clone());
        // The first job also pays for the login.
        for n in 1..=2 {
            trips.store(0, SeqCst);
            enqueue(&db.pool, &Task { n }).await.unwrap();
            db.session.wait_for(SETTLED).await;
            wait_for("an idle pool", async || sqlx.num_idle() == sqlx.size() as usize).await;
        }
        assert_eq!(trips.load(SeqCst), expected, "{driver:?}");
        worker.stop().await;
    }
}
