//! A primary with a synchronous standby: the tests stop or kill the primary, and promote the standby.

mod broker;
mod http;
mod load;
mod patroni;
mod silence;
mod silent_commands;
mod traffic;

use queen_tests::Cluster;
use queen_tests::session::Session;

/// The settings of a primary whose commits wait for its standby.
const SYNCHRONOUS: &[(&str, &str)] =
    &[("synchronous_standby_names", "walreceiver"), ("dynamic_shared_memory_type", "mmap")];
/// The settings of a standby whose commits wait for no other standby after its promotion.
const LAST: &[(&str, &str)] = &[("synchronous_standby_names", "")];

/// Starts a primary and its synchronous standby, and creates a database.
async fn start_pair() -> (Cluster, Cluster, String) {
    let primary = Cluster::start_with(SYNCHRONOUS);
    let standby = primary.start_standby(LAST);
    let database = primary.fresh_database().await;
    (primary, standby, database)
}

/// Stops the replication. Commits on the primary wait from now on.
async fn disconnect(primary: &Session, standby: &Cluster) {
    standby.psql("postgres", "ALTER SYSTEM SET primary_conninfo = ''");
    standby.psql("postgres", "SELECT pg_reload_conf()");
    primary.wait_for("SELECT count(*) = 0 FROM pg_stat_replication").await;
}
