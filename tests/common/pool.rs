//! The clusters that tests share in turn. A test has its cluster to itself while it runs, because databases do not
//! isolate enough: `DROP DATABASE` interrupts every backend, a commit can wake a consumer of another database, and an
//! open transaction shows in all snapshots.

use crate::session::Pauses;
use crate::{Cluster, NO_BACKGROUND_WORKER, SUPERUSER, TEMPLATE};
use std::cell::RefCell;
use std::sync::{Mutex, PoisonError};

static STARTED: Mutex<Vec<&'static Cluster>> = Mutex::new(Vec::new());
static IDLE: Mutex<Vec<&'static Cluster>> = Mutex::new(Vec::new());

/// A cluster that a test uses until this is dropped.
struct Loan(&'static Cluster);

impl Drop for Loan {
    fn drop(&mut self) {
        IDLE.lock().unwrap_or_else(PoisonError::into_inner).push(self.0);
    }
}

thread_local! {
    /// Rust's harness gives each test a thread, whose end returns the cluster.
    static LOAN: RefCell<Option<Loan>> = const { RefCell::new(None) };
}

/// Returns the cluster of the running test. Earlier tests may have left roles in it, and lines in its log.
/// Call this in the test's own thread, and pass the result to tasks and other threads.
pub fn shared_cluster() -> &'static Cluster {
    let is_task = std::thread::current().name().is_some_and(|name| name.starts_with("tokio-"));
    assert!(!is_task, "call shared_cluster() outside of the spawned task, which does not know its test");
    crate::timing::begin();
    LOAN.with_borrow_mut(|loan| loan.get_or_insert_with(borrow).0)
}

/// Runs a test of a harness that reuses its threads, and returns the test's cluster to the pool.
pub fn returning_afterwards<T>(test: impl FnOnce() -> T) -> T {
    let result = test();
    LOAN.take();
    result
}

/// Creates a database that stays for the later tests of a cluster.
pub fn lasting_database(cluster: &Cluster) -> String {
    let database = cluster.fresh_database_blocking();
    cluster.databases.lock().unwrap_or_else(PoisonError::into_inner).retain(|name| *name != database);
    database
}

pub(crate) fn started() -> Vec<&'static Cluster> {
    STARTED.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

fn borrow() -> Loan {
    let idle = IDLE.lock().unwrap_or_else(PoisonError::into_inner).pop();
    // A prepared transaction prevents the drop. It would disturb the next test, so its cluster is not used again.
    Loan(idle.filter(|cluster| drop_databases(cluster).is_ok()).unwrap_or_else(start))
}

fn start() -> &'static Cluster {
    let mut cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    cluster.is_shared = true;
    // A session leaves a file with the layout of the catalogs, which that of each copy would otherwise write anew.
    cluster.psql(SUPERUSER, &format!("ALTER DATABASE {TEMPLATE} ALLOW_CONNECTIONS true"));
    cluster.psql(TEMPLATE, "SELECT");
    cluster.psql(SUPERUSER, &format!("ALTER DATABASE {TEMPLATE} ALLOW_CONNECTIONS false"));
    let cluster = Box::leak(Box::new(cluster));
    STARTED.lock().unwrap_or_else(PoisonError::into_inner).push(cluster);
    cluster
}

/// Drops the databases of the previous test. Each takes 9 MB, often of memory.
fn drop_databases(cluster: &Cluster) -> Result<(), tokio_postgres::Error> {
    let databases = std::mem::take(&mut *cluster.databases.lock().unwrap_or_else(PoisonError::into_inner));
    cluster.administer(async |client| {
        // The drop would end these sessions too, but then sleep for 100 ms.
        let end_sessions = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = ANY ($1)";
        let mut pauses = Pauses::default();
        while client.execute(end_sessions, &[&databases]).await? > 0 && pauses.sleep().await {}
        for database in &databases {
            client.batch_execute(&format!("DROP DATABASE IF EXISTS {database} WITH (FORCE)")).await?;
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a test that leaves what `sql` does in its database.
    fn other_test(sql: &'static str) -> &'static Cluster {
        let test = move || {
            let cluster = shared_cluster();
            cluster.psql(&cluster.fresh_database_blocking(), sql);
            cluster
        };
        std::thread::spawn(test).join().expect("the other test")
    }

    #[test]
    fn a_test_meets_no_other_test_and_none_of_their_databases() {
        let own = shared_cluster();
        let first = other_test("SELECT");
        assert_ne!(first.socket_dir(), own.socket_dir());

        let second = other_test("BEGIN; CREATE TABLE t (); PREPARE TRANSACTION 'left'");
        assert_eq!(second.socket_dir(), first.socket_dir());
        assert_eq!(second.psql(SUPERUSER, "SELECT count(*) FROM pg_database WHERE datname ~ '^t[0-9]'"), "1");

        assert_eq!(other_test("SELECT").psql(SUPERUSER, "SELECT count(*) FROM pg_prepared_xacts"), "0");
        assert_eq!(shared_cluster().socket_dir(), own.socket_dir());
    }
}
