//! The network or the primary fails under a busy ordered subscriber with `once`: see "Network faults" in `README.md`.

use crate::ledger::{Form, Ledger};
use crate::process::Worker;
use crate::rights::Role;
use crate::rights::SERVICE;
use crate::scene::{OTHER_BACKENDS, Scene, with};
use crate::{Language, trial};
use libtest_mimic::Trial;
use queen_tests::Cluster;
use queen_tests::client_host::{ClientHost, unused_address};
use queen_tests::pgbouncer::{PgBouncer, unused_port};
use queen_tests::relay::Relay;
use serde_json::json;
use std::time::{Duration, Instant};

const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const EVENTS_PER_KEY: usize = 10;

/// Each handler locks its key, as an update of a balance would. Two wait for the test in their statement.
const DURING_INSERT: &str = "
    CREATE FUNCTION during_insert() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        PERFORM pg_advisory_xact_lock(ascii(NEW.id)), pg_sleep(0.02);
        PERFORM pg_advisory_xact_lock_shared(1) WHERE NEW.id IN ('a3', 'b3');
        RETURN NULL;
    END $$;
    CREATE TRIGGER during_insert AFTER INSERT ON ledger FOR EACH ROW EXECUTE FUNCTION during_insert()";

#[derive(Clone, Copy)]
struct Setup {
    language: Language,
    /// Whether the lease and the keepalives are shorter than the manual's.
    is_short: bool,
    /// Whether Rust's worker has sqlx, and its handlers tokio-postgres.
    swaps_drivers: bool,
}

pub fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    macro_rules! add {
        ($setup:expr, $module:expr; $($case:ident),*) => {$({
            let setup: Setup = $setup;
            let name = format!("{}::network::{}{}", setup.language.label(), $module, stringify!($case));
            trials.push(trial(name, move || $case(setup)));
        })*};
    }
    for language in Language::on(Role::Service) {
        let long = Setup { language, is_short: false, swaps_drivers: false };
        let short = Setup { is_short: true, ..long };
        add!(long, "long::"; the_host_vanishes, the_host_vanishes_behind_pgbouncer, the_primary_hangs, a_proxy_goes_silent);
        add!(short, "long::"; slow_statements_and_commits_are_left_alone);
        add!(Setup { swaps_drivers: true, ..long }, ""; a_worker_sets_keepalives_unless_they_are_chosen_or_pooled);
        match language.name {
            "python" => add!(short, ""; the_primary_hangs),
            "rust" => {
                add!(short, ""; a_proxy_goes_silent);
                add!(Setup { swaps_drivers: true, ..long }, "long::swapped::"; the_primary_hangs, a_proxy_goes_silent);
            }
            _ => add!(short, ""; the_host_vanishes),
        }
    }
    trials
}

impl Setup {
    fn subscriber(self, ledger: &Ledger<'_>, port: u16) -> Worker {
        let mut url = format!("postgresql://{}@127.0.0.1:{port}/{}", ledger.scene.login(), ledger.scene.database);
        // The other drivers have no such options, or have them by default.
        if self.language.name == "python" {
            url.push_str("?connect_timeout=3&keepalives_idle=10&keepalives_interval=5&tcp_user_timeout=15000");
        }
        ledger.worker(json!({
            "database": url, "pool_url": url, "pool_size": 4, "pool_timeout": 30, "concurrency": 4, "attempts": 20,
            "lease": if self.is_short { 9 } else { 60 }, "swaps_drivers": self.swaps_drivers,
        }))
    }

    fn start_cluster(self, address: &str) -> Cluster {
        let [idle, interval, timeout] = if self.is_short { ["3", "1", "6s"] } else { ["30", "10", "60s"] };
        Cluster::start_with(&[
            ("listen_addresses", address),
            ("tcp_keepalives_idle", idle),
            ("tcp_keepalives_interval", interval),
            ("tcp_keepalives_count", "3"),
            ("tcp_user_timeout", timeout),
        ])
    }
}

