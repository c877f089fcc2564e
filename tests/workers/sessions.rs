//! What a worker's sessions are like, whatever an administrator has chosen.

use crate::Language;
use crate::process::wait_for;
use crate::scene::{OTHER_BACKENDS, Scene, task};
use queen_tests::pgbouncer::PgBouncer;
use queen_tests::{UNUSUAL_DEFAULTS, alter_database};
use serde_json::json;
use std::collections::HashSet;
use std::time::Duration;

const SERIALIZABLE: (&str, &str) = ("default_transaction_isolation", "serializable");
const READ_ONLY: (&str, &str) = ("default_transaction_read_only", "on");
const LATIN1: (&str, &str) = ("client_encoding", "LATIN1");

/// Returns a scene in which all sessions but its own have these defaults.
async fn scene_with(language: Language, defaults: &[(&str, &str)]) -> Scene<'static> {
    let scene = Scene::new(language).await;
    scene.session.run(&alter_database(&scene.database, defaults)).await;
    scene
}

/// Checks that the workers report each outcome, with texts that LATIN1 lacks.
async fn run_each_outcome(scene: &Scene<'_>) {
    scene.push([task("€ done", &["defer", "fail", "done"]), task("€ dead", &["fail"])]).await;
    scene.settled().await;
    assert_eq!([scene.attempts("€ done"), scene.attempts("€ dead")], [vec![1, 1, 2], vec![1, 2, 3, 4, 5]]);
    assert_eq!(scene.dead_letters("transaction_id || ' ' || (error LIKE '%no rate for €%')").await, ["€ dead true"]);
}

async fn check_defaults(language: Language, defaults: &[(&str, &str)]) {
    let scene = scene_with(language, defaults).await;
    let mut worker = scene.worker(json!({}));
    run_each_outcome(&scene).await;
    worker.stop().await;
}

pub async fn sessions_may_be_read_only_by_default(language: Language) {
    check_defaults(language, &[READ_ONLY]).await;
}

pub async fn sessions_may_have_latin1_by_default(language: Language) {
    check_defaults(language, &[LATIN1]).await;
}

pub async fn sessions_may_have_unusual_formats_by_default(language: Language) {
    let formats: Vec<_> = UNUSUAL_DEFAULTS.iter().copied().filter(|default| *default != LATIN1).collect();
    check_defaults(language, &formats).await;
}

pub async fn six_workers_start_together_although_sessions_are_serializable(language: Language) {
    let scene = scene_with(language, &[SERIALIZABLE]).await;
    // The lock makes all of them set up the queues at the same moment.
    let holder = scene.second_session().await;
    holder.run("BEGIN ISOLATION LEVEL READ COMMITTED; LOCK queen.queue").await;
    let mut workers: Vec<_> = (0..6).map(|_| scene.worker(json!({"concurrency": 1}))).collect();
    let waiting = "SELECT count(*) FROM pg_locks l JOIN pg_database d ON d.oid = l.database
                    WHERE NOT granted AND datname = current_database()";
    wait_for("six waiting workers", async || holder.number(waiting).await >= 6).await;
    holder.run("COMMIT").await;

    scene.push((0..60).map(|n| task(&n.to_string(), &["gate"]))).await;
    let busy = || scene.all("start").iter().map(|one| one.pid).collect::<HashSet<_>>().len();
    wait_for("a job in each worker", async || {
        assert!(workers.iter_mut().all(|worker| worker.status().is_none()), "a worker has ended");
        busy() == 6
    })
    .await;
    scene.open_gate();
    scene.settled().await;
    assert_eq!(scene.all("start").len(), 60);
    for worker in &workers {
        assert!(!worker.log().contains("could not serialize"));
    }
}

pub async fn a_statement_timeout_that_ends_a_wait_is_no_failure(language: Language) {
    let scene = Scene::new(language).await;
    let mut worker = scene.ready_worker(json!({})).await;
    scene.session.run(&alter_database(&scene.database, &[("statement_timeout", "1s")])).await;
    scene.terminate_backends().await;
    scene.run_one("in new sessions").await;
    let before = worker.warnings().len();
    tokio::time::sleep(Duration::from_secs(4)).await;
    // On a busy machine, other statements may time out, too.
    let of_waits: Vec<_> = worker.warnings().into_iter().skip(before).filter(|line| line.contains("wait")).collect();
    assert_eq!(of_waits, [""; 0]);
    scene.run_one("after the timeouts").await;
    worker.stop().await;
}

