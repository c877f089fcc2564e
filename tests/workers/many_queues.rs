//! The statements that a worker with many queues sends, as PostgreSQL logs them.

use crate::Language;
use crate::process::{Worker, wait_for};
use crate::round_trips::Sent::{Pop, Wait};
use crate::round_trips::Statements;
use crate::scene::{Scene, job, task, with};
use serde_json::{Value, json};
use std::time::Instant;

const BACKLOG: usize = 800;
const SLOTS: usize = 16;
/// The shortest time between two full rounds, for each queue of a worker.
const FULL_ROUND_GAP_MS: usize = 200;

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
        // A pop must leave a slot free, and a worker with processes starts a second child only when it needs one.
        scene.push(["a", "b"].map(|id| task(id, &["gate"]))).await;
        for id in ["a", "b"] {
            scene.event("start", id).await;
        }
        scene.open_gate();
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
    for (settings, quiet) in workers().into_iter().zip([9, 98]) {
        let scene = Scene::new(language).await;
        let mut statements = Statements::record(&scene).await;
        let _worker = scene.ready_worker(settings).await;
        let began = Instant::now();
        statements.until_idle().await;
        scene.push((0..BACKLOG).map(|n| task(&n.to_string(), &["done"]))).await;
        scene.settled().await;
        let log = statements.log();
        let sent = statements.until_idle().await;
        let is_needless = |entry: &&str| entry.contains("queen.pop_") && entry.contains("quiet.");
        let needless = log.split("LOG: ").filter(is_needless).count();
        // A slower machine has time for more full rounds.
        let full_rounds = 1 + began.elapsed().as_millis() as usize / (FULL_ROUND_GAP_MS * (quiet + 2));
        assert!(needless <= full_rounds * quiet, "{needless} among {} pops", Pop.count(&sent));
        assert!(Wait.count(&sent) <= Pop.count(&sent) + 2, "{sent:?}");
    }
}

/// Each kind of job becomes due in a queue that the worker has found empty, while it never runs out of other jobs.
pub async fn a_busy_worker_finds_delayed_jobs_retries_expired_leases_and_new_queues(language: Language) {
    let scene = Scene::new(language).await;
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

/// Returns a worker that has found `passwords` empty, and runs a job until the gate opens. That queue is dropped
/// meanwhile, so no wait sees it go.
async fn drop_quiet_queue(scene: &Scene<'_>, settings: Value) -> Worker {
    scene.push([task("first", &["done"]), task("second", &["done"]), task("held", &["gate"])]).await;
    let worker = scene.worker(with(settings, json!({"concurrency": 1})));
    scene.event("start", "held").await;
    scene.session.run("SELECT queen.drop_queue('passwords')").await;
    worker
}

async fn has_quiet_queue(scene: &Scene<'_>) -> bool {
    scene.session.number("SELECT count(*) FROM queen.queues WHERE queue = 'passwords'").await == 1
}

pub async fn until_empty_pops_each_queue_before_it_ends(language: Language) {
    for is_refilled in [false, true] {
        let scene = Scene::new(language).await;
        let mut worker = drop_quiet_queue(&scene, json!({"until_empty": true})).await;
        if is_refilled {
            scene.push([with(job("reset", "refilled", &["done"]), json!({"queue": "passwords"}))]).await;
        }
        scene.open_gate();
        assert!(worker.exit().await.success());
        assert!(has_quiet_queue(&scene).await);
        assert_eq!(scene.attempts("refilled").len(), usize::from(is_refilled));
    }
}

pub async fn an_idle_worker_sets_up_all_dropped_queues_when_a_wait_names_one(language: Language) {
    let scene = Scene::new(language).await;
    let mut statements = Statements::record(&scene).await;
    let _worker = drop_quiet_queue(&scene, json!({})).await;
    scene.open_gate();
    statements.until_idle().await;
    scene.session.run("SELECT queen.drop_queue('analytics')").await;
    wait_for("the queue that no wait has named", async || has_quiet_queue(&scene).await).await;
}

pub async fn a_busy_worker_sets_up_a_dropped_queue_without_a_job(language: Language) {
    let scene = Scene::new(language).await;
    let _worker = drop_quiet_queue(&scene, json!({})).await;
    scene.push((0..BACKLOG).map(|n| task(&n.to_string(), &["sleep:100"]))).await;
    scene.open_gate();
    wait_for("the dropped queue", async || has_quiet_queue(&scene).await).await;
    assert!(scene.unsettled().await > 0);
}
