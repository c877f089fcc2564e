//! Workers are killed.

use crate::Language;
use crate::process::wait_for;
use crate::scene::{Scene, task};
use queen_tests::defaults;
use serde_json::json;
use std::os::unix::process::ExitStatusExt;

pub async fn the_job_of_a_killed_worker_runs_again_as_the_same_attempt(language: Language) {
    let scene = Scene::new(language).await;
    scene.push([task("long", &["gate"])]).await;
    let mut killed = scene.worker(json!({"lease": 2}));
    scene.event("start", "long").await;
    killed.signal(libc::SIGKILL);
    killed.exit().await;
    scene.open_gate();
    let next = scene.worker(json!({}));
    scene.event_in(&next, "done", "long").await;
    scene.settled().await;
    assert!(scene.attempts("long").iter().all(|attempt| *attempt == 1));
    scene.assert_no_dead_letter().await;
}

pub async fn a_job_that_always_kills_its_worker_becomes_a_dead_letter(language: Language) {
    defaults::pin_original("three times a worker's attempts");
    let scene = Scene::new(language).await;
    scene.push([task("poison", &["crash"])]).await;
    let settings = json!({"attempts": 1, "lease": 1});
    let mut worker = scene.worker(settings.clone());
    wait_for("the dead letter", async || {
        if let Some(status) = worker.status() {
            assert_eq!(status.signal(), Some(libc::SIGKILL));
            worker = scene.worker(settings.clone());
        }
        scene.unsettled().await == 0
    })
    .await;
    let errors = scene.dead_letters("error").await;
    assert!(matches!(&errors[..], [error] if error.contains("delivered 3 times")), "{errors:?}");
    // On a busy machine, a lease can end before its job starts.
    assert!((1..=3).contains(&scene.attempts("poison").len()));
}

/// Three deliveries are the lowest limit that a worker sets with any defaults.
pub async fn a_job_that_kills_its_worker_spares_the_jobs_in_the_other_slots(language: Language) {
    let scene = Scene::new(language).await;
    scene.configure(json!({"maxDeliveries": 3})).await;
    let others: Vec<_> = (1..16).map(|n| n.to_string()).collect();
    let poison = task("poison", &["gate", "gate", "crash"]);
    scene.push(std::iter::once(poison).chain(others.iter().map(|id| task(id, &["gate"])))).await;
    // The first two crashes wait for all jobs, so that each has only its last delivery left.
    for _ in 0..2 {
        let mut killed = scene.worker(json!({"attempts": 1, "lease": 4, "concurrency": 16}));
        for id in others.iter().map(String::as_str).chain(["poison"]) {
            scene.event_in(&killed, "start", id).await;
        }
        killed.signal(libc::SIGKILL);
        killed.exit().await;
    }
    scene.open_gate();
    // No last delivery must expire because the machine is busy.
    let settings = json!({"attempts": 1, "concurrency": 16});
    let mut worker = scene.worker(settings.clone());
    wait_for("the end of the other jobs", async || {
        if worker.status().is_some() {
            worker = scene.worker(settings.clone());
        }
        scene.unsettled().await <= 1
    })
    .await;
    assert_eq!(scene.all("done").len(), 15);
}
