//! The statements that a worker with many queues sends, as PostgreSQL logs them.

use crate::Language;
use crate::process::wait_for;
use crate::round_trips::Sent::{Pop, Wait};
use crate::round_trips::Statements;
use crate::router::Route;
use crate::scene::{Scene, job, task, with};
use serde_json::{Value, json};

const BACKLOG: usize = 800;
const SLOTS: usize = 16;

/// Returns the settings of a worker with 11 queues that take turns, and of one that has ranked 98 of its 100.
fn workers() -> [Value; 2] {
    let ranked: Vec<_> = (1..=98).map(|n| format!("quiet.{n}")).collect();
    [json!({"quiet_queues": true, "concurrency": SLOTS}), json!({"queues": ranked, "concurrency": SLOTS})]
}

pub async fn a_lone_job_takes_a_pop_an_acknowledgment_and_a_wait(language: Language) {
    for settings in workers() {
        let scene = Scene::new(language).await;
        let mut statements = Statements::record(&scene).await;
        let _worker = scene.ready_worker(settings).await;
        statements.until_idle().await;
        let mut counts = Vec::new();
        for id in ["1", "2", "3"] {
            scene.run_one(id).await;
            let sent = statements.until_idle().await;
            assert_eq!(Pop.count(&sent), 1, "{sent:?}");
            counts.push(sent.len());
        }
        // A wait can also reach its timeout.
        assert_eq!(counts.iter().min(), Some(&3), "{counts:?}");
    }
}

pub async fn a_busy_worker_does_not_pop_its_empty_queues(language: Language) {
    for settings in workers() {
        let scene = Scene::new(language).await;
        let mut statements = Statements::record(&scene).await;
        let _worker = scene.ready_worker(settings).await;
        statements.until_idle().await;
        scene.push((0..BACKLOG).map(|n| task(&n.to_string(), &["done"]))).await;
        scene.settled().await;
        let log = statements.log();
        let sent = statements.until_idle().await;
        let is_needless = |entry: &&str| entry.contains("queen.pop_") && entry.contains("quiet.");
        assert_eq!(log.split("LOG: ").filter(is_needless).count(), 0, "among {} pops", Pop.count(&sent));
        assert!(Wait.count(&sent) <= Pop.count(&sent) + 2, "{sent:?}");
    }
}

/// Each kind of job becomes due in a queue that the worker has found empty, while it never runs out of other jobs.
pub async fn a_busy_worker_finds_delayed_jobs_retries_expired_leases_and_new_queues(language: Language) {
    let scene = Scene::new(language).await;
    if matches!(language.route, Route::Router) {
        // A pop can set up a dropped queue only if the copies of its dead letters go to the same shard.
        scene.session.run("SELECT queen.place('passwords.dead', 0)").await;
    }
    let quiet = |n: u32, id: &str, runs: &[&str]| {
        let payload = json!({"job_type": format!("quiet.{n}"), "payload": {"id": id, "runs": runs}});
        with(task(id, runs), json!({"queue": format!("quiet.{n}"), "payload": payload}))
    };
    let _worker = scene.ready_worker(json!({"quiet_queues": true, "concurrency": 1})).await;
    scene.push([task("first", &["gate"])]).await;
    scene.event("start", "first").await;
    scene.push([quiet(1, "expired", &["done"]), quiet(2, "resumed", &["done"])]).await;
    scene.session.run("SELECT queen.pop('quiet.1', lease_seconds => 1)").await;
    scene.session.run("SELECT queen.pause_group('quiet.2', '__QUEUE_MODE__')").await;
    scene.session.run("SELECT queen.drop_queue('passwords')").await;
    let mut pushed = 0;
    let mut keep_busy = async || {
        while scene.unsettled().await < 1000 {
            scene.push((pushed..pushed + 500).map(|n| task(&n.to_string(), &["done"]))).await;
            pushed += 500;
        }
    };
    keep_busy().await;
    scene.open_gate();
    scene.event("done", "20").await;
    scene.session.run("SELECT queen.resume_group('quiet.2', '__QUEUE_MODE__')").await;
    let created = with(job("reset", "created", &["done"]), json!({"queue": "passwords"}));
    scene.push([created, quiet(3, "retried", &["defer", "done"])]).await;
    scene.push([with(quiet(4, "delayed", &["done"]), json!({"delaySeconds": 1}))]).await;
    wait_for("the jobs of the quiet queues", async || {
        keep_busy().await;
        let done = scene.all("done");
        ["expired", "resumed", "created", "retried", "delayed"].iter().all(|id| done.iter().any(|one| one.id == *id))
    })
    .await;
}
