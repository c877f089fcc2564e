//! The sidecar goes on after its connections have fallen silent. `RUST_TEST_NOCAPTURE=1` shows how soon.

use crate::silent_commands::{end_of, start_push};
use crate::traffic::Traffic;
use crate::{LAST, SYNCHRONOUS};
use queen_tests::client_host::{ClientHost, unused_address};
use queen_tests::pgbouncer::{PgBouncer, unused_port};
use queen_tests::relay::Relay;
use queen_tests::session::Session;
use queen_tests::sidecar::{Sidecar, json};
use queen_tests::{Cluster, NO_BACKGROUND_WORKER, shared_cluster};
use std::time::Instant;

pub const LOCK_PARTITION: &str = "BEGIN; SELECT queen.push('q', '0', '0'); SELECT queen.flush()";

pub fn local_url(port: u16, database: &str) -> String {
    format!("host=127.0.0.1 port={port} user=postgres dbname={database}")
}

pub async fn wait_until_blocked(observer: &Session, program: &str) {
    let condition = format!("application_name = '{program}' AND wait_event_type = 'Lock'");
    observer.wait_for(&format!("SELECT count(*) > 0 FROM pg_stat_activity WHERE {condition}")).await;
}

/// Starts the sidecar with the settings of the guide to high availability.
fn start_sidecar(cluster: &'static Cluster, database: &str, url: &str) -> Sidecar {
    let environment = [("DATABASE_URL", url), ("QUEEN_DATABASE_WAIT_SECONDS", "30"), ("QUEEN_POOL_SIZE", "16")];
    Sidecar::start_with(cluster, database, &environment)
}

/// Without a background worker, timers depend on the sidecar. The cluster's guard removes it when this process ends.
fn start_cluster(address: &str, settings: &[(&str, &str)]) -> &'static Cluster {
    Box::leak(Box::new(Cluster::start_with(
        &[settings, &[("listen_addresses", address), NO_BACKGROUND_WORKER]].concat(),
    )))
}

#[tokio::test(flavor = "multi_thread")]
async fn one_missed_answer_ends_all_silent_connections_and_repeats_nothing() {
    let cluster = shared_cluster();
    let database = cluster.fresh_database().await;
    let relay = Relay::start(cluster).await;
    let http = start_sidecar(cluster, &database, &local_url(relay.port, &database));
    let (locker, observer) = (Session::open(cluster, &database).await, Session::open(cluster, &database).await);
    let push = async |n: i32| {
        http.post("/api/v1/push", &json!({"items": [{"queue": "q", "partition": "0", "payload": n}]})).await
    };
    push(1).await.expect(201);
    locker.run(LOCK_PARTITION).await;
    let lose_answer = async {
        wait_until_blocked(&observer, "queen-sidecar").await;
        // Leave several idle connections in the pool.
        tokio::join!(http.get("/health"), http.get("/health"), http.get("/health"));
        relay.silence_connections();
        locker.run("ROLLBACK").await;
        assert_eq!(http.get("/health").await.expect(503)["database"], "disconnected");
        http.get("/health").await.expect(200);
    };
    let both = async { tokio::join!(push(2), lose_answer) };
    let (lost, ()) = tokio::time::timeout(queen_tests::session::WAIT_TIMEOUT, both).await.unwrap();
    assert!(lost.expect(500)["error"].as_str().unwrap().contains("it is unknown whether"), "{lost:?}");
    push(3).await.expect(201);
    let stored = "SELECT string_agg(payload_text, ' ' ORDER BY \"offset\") FROM queen.messages('q')";
    assert_eq!(observer.one(stored).await, "1 2 3");
}

