//! Producers and workers of all languages at once.

use crate::process::wait_for;
use crate::rights::Role;
use crate::scene::Scene;
use crate::{LANGUAGES, Language};
use serde_json::json;
use std::time::Instant;

const JOBS_OF_A_PRODUCER: usize = 20;
const JOBS_IN_A_SECOND: usize = 12;
const CONCURRENCY: usize = 2;

pub async fn all_share_one_queue_and_one_rate_limit_and_run_each_job_once(role: Role) {
    let mut scene = Scene::new(Language { role, ..LANGUAGES[0] }).await;
    let (mut workers, mut ids) = (Vec::new(), Vec::new());
    for &language in LANGUAGES {
        let own: Vec<_> = (0..JOBS_OF_A_PRODUCER).map(|n| format!("{} {n}", language.name)).collect();
        scene.language = Language { role, ..language };
        workers.push(scene.worker(json!({"enqueue": own, "rate": [JOBS_IN_A_SECOND, 1], "concurrency": CONCURRENCY})));
        ids.extend(own);
    }
    let places = workers.len() * CONCURRENCY;
    wait_for("jobs in all places of all workers", async || scene.all("start").len() >= places).await;

    let opened = Instant::now();
    scene.open_gate();
    wait_for("all jobs", async || {
        // A slow machine only lowers the number of starts in a second.
        let (starts, seconds) = (scene.all("start").len() - places, opened.elapsed().as_secs() as usize + 1);
        assert!(starts <= JOBS_IN_A_SECOND * seconds, "{starts} jobs have started within {seconds} s");
        scene.all("done").len() >= ids.len()
    })
    .await;
    scene.settled().await;
    for worker in &mut workers {
        worker.stop().await;
    }
    let mut started: Vec<_> = scene.all("start").into_iter().map(|one| one.id).collect();
    started.sort();
    ids.sort();
    assert_eq!(started, ids);
    scene.assert_no_dead_letter().await;
}
