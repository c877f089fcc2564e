//! Background workers run retention without a call.

use queen_tests::Cluster;
use queen_tests::frozen::Frozen;
use queen_tests::session::{Session, WAIT_TIMEOUT};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Starts a cluster with background workers, as after an installation.
fn start_cluster() -> Arc<Cluster> {
    Arc::new(Cluster::start())
}

/// Pushes 10 messages that retention removes after a second.
async fn push_short_lived(session: &Session) {
    session.run(r#"SELECT queen.configure('r', '{"retentionSeconds": 1}')"#).await;
    session.run("SELECT queen.push('r', '1') FROM generate_series(1, 10)").await;
}

/// Starts an empty replay plan, which wakes a background worker.
async fn wake_worker(session: &Session) {
    session.run("SELECT queen.dlq_run((queen.dlq_plan('r', 'c', ids => '{}') ->> 'planId')::uuid)").await;
}

/// Waits until retention has removed all messages. Makes the next run due at once, because it would start only after
/// half a minute.
async fn wait_until_empty(session: &Session) {
    let begun = Instant::now();
    while session.one("SELECT messages::text FROM queen.queues WHERE queue = 'r'").await != "0" {
        assert!(begun.elapsed() < WAIT_TIMEOUT, "retention does not run by itself");
        session.run("UPDATE queen.maintenance_progress SET due_at = '-infinity'").await;
        wake_worker(session).await;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_runs_by_itself_even_after_all_processes_were_terminated() {
    let cluster = start_cluster();
    let db = cluster.fresh_database().await;
    let session = Session::open(&cluster, &db).await;
    push_short_lived(&session).await;
    wait_until_empty(&session).await;

    let terminated = cluster.psql("postgres", "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND backend_type ~ '^(queen|client)'");
    assert_ne!(terminated, "0");
    let session = Session::open(&cluster, &db).await;
    push_short_lived(&session).await;
    wait_until_empty(&session).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn databases_can_be_renamed_copied_and_dropped_while_workers_run() {
    let cluster = start_cluster();
    let db = cluster.fresh_database().await;
    let session = Session::open(&cluster, &db).await;
    push_short_lived(&session).await;
    wake_worker(&session).await;
    drop(session);
    cluster.psql("postgres", &format!("ALTER DATABASE {db} RENAME TO renamed"));
    let session = Session::open(&cluster, "renamed").await;
    wait_until_empty(&session).await;
    wake_worker(&session).await;
    drop(session);
    cluster.psql("postgres", "CREATE DATABASE copied TEMPLATE renamed");
    cluster.psql("postgres", "DROP DATABASE renamed");
    let session = Session::open(&cluster, "copied").await;
    push_short_lived(&session).await;
    wait_until_empty(&session).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn maintenance_runs_only_on_request_if_automatic_maintenance_is_off() {
    let cluster = start_cluster();
    let db = cluster.fresh_database().await;
    cluster.psql("postgres", &format!("ALTER DATABASE {db} SET queen.automatic_maintenance = off"));
    let session = Session::open(&cluster, &db).await;
    push_short_lived(&session).await;
    tokio::time::sleep(Duration::from_millis(1100)).await;
    wake_worker(&session).await;
    session.run("CALL queen.run_maintenance()").await;
    assert_eq!(session.one("SELECT messages::text FROM queen.queues").await, "10");
    session.run("SELECT queen.maintain()").await;
    assert_eq!(session.one("SELECT messages::text FROM queen.queues").await, "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_write_in_a_database_that_is_read_only_by_default() {
    let cluster = start_cluster();
    let db = cluster.fresh_database().await;
    let session = Session::open(&cluster, &db).await;
    session.run(&format!("ALTER DATABASE {db} SET default_transaction_read_only = on")).await;
    session.wait_for("SELECT count(*) = 0 FROM pg_stat_activity WHERE backend_type = 'queen worker'").await;
    session.run("SELECT queen.push('later', '1', delay => '0')").await;
    session.wait_for("SELECT count(*) = 1 FROM queen.messages('later')").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lack_of_worker_slots_is_reported_and_waiting_consumers_store_scheduled_messages() {
    // The launcher takes the only slot.
    let cluster = Cluster::start_with(&[("max_worker_processes", "1"), ("max_logical_replication_workers", "0")]);
    let db = cluster.fresh_database().await;
    let session = Session::open(&cluster, &db).await;
    session.run("SELECT queen.push('later', '1', delay => '0')").await;
    session.wait_for("SELECT queen.status() -> 'attention' -> 0 ->> 'kind' = 'no_worker_slot'").await;
    assert!(cluster.log().contains("queen cannot start a background worker"));
    session.run("CALL queen.wait('later', 'g', 0)").await;
    assert_eq!(session.number("SELECT count(*) FROM queen.messages('later')").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn maintenance_that_never_ran_is_as_old_as_the_installation() {
    let cluster = queen_tests::shared_cluster();
    let db = cluster.fresh_database().await;
    cluster.psql(&db, "UPDATE queen.maintenance_progress SET due_at = now() - interval '2 hours'");
    // An unfinished restore keeps the sidecar from running the first round.
    cluster.psql(&db, "COPY queen.cursor FROM '/dev/null'");
    let sidecar = queen_tests::sidecar::Sidecar::start(cluster, &db);
    let response = sidecar.request(reqwest::Method::GET, "/metrics/prometheus").send().await.expect("a response");
    let metrics = response.text().await.expect("a body");
    let age = metrics.lines().find_map(|line| line.strip_prefix("queen_maintenance_age_seconds ")).expect(&metrics);
    assert!(age.parse::<f64>().expect("a number") >= 7200.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sleeping_worker_gives_its_slot_to_a_database_with_a_due_timer() {
    // One slot remains beside the launcher.
    let cluster = Cluster::start_with(&[("max_worker_processes", "2"), ("max_logical_replication_workers", "0")]);
    let (busy, other) = (cluster.fresh_database().await, cluster.fresh_database().await);
    let (session, waiting) = (Session::open(&cluster, &busy).await, Session::open(&cluster, &other).await);
    session
        .run("SELECT count(queen.push('q', '1', delay => n * interval '0.5 s')) FROM generate_series(1, 600) n")
        .await;
    // A worker that kept its slot would do so for three seconds, and store timers in at least four more rounds.
    let young_worker =
        format!("backend_type = 'queen worker' AND datname = '{busy}' AND now() - backend_start < '1 s'");
    let rounds = "SELECT count(DISTINCT created_at) FROM queen.messages('q', max_rows => 1000)";
    let frozen = Frozen::any_asleep(&session, &young_worker).await;
    let before = session.number(rounds).await;
    waiting.run("SELECT queen.push('q', '1', delay => '0')").await;
    // The launcher has asked for the slot when it sleeps again.
    while Frozen::any_asleep(&session, "backend_type = 'queen launcher'").await.is_woken() {}
    drop(frozen);
    waiting.wait_for("SELECT count(*) = 1 FROM queen.messages('q')").await;
    let stored_at = waiting.one("SELECT created_at FROM queen.messages('q')").await;
    let meanwhile = session.number(&format!("{rounds} WHERE created_at < '{stored_at}'")).await - before;
    assert!(meanwhile <= 2, "the timer has waited for {meanwhile} rounds of the other worker");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_template_says_that_it_has_no_worker_and_waiting_consumers_store_its_timers() {
    let cluster = start_cluster();
    let db = cluster.fresh_database().await;
    cluster.psql("postgres", &format!("ALTER DATABASE {db} IS_TEMPLATE true"));
    let session = Session::open(&cluster, &db).await;
    assert_eq!(session.one("SELECT queen.status() -> 'attention' -> 0 ->> 'kind'").await, "no_worker_slot");
    session.run("SELECT queen.push('later', '1', delay => '0')").await;
    session.run("CALL queen.wait('later', 'g', 0)").await;
    assert_eq!(session.number("SELECT count(*) FROM queen.messages('later')").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn drop_extension_waits_for_a_worker_before_it_locks_a_table() {
    let cluster = start_cluster();
    let db = cluster.fresh_database().await;
    let (session, admin) = (Session::open(&cluster, &db).await, Session::open(&cluster, &db).await);
    session
        .run(
            "SELECT pg_advisory_lock(1);
             CREATE FUNCTION stop() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END';
             CREATE TRIGGER stop AFTER DELETE ON queen.segment FOR EACH ROW EXECUTE FUNCTION stop()",
        )
        .await;
    push_short_lived(&session).await;
    session.wait_for("SELECT max(created_at) < now() - interval '1 s' FROM queen.segment").await;
    session.run("UPDATE queen.maintenance_progress SET due_at = '-infinity'").await;
    wake_worker(&session).await;
    session.wait_for("SELECT count(*) = 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted").await;

    let (dropping, waits) = admin.start_and_watch(&session, "DROP EXTENSION queen").await;
    assert!(waits);
    let tables = format!("SELECT count(*) FROM pg_locks WHERE pid = {} AND relation > 16383", admin.pid);
    assert_eq!(session.number(&tables).await, 0);
    session.run("SELECT pg_advisory_unlock(1)").await;
    dropping.result().await;
    assert!(!cluster.log().contains("deadlock detected"));
}

/// A database without work gets its next worker after 30 seconds.
#[tokio::test(flavor = "multi_thread")]
async fn a_worker_that_is_ended_is_replaced_after_a_second_and_then_ever_later() {
    let cluster = start_cluster();
    let db = cluster.fresh_database().await;
    let session = Session::open(&cluster, &db).await;
    session
        .run(
            "CREATE SEQUENCE tries;
             CREATE FUNCTION interrupt() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                 CASE nextval('public.tries') WHEN 1 THEN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60);
                                              WHEN 2 THEN PERFORM pg_cancel_backend(pg_backend_pid()), pg_sleep(60);
                                              ELSE NULL; END CASE;
                 RETURN NULL;
             END $$;
             CREATE TRIGGER interrupt AFTER INSERT ON queen.segment FOR EACH ROW EXECUTE FUNCTION interrupt()",
        )
        .await;
    let begun = Instant::now();
    session.run("SELECT queen.push('later', '1', delay => '0')").await;
    session.wait_for("SELECT count(*) = 1 FROM queen.segment").await;
    assert!((3..25).contains(&begun.elapsed().as_secs()), "{:?}", begun.elapsed());
}
