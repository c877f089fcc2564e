//! Workers stop at a signal, and jobs at a cancel.

use crate::Language;
use crate::process::wait_for;
use crate::scene::{OTHER_BACKENDS, QUEUE, Scene, job, task, with};
use libc::{SIGINT, SIGTERM};
use queen_tests::Cluster;
use serde_json::json;

const GOES_ON: &str = "go on although their jobs are given back";

pub async fn a_signal_lets_running_jobs_end_and_starts_no_others(language: Language) {
    for (signal, name) in [(SIGTERM, "task"), (SIGINT, "thread")] {
        let scene = Scene::new(language).await;
        // The second job shows when the signal has arrived.
        let running = [job(name, "running", &["gate"]), job(name, "witness", &["told gate"])];
        scene.push(running.into_iter().chain([task("waiting", &["done"])])).await;
        let mut worker = scene.worker(json!({"concurrency": 2}));
        scene.event("start", "running").await;
        scene.event("start", "witness").await;
        worker.signal(signal);
        scene.event("told", "witness").await;
        scene.open_gate();
        assert!(worker.exit().await.success());
        scene.event("done", "running").await;
        assert_eq!(scene.attempts("waiting"), [0; 0]);
        assert_eq!(scene.unsettled().await, 2, "only the job that has not asked about the stop is completed");
        let outcome = format!(
            "SELECT r.outcome FROM queen.messages('{QUEUE}') m, queen.job_result('{QUEUE}', m.message_id) r
              WHERE m.transaction_id = 'running'"
        );
        assert_eq!(scene.session.one(&outcome).await, "completed");
        assert!(!worker.log().contains(GOES_ON));
    }
}

pub async fn a_job_that_stops_early_runs_again_until_each_row_is_done(language: Language) {
    let scene = Scene::new(language).await;
    scene.configure(json!({"maxDeliveries": 2})).await;
    let names = ["task", "thread"];
    scene.push(names.map(|name| job(name, name, &["rows:100"]))).await;
    for _ in 0..2 {
        let mut worker = scene.worker(json!({"attempts": 1}));
        for name in names {
            scene.event_in(&worker, "row 3", name).await;
        }
        worker.stop().await;
        assert_eq!((scene.unsettled().await, scene.all("row 4").len()), (2, 0));
    }
    scene.open_gate();
    let _worker = scene.worker(json!({"attempts": 1}));
    scene.settled().await;
    scene.assert_no_dead_letter().await;
    assert!((4..100).all(|row| scene.all(&format!("row {row}")).len() == names.len()));
    assert_eq!(names.map(|name| scene.attempts(name)), [[1, 1, 1]; 2]);
}

pub async fn a_second_signal_ends_the_worker_at_once(language: Language) {
    let scene = Scene::new(language).await;
    for (name, first, second) in [("task", SIGTERM, SIGINT), ("thread", SIGINT, SIGTERM)] {
        scene.push([job(name, name, &["told block"])]).await;
        let mut worker = scene.worker(json!({"concurrency": 2}));
        scene.event_in(&worker, "start", name).await;
        worker.signal(first);
        scene.event_in(&worker, "told", name).await;
        assert_eq!(worker.status(), None);
        worker.signal(second);
        worker.exit().await;
    }
}

pub async fn grace_bounds_a_stop_although_a_job_cannot_be_interrupted(language: Language) {
    // An async function that waits for a thread, and a function that is one.
    for name in ["task", "thread"] {
        let scene = Scene::new(language).await;
        scene.push([job(name, "stubborn", &["gate"])]).await;
        scene.push([job(name, "blocked", &["block"])]).await;
        let mut worker = scene.worker(json!({"grace": 0.2}));
        scene.event("start", "stubborn").await;
        scene.event("start", "blocked").await;
        worker.stop().await;
        assert_eq!(scene.unsettled().await, 2);
        scene.assert_no_dead_letter().await;
        // No library sees the threads that an async function has started.
        if name == "thread" {
            assert_eq!(worker.log().contains(GOES_ON), !language.has_processes, "{}", worker.log());
        }
    }
}

pub async fn a_stop_cancels_the_wait_of_an_idle_worker(language: Language) {
    let cluster = Cluster::start();
    let scene = Scene::on(&cluster, language).await;
    // A wait can end by itself just before the signal.
    wait_for("a cancelled wait", async || {
        let mut worker = scene.worker(json!({}));
        let waiting = format!(
            "SELECT count(*) FROM {OTHER_BACKENDS} AND application_name LIKE '% {}' AND state = 'active' AND query LIKE '%queen.wait%'",
            worker.pid
        );
        wait_for("a waiting worker", async || scene.session.number(&waiting).await > 0).await;
        worker.stop().await;
        cluster.log().contains("canceling statement due to user request")
    })
    .await;
}

pub async fn stops_are_neither_attempts_nor_crashes(language: Language) {
    for ordered in [false, true] {
        let scene = Scene::new(language).await;
        scene.configure(json!({"maxDeliveries": 3})).await;
        scene.push([with(task("long", &["gate"]), json!({"partition": "ada"}))]).await;
        // No lease ends by itself, so each worker must give the job back.
        let mut settings = json!({"attempts": 1, "grace": 0.1});
        if ordered {
            settings["ordered"] = json!(true);
        }
        for _ in 0..3 {
            let mut worker = scene.worker(settings.clone());
            scene.event_in(&worker, "start", "long").await;
            worker.stop().await;
            scene.event_in(&worker, "interrupted", "long").await;
            assert!(!worker.log().contains(GOES_ON));
        }
        scene.open_gate();
        let _worker = scene.worker(settings);
        scene.settled().await;
        scene.assert_no_dead_letter().await;
        assert_eq!(scene.attempts("long"), [1, 1, 1, 1]);
    }
}

pub async fn a_cancel_reaches_a_job_without_a_renewal_of_its_lease(language: Language) {
    let scene = Scene::new(language).await;
    let _worker = scene.worker(json!({}));
    scene.push([job("thread", "export", &["told"])]).await;
    scene.event("start", "export").await;
    let begun = std::time::Instant::now();
    scene.session.run(&format!("SELECT queen.cancel('{QUEUE}', message_id) FROM queen.messages('{QUEUE}')")).await;
    scene.event("told", "export").await;
    println!("{}: told of the cancel after {:.2?}", language.name, begun.elapsed());
}
