//! An open transaction holds the lock of one key, as that of a handler does whose commit was lost.

use crate::Language;
use crate::process::{Worker, wait_for};
use crate::scene::{ENDLESS, Scene, task, with};
use queen_tests::session::Session;
use serde_json::{Value, json};

fn in_key(key: &str, id: &str, runs: &[&str]) -> Value {
    with(task(id, runs), json!({"partition": key}))
}

/// Returns a worker that runs the job `locked`, and the session that holds its lock.
async fn lock_a_running_job(scene: &Scene<'_>, lease: u32) -> (Worker, Session) {
    let worker = scene.worker(json!({"ordered": true, "concurrency": 3, "lease": lease, "grace": 0}));
    scene.push([in_key("a", "locked", &["gate"]), in_key("a", "behind", &["done"])]).await;
    scene.event("start", "locked").await;
    let holder = scene.second_session().await;
    holder.run("BEGIN; SELECT queen.ack_lease(lease_id) FROM queen.cursor WHERE lease_id IS NOT NULL").await;
    (worker, holder)
}

pub async fn a_locked_key_delays_no_other_acknowledgment_or_release(language: Language) {
    let scene = Scene::new(language).await;
    let (mut worker, holder) = lock_a_running_job(&scene, ENDLESS).await;
    scene.open_gate();
    scene.event("done", "locked").await;
    scene.push((0..5).map(|n| in_key("b", &n.to_string(), &["done"]))).await;
    scene.event("done", "4").await;
    wait_for("the warning", async || worker.log().contains("is locked by an open transaction")).await;
    assert!(scene.attempts("behind").is_empty());
    holder.run("ROLLBACK").await;
    scene.settled().await;
    assert_eq!(scene.attempts("locked"), [1]);

    scene.close_gate();
    scene.push([in_key("a", "locked at the stop", &["gate"])]).await;
    scene.event("start", "locked at the stop").await;
    holder.run("BEGIN; SELECT queen.ack_lease(lease_id) FROM queen.cursor WHERE lease_id IS NOT NULL").await;
    scene.push([in_key("b", "released", &["gate"])]).await;
    scene.event("start", "released").await;
    worker.signal(libc::SIGTERM);
    scene.session.wait_for("SELECT count(lease_id) = 1 FROM queen.cursor").await;
    holder.run("ROLLBACK").await;
    assert!(worker.exit().await.success());
}

pub async fn a_locked_key_delays_no_other_renewal_or_interruption(language: Language) {
    let scene = Scene::new(language).await;
    let (_worker, _holder) = lock_a_running_job(&scene, 30).await;
    scene.push([in_key("b", "other", &["gate"])]).await;
    scene.event("start", "other").await;
    let first_end = scene.session.one("SELECT max(expires_at) FROM queen.cursor").await;
    scene.session.wait_for(&format!("SELECT max(expires_at) > '{first_end}' FROM queen.cursor")).await;
    let release = format!("SELECT queen.release(lease_id) FROM queen.cursor WHERE expires_at > '{first_end}'");
    scene.session.run(&release).await;
    scene.event("interrupted", "other").await;
    assert_eq!(scene.all("interrupted").len(), 1, "the locked job has lost its lease before");
}
