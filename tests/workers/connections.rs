//! The way to the database fails, or the database itself.

use crate::Language;
use crate::process::wait_for;
use crate::scene::{Scene, job, task};
use queen_tests::Cluster;
use serde_json::json;
use std::time::{Duration, Instant};

pub async fn a_worker_leaves_a_host_that_goes_silent(language: Language) {
    let scene = Scene::new(language).await;
    let ((first, _), (second, _)) = (scene.relay().await, scene.relay().await);
    let url = scene.url_at(&format!("host=127.0.0.1,127.0.0.1 port={},{}", first.port, second.port));
    let mut worker = scene.ready_worker(json!({"database": url, "lease": 2})).await;
    first.cut_off();
    scene.run_one("on the second host").await;
    worker.stop().await;
}

pub async fn a_worker_starts_although_its_first_host_is_silent(language: Language) {
    let scene = Scene::new(language).await;
    let ((first, _), (second, _)) = (scene.relay().await, scene.relay().await);
    first.cut_off();
    let url = scene.url_at(&format!("host=127.0.0.1,127.0.0.1 port={},{}", first.port, second.port));
    scene.ready_worker(json!({"database": url, "lease": 2})).await.stop().await;
    assert!(first.accepted() > 0);
}

pub async fn a_worker_replaces_connections_that_go_silent(language: Language) {
    let scene = Scene::new(language).await;
    let (relay, url) = scene.relay().await;
    let mut worker = scene.ready_worker(json!({"database": url, "lease": 2})).await;
    relay.silence_connections();
    scene.run_one("after the silence").await;
    assert!(!worker.warnings().is_empty(), "the log tells of the silence");
    worker.stop().await;
}

pub async fn a_worker_that_is_cut_off_still_stops(language: Language) {
    let scene = Scene::new(language).await;
    let (relay, url) = scene.relay().await;
    scene.push([task("ends", &["told"]), task("goes on", &["gate"])]).await;
    let mut worker = scene.worker(json!({"database": url, "lease": 2, "grace": 0.2}));
    scene.event("start", "ends").await;
    scene.event("start", "goes on").await;
    relay.cut_off();
    worker.stop().await;
}

pub async fn a_worker_that_is_cut_off_ends_its_jobs_by_its_own_clock(language: Language) {
    let scene = Scene::new(language).await;
    let (relay, url) = scene.relay().await;
    scene.push([task("async", &["gate"]), job("thread", "thread", &["gate told"])]).await;
    let mut first = scene.worker(json!({"database": url, "lease": 2}));
    scene.event("start", "async").await;
    scene.event("start", "thread").await;
    relay.cut_off();

    let second = scene.worker(json!({}));
    scene.event_in(&second, "start", "async").await;
    scene.event_in(&second, "start", "thread").await;
    // Both workers act at about the same moment. This job gives the first one time to be scheduled, but less than a
    // deadline of its connection would take.
    scene.push([task("margin", &["sleep:4000"])]).await;
    let margin = scene.event("done", "margin").await;
    assert!(scene.event_in(&first, "interrupted", "async").await < margin, "the job has run in both workers");
    scene.open_gate();
    scene.event_in(&first, if language.has_processes { "interrupted" } else { "told" }, "thread").await;
    assert_eq!(first.status(), None);
    scene.assert_no_dead_letter().await;
}

pub async fn a_worker_goes_on_after_a_restart_of_postgresql(language: Language) {
    let cluster = Cluster::start();
    let mut scene = Scene::on(&cluster, language).await;
    let mut worker = scene.worker(json!({"lease": 2, "concurrency": 4}));
    for (round, stop) in [Cluster::stop_immediate, Cluster::stop_fast].into_iter().enumerate() {
        let ids: Vec<_> = (0..10).map(|n| format!("{round}.{n}")).collect();
        scene.push(ids.iter().map(|id| task(id, &["gate"]))).await;
        scene.event("start", &ids[0]).await;
        stop(&cluster);
        // The running jobs end while nobody can settle them.
        scene.open_gate();
        cluster.restart();
        scene.connect_to(&cluster).await;
        for id in &ids {
            scene.event("done", id).await;
        }
        scene.settled().await;
        scene.close_gate();
    }
    scene.assert_no_dead_letter().await;
    worker.stop().await;
}