async fn start_pgbouncer(cluster: &Cluster, address: &str) -> (PgBouncer, ClientHost) {
    let settings = format!(
        "listen_addr = {address}\nignore_startup_parameters = extra_float_digits\n\
         tcp_keepidle = 30\ntcp_keepintvl = 10\ntcp_keepcnt = 3\ntcp_user_timeout = 60000\n\
         [databases]\n* = host={address} port={} user={SERVICE}",
        cluster.port()
    );
    let port = unused_port();
    let pgbouncer = PgBouncer::start_on(port, cluster, cluster.port(), &settings).await;
    (pgbouncer, ClientHost::start(address, &port.to_string()).await)
}

fn ids() -> Vec<String> {
    KEYS.iter().flat_map(|key| (0..EVENTS_PER_KEY).map(move |n| format!("{key}{n}"))).collect()
}

async fn with_backlog(scene: Scene<'_>) -> Ledger<'_> {
    let ledger = Ledger::in_scene(scene, Form::Event).await;
    ledger.scene.session.run(DURING_INSERT).await;
    ledger.at_commit("PERFORM pg_advisory_xact_lock_shared(1) WHERE NEW.id = 'c3'").await;
    ledger.scene.session.run("SELECT pg_advisory_lock(1)").await;
    ledger.scene.push(ids().iter().map(|id| with(ledger.entry(id), json!({"partition": id[..1]})))).await;
    ledger
}

/// Waits until two handlers are in a statement, and one in its commit. The fourth goes on with other keys.
async fn wait_for_open_transactions(ledger: &Ledger<'_>) {
    let sql = format!(
        "SELECT count(*) = 3 FROM pg_locks
          WHERE locktype = 'advisory' AND objid = 1 AND NOT granted AND pid IN (SELECT pid FROM {OTHER_BACKENDS})"
    );
    ledger.scene.session.wait_for(&sql).await;
}

async fn assert_booked_in_order(ledger: &Ledger<'_>, case: &str, fault: Instant) {
    let Scene { session, language, .. } = &ledger.scene;
    session.run("SELECT pg_advisory_unlock_all()").await;
    while ledger.scene.unsettled().await > 0 {
        assert!(fault.elapsed() < Duration::from_secs(180), "booked only {:?}", ledger.booked("service").await);
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    eprintln!("{}, {case}: all events are booked after {} s", language.name, fault.elapsed().as_secs());
    ledger.scene.assert_no_dead_letter().await;
    assert_eq!(session.one("SELECT string_agg(id, ' ' ORDER BY ascii(id), number) FROM ledger").await, ids().join(" "));
}

async fn the_host_vanishes(setup: Setup) {
    let address = unused_address();
    let cluster = setup.start_cluster(&address);
    vanish(setup, &cluster, ClientHost::start(&address, cluster.port()).await, "vanished host").await;
}

async fn the_host_vanishes_behind_pgbouncer(setup: Setup) {
    let address = unused_address();
    let cluster = setup.start_cluster(&address);
    let (_pgbouncer, host) = start_pgbouncer(&cluster, &address).await;
    vanish(setup, &cluster, host, "vanished host behind PgBouncer").await;
}

async fn vanish(setup: Setup, cluster: &Cluster, host: ClientHost, case: &str) {
    let ledger = with_backlog(Scene::on(cluster, setup.language).await).await;
    let vanished = setup.subscriber(&ledger, host.port);
    wait_for_open_transactions(&ledger).await;
    let fault = Instant::now();
    host.vanish().await;
    drop(vanished);
    let _successor = setup.subscriber(&ledger, host.port);
    assert_booked_in_order(&ledger, case, fault).await;
}

/// The relay stands for the address that moves to the new primary, because `pg` and sqlx take only one host.
async fn the_primary_hangs(setup: Setup) {
    let primary = Cluster::start();
    let mut ledger = with_backlog(Scene::on(&primary, setup.language).await).await;
    let standby = primary.start_standby(&[]);
    let relay = Relay::start(&primary).await;
    // The standby lags, and later gives the ids of the open transactions to others, which commit.
    if setup.is_short {
        standby.psql("postgres", "ALTER SYSTEM SET primary_conninfo = ''");
        standby.psql("postgres", "SELECT pg_reload_conf()");
    }
    let _subscriber = setup.subscriber(&ledger, relay.port);
    wait_for_open_transactions(&ledger).await;
    let fault = Instant::now();
    let _suspended = primary.suspend();
    standby.promote();
    ledger.scene.connect_to(&standby).await;
    ledger
        .scene
        .session
        .run("DO 'BEGIN FOR n IN 1..2000 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END'")
        .await;
    relay.lead_to(&standby);
    assert_booked_in_order(&ledger, "hung primary", fault).await;
}

async fn a_proxy_goes_silent(setup: Setup) {
    let ledger = with_backlog(Scene::new(setup.language).await).await;
    let relay = Relay::start(ledger.scene.cluster).await;
    let mut subscriber = setup.subscriber(&ledger, relay.port);
    wait_for_open_transactions(&ledger).await;
    relay.silence_connections();
    assert_booked_in_order(&ledger, "silent proxy", Instant::now()).await;
    subscriber.stop().await;
}

/// Only the worker's own connections go silent, so it has a reason to ask about those of its handlers.
async fn slow_statements_and_commits_are_left_alone(setup: Setup) {
    let ledger = with_backlog(Scene::new(setup.language).await).await;
    let (relay, url) = ledger.scene.relay().await;
    let subscriber = ledger.worker(json!({"database": url, "lease": 45, "concurrency": 3, "attempts": 1}));
    wait_for_open_transactions(&ledger).await;
    relay.silence_connections();
    let fault = Instant::now();
    tokio::time::sleep(Duration::from_secs(35)).await;
    assert_booked_in_order(&ledger, "slow statements", fault).await;
    assert_eq!(ledger.scene.all("call").len(), ids().len());
    assert!(!subscriber.log().contains("gone silent"));
}

async fn a_worker_sets_keepalives_unless_they_are_chosen_or_pooled(setup: Setup) {
    const RECORD_SETTINGS: &str = "
        CREATE TABLE seen (settings text);
        ALTER FUNCTION queen.declare_events RENAME TO real_declare_events;
        CREATE FUNCTION queen.declare_events(text, text, jsonb) RETURNS jsonb LANGUAGE sql AS $$
            INSERT INTO public.seen SELECT coalesce(string_agg(setting, ' ' ORDER BY name), '') FROM pg_settings
             WHERE name ~ '^tcp_' AND source = 'session';
            SELECT queen.real_declare_events($1, $2, $3) $$";

    let address = unused_address();
    let cluster = Cluster::start_with(&[("listen_addresses", &address)]);
    let direct = ClientHost::start(&address, cluster.port()).await;
    let (_pgbouncer, pooled) = start_pgbouncer(&cluster, &address).await;
    let ledger = Ledger::in_scene(Scene::on(&cluster, setup.language).await, Form::Event).await;
    let session = &ledger.scene.session;
    session.run(RECORD_SETTINGS).await;
    let settings_through = async |host: &ClientHost| {
        session.run("TRUNCATE seen").await;
        let _subscriber = setup.subscriber(&ledger, host.port);
        session.wait_for("SELECT count(*) > 0 FROM seen").await;
        session.one("SELECT max(settings) FROM seen").await
    };
    assert_eq!(settings_through(&direct).await, "3 30 10 60000");
    assert_eq!(settings_through(&pooled).await, "");
    session.run(&format!("ALTER ROLE {SERVICE} SET tcp_keepalives_idle = 900")).await;
    assert_eq!(settings_through(&direct).await, "");
}