#[tokio::test(flavor = "multi_thread")]
async fn work_goes_on_after_the_primary_hangs() {
    let (first, second) = (unused_address(), unused_address());
    let primary = start_cluster(&first, SYNCHRONOUS);
    let standby = primary.start_standby(&[LAST, &[("listen_addresses", &second)]].concat());
    let database = primary.fresh_database().await;
    let url = format!("host={first},{second} port={} user=postgres dbname={database}", primary.port());
    let traffic = Traffic::start(start_sidecar(primary, &database, &url)).await;
    let _hanging = primary.suspend();
    let began = Instant::now();
    standby.promote();
    traffic.assert_recovery("a hanging primary", began, &Session::open(&standby, &database).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn work_goes_on_after_a_proxy_falls_silent() {
    let cluster = shared_cluster();
    let database = cluster.fresh_database().await;
    let relay = Relay::start(cluster).await;
    let traffic = Traffic::start(start_sidecar(cluster, &database, &local_url(relay.port, &database))).await;
    relay.silence_connections();
    traffic.assert_recovery("a silent proxy", Instant::now(), &Session::open(cluster, &database).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn work_goes_on_after_a_proxy_falls_silent_behind_pgbouncer() {
    let cluster = shared_cluster();
    let database = cluster.fresh_database().await;
    let relay = Relay::start(cluster).await;
    let server = format!("[databases]\n{database} = {}", local_url(relay.port, &database));
    let pgbouncer = PgBouncer::start(cluster, cluster.port(), &server).await;
    let url = format!("{} user=postgres dbname={database} pgbouncer=true", pgbouncer.address);
    let traffic = Traffic::start(start_sidecar(cluster, &database, &url)).await;
    relay.silence_connections();
    let primary = Session::open(cluster, &database).await;
    traffic.assert_recovery("a silent proxy behind PgBouncer", Instant::now(), &primary).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn work_goes_on_after_a_host_vanishes() {
    let address = unused_address();
    let cluster = start_cluster(&address, &[]);
    let host = ClientHost::start(&address, cluster.port()).await;
    let (observer, vanished_at) = vanish_in_transactions("a vanished host", cluster, &host).await;
    let left_behind = format!("client_addr IS NOT NULL AND backend_start < '{vanished_at}'");
    observer.wait_for(&format!("SELECT count(*) = 0 FROM pg_stat_activity WHERE {left_behind}")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn work_goes_on_after_a_host_vanishes_in_front_of_pgbouncer() {
    let (address, port) = (unused_address(), unused_port());
    let cluster = shared_cluster();
    let settings = format!(
        "listen_addr = {address}\ntcp_keepidle = 30\ntcp_keepintvl = 10\ntcp_keepcnt = 3\ntcp_user_timeout = 60000"
    );
    let _pgbouncer = PgBouncer::start_on(port, cluster, cluster.port(), &settings).await;
    let host = ClientHost::start(&address, &port.to_string()).await;
    vanish_in_transactions("a vanished host with PgBouncer", cluster, &host).await;
}

/// The host vanishes while the sidecar and `queen push` wait for a partition. The command then gets the lock, and its
/// transaction stays open. Returns a session, and the time of the outage.
async fn vanish_in_transactions(outage: &str, cluster: &'static Cluster, host: &ClientHost) -> (Session, String) {
    let database = cluster.fresh_database().await;
    let url = format!("{} pgbouncer=true", local_url(host.port, &database));
    let traffic = Traffic::start(start_sidecar(cluster, &database, &url)).await;
    let (locker, observer) = (Session::open(cluster, &database).await, Session::open(cluster, &database).await);
    locker.run(LOCK_PARTITION).await;
    let command = start_push(&url);
    wait_until_blocked(&observer, "queen push").await;
    wait_until_blocked(&observer, "queen-sidecar").await;
    let vanished_at = observer.one("SELECT now()").await;
    host.vanish().await;
    locker.run("ROLLBACK").await;
    traffic.assert_recovery(outage, Instant::now(), &observer).await;
    assert_eq!(end_of(command).await.status.code(), Some(1));
    (observer, vanished_at)
}