/// The steps of "Move a database" in docs/guides/several-servers.md.
pub async fn a_worker_follows_its_database_to_a_new_server(language: Language) {
    let old = Cluster::start();
    let mut scene = Scene::on(&old, language).await;
    let new = old.start_standby(&[]);
    let ((to_new, _), (to_old, _)) = (scene.relay().await, scene.relay().await);
    to_new.lead_to(&new);
    let hosts = format!("host=127.0.0.1,127.0.0.1 port={},{}", to_new.port, to_old.port);
    let url = format!("{} target_session_attrs=read-write", scene.url_at(&hosts));
    let mut worker = scene.ready_worker(json!({"database": url, "lease": 2})).await;

    let name = scene.database.clone();
    let has_refused = async |reason: &str| {
        let line = format!("database \"{name}\" {reason}");
        wait_for(&line, async || new.log().contains(&line)).await;
    };
    let end_sessions =
        format!("SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname = '{name}'");
    old.psql("postgres", &format!("ALTER DATABASE {name} ALLOW_CONNECTIONS false"));
    old.psql("postgres", &end_sessions);
    has_refused("is not currently accepting connections").await;
    wait_for("the last session", async || old.psql("postgres", &end_sessions) == "0").await;
    old.psql("postgres", &format!("ALTER DATABASE {name} RENAME TO closed"));
    has_refused("does not exist").await;
    new.promote();
    new.psql("postgres", &format!("ALTER DATABASE closed RENAME TO {name}"));
    new.psql("postgres", &format!("ALTER DATABASE {name} ALLOW_CONNECTIONS true"));

    scene.connect_to(&new).await;
    scene.run_one("on the new server").await;
    worker.stop().await;
}

pub async fn a_worker_on_a_standby_pauses_until_the_promotion(language: Language) {
    /// A worker has a few connections and queues, and may try each once in a pause.
    const MAX_TRIES_IN_A_PAUSE: usize = 10;

    let primary = Cluster::start();
    let standby = primary.start_standby(&[]);
    let mut scene = Scene::on(&primary, language).await;
    let (relay, url) = scene.relay().await;
    let mut worker = scene.ready_worker(json!({"database": url, "lease": 2})).await;
    let position = scene.session.one("SELECT pg_current_wal_lsn()").await;
    let has_replayed = format!("SELECT pg_last_wal_replay_lsn() >= '{position}'");
    wait_for("the standby", async || standby.psql("postgres", &has_replayed) == "t").await;

    let tries = || relay.accepted() + standby.log().matches(" ERROR: ").count();
    let (before, begun) = (tries(), Instant::now());
    relay.lead_to(&standby);
    relay.close_connections();
    // With a waiting job, `wait` returns at once, and `pop` fails.
    scene.push([task("waiting", &["done"])]).await;
    primary.stop_fast();
    wait_for("tries on the standby", async || tries() >= before + 4).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    // A slow machine only lowers the number of tries in a pause.
    let (tries, pauses) = (tries() - before, begun.elapsed().as_secs() as usize + 1);
    assert!(tries <= MAX_TRIES_IN_A_PAUSE * pauses, "{tries} connections and failed statements in {pauses} pauses");

    standby.promote();
    scene.connect_to(&standby).await;
    scene.event("done", "waiting").await;
    scene.settled().await;
    worker.stop().await;
}

pub async fn a_worker_that_starts_during_a_failover_waits_for_the_primary(language: Language) {
    let primary = Cluster::start();
    let mut scene = Scene::on(&primary, language).await;
    let standby = primary.start_standby(&[]);
    let (relay, url) = scene.relay().await;
    relay.lead_to(&standby);
    primary.stop_fast();
    let mut worker = scene.worker(json!({"database": format!("{url} target_session_attrs=read-write")}));
    wait_for("tries on the standby", async || worker.status().is_some() || relay.accepted() >= 3).await;
    assert_eq!(worker.status(), None);
    standby.promote();
    scene.connect_to(&standby).await;
    scene.run_one("after the promotion").await;
    worker.stop().await;
}
