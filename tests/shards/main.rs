//! Queues that are distributed over several PostgreSQL servers (shards), with a router in front of them. Needs Debian's
//! `postgresql-15-plproxy`.

mod dead_letters;
mod faults;
mod http;
mod jobs;
mod limits;
mod lists;
mod outage;
mod reference;
mod rules;
mod schedules;
mod unusual;
mod upgrade;
mod walk;

use queen_tests::session::Session;
use queen_tests::{Cluster, SUPERUSER, defaults};
use tokio::sync::OnceCell;

/// The database of each server.
const DATABASE: &str = "queen";

/// A router and its shards.
struct Setup {
    router: &'static Cluster,
    shards: Vec<Cluster>,
}

impl Setup {
    fn start(shards: usize) -> Setup {
        Setup::of((0..shards).map(|_| Cluster::start_plain()).collect())
    }

    /// Starts a router for these servers. One that has the database already keeps it.
    fn of(shards: Vec<Cluster>) -> Setup {
        let router = Box::leak(Box::new(Cluster::start_plain()));
        for cluster in std::iter::once(&*router).chain(&shards) {
            cluster.try_psql(SUPERUSER, &format!("CREATE DATABASE {DATABASE}"));
            cluster.psql(DATABASE, "CREATE EXTENSION IF NOT EXISTS queen_shards CASCADE");
        }
        for (n, shard) in shards.iter().enumerate() {
            let set_shard = format!("SELECT queen_shards.set_shard({n}, {})", shards.len());
            shard.psql(DATABASE, &format!("{set_shard}; ALTER ROLE queen_router LOGIN"));
            shard.psql(DATABASE, &defaults::statement(defaults::current()));
        }
        router.psql(DATABASE, &set_router(&shards.iter().collect::<Vec<_>>()));
        Setup { router, shards }
    }

    /// Connects to the router as superuser.
    async fn session(&self) -> Session {
        Session::open(self.router, DATABASE).await
    }

    /// Connects to a shard as superuser.
    async fn shard(&self, n: usize) -> Session {
        Session::open(&self.shards[n], DATABASE).await
    }
}

fn set_router(shards: &[&Cluster]) -> String {
    let connection =
        |shard: &&Cluster| format!("'host={} port={} dbname={DATABASE}'", shard.socket_dir().display(), shard.port());
    let connections: Vec<String> = shards.iter().map(connection).collect();
    format!("SELECT queen_shards.set_router(ARRAY[{}], 'queen_router')", connections.join(", "))
}

/// The four shards and the router that most tests share. Each test uses queues of its own.
async fn shared() -> &'static Setup {
    static SHARED: OnceCell<Setup> = OnceCell::const_new();
    SHARED.get_or_init(|| async { tokio::task::block_in_place(|| Setup::start(4)) }).await
}

/// Returns a queue name that belongs to this shard.
async fn queue_of(router: &Session, shard: usize, prefix: &str) -> String {
    let sql = format!(
        "SELECT n FROM (SELECT '{prefix}' || i AS n FROM generate_series(1, 1000) i) q WHERE queen_shards.of_queue(n) = {shard} LIMIT 1"
    );
    router.one(&sql).await
}

/// Returns the SQLSTATE and the message of the error with which a statement fails.
async fn error_of(session: &Session, sql: &str) -> (String, String) {
    let error = session.try_rows(sql).await.expect_err(sql);
    let error = error.as_db_error().unwrap_or_else(|| panic!("{sql}: {error}"));
    (error.code().code().to_owned(), error.message().to_owned())
}