pub async fn workers_leave_no_settings_behind_in_pgbouncer(language: Language) {
    const POOL_SIZE: usize = 4;
    let scene = scene_with(language, &[SERIALIZABLE, READ_ONLY, LATIN1]).await;
    // In turn, so that each transaction of a worker gets another server connection.
    let settings = format!("default_pool_size = {POOL_SIZE}\nserver_round_robin = 1{}", scene.pooled_login());
    let pgbouncer = PgBouncer::start(scene.cluster, scene.cluster.port(), &settings).await;
    let url = scene.url_at(&pgbouncer.address);
    let mut workers = [0; 2].map(|_| scene.worker(json!({"database": url, "concurrency": 1})));
    scene.push((0..20).map(|n| task(&n.to_string(), &["gate"]))).await;
    wait_for("a job in each worker", async || scene.all("start").len() == 2).await;
    scene.open_gate();
    run_each_outcome(&scene).await;
    assert_eq!(scene.all("done").len(), 21);
    for worker in &mut workers {
        worker.stop().await;
    }

    // An open transaction keeps its server connection, so these clients see all of them. PgBouncer itself sets the
    // listed parameters for each client.
    let changed = "BEGIN; SELECT name FROM pg_settings WHERE source = 'session' AND name NOT LIKE 'transaction%'
        AND name NOT IN ('application_name', 'client_encoding', 'DateStyle', 'TimeZone', 'standard_conforming_strings')";
    let mut clients = Vec::new();
    for _ in 0..POOL_SIZE {
        let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(connection);
        for message in client.simple_query(changed).await.unwrap() {
            if let tokio_postgres::SimpleQueryMessage::Row(row) = message {
                panic!("a worker has left {:?} behind", row.get(0));
            }
        }
        clients.push(client);
    }
}

pub async fn a_worker_names_its_sessions_unless_the_connection_string_does(language: Language) {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    for chosen in [None, Some("shop")] {
        let scene = Scene::new(language).await;
        let url = scene.url() + &chosen.map(|name| format!(" application_name={name}")).unwrap_or_default();
        let worker = scene.ready_worker(json!({"database": url})).await;
        let names = format!("SELECT string_agg(DISTINCT application_name, ', ') FROM {OTHER_BACKENDS} AND query <> ''");
        let names = scene.session.one(&names).await;
        match (chosen, &names.split(' ').collect::<Vec<_>>()[..]) {
            (Some(chosen), _) => assert_eq!(names, chosen),
            // PostgreSQL keeps 63 bytes, so the name of the host may be cut.
            (None, ["queen-jobs", named_host, pid]) => {
                assert!(host.starts_with(named_host) && *pid == worker.pid.to_string(), "{names}");
            }
            _ => panic!("the sessions are named {names:?}"),
        }
    }
}

pub async fn the_first_line_of_the_log_says_what_a_worker_serves(language: Language) {
    let scene = Scene::new(language).await;
    let url = scene.url() + " password=sesame";
    let worker = scene.ready_worker(json!({"database": url, "group": "billing"})).await;
    let log = worker.log();
    let line = log.lines().next().unwrap_or_default();
    assert!(["INFO", "analytics", "passwords", "billing"].iter().all(|word| line.contains(word)), "{line:?}");
    assert!(!log.contains("sesame"));
}

pub async fn a_worker_refuses_an_older_extension(language: Language) {
    let scene = Scene::new(language).await;
    scene.session.run("UPDATE pg_extension SET extversion = '0.8.0' WHERE extname = 'queen'").await;
    for mut process in [scene.worker(json!({})), scene.subscriber(json!({}))] {
        assert!(!process.exit().await.success());
        let log = process.log();
        assert!(log.contains("but the database has 0.8.0") && log.contains("ALTER EXTENSION queen UPDATE"), "{log}");
    }
    assert_eq!(scene.session.number("SELECT count(*) FROM queen.queue").await, 0);
}

/// Django's `assume_role` becomes this option, which PgBouncer refuses.
pub async fn a_worker_takes_the_role_of_its_options_also_through_pgbouncer(language: Language) {
    let scene = Scene::new(language).await;
    let login = format!("login_{}", scene.database);
    scene.session.run(&format!("CREATE ROLE {login} LOGIN NOINHERIT IN ROLE queen_admin")).await;
    let server = format!("host={} port={} user={login}", scene.cluster.socket_dir().display(), scene.cluster.port());
    let settings = format!("[databases]\nshop = {server} dbname={}", scene.database);
    let pgbouncer = PgBouncer::start(scene.cluster, scene.cluster.port(), &settings).await;
    let url = format!("{} dbname=shop user=postgres options='-c role=queen_admin'", pgbouncer.address);
    let mut worker = scene.ready_worker(json!({"database": url})).await;
    scene.run_one("while the worker is idle").await;
    worker.stop().await;
    assert_eq!(worker.warnings(), [""; 0]);
}
