//! Workers are killed.

use crate::Language;
use crate::process::{Worker, wait_for};
use crate::scene::{QUEUE, Scene, job, task, with};
use serde_json::json;
use std::os::unix::process::ExitStatusExt;
use std::time::Duration;
use tokio::time::sleep;

/// A little more than the time for which a job runs alone after two losses.
const PAST_FIRST_TIME_ALONE: Duration = Duration::from_millis(5500);

impl Scene<'_> {
    /// Pops the only message of each queue so many times, as a consumer that crashes would.
    async fn lose(&self, queues: &[&str], losses: usize) {
        for _ in 0..losses {
            for queue in queues {
                let pop = format!("SELECT count(*) FROM queen.pop('{queue}', lease_seconds => 1)");
                wait_for("a delivery", async || self.session.number(&pop).await == 1).await;
            }
        }
    }
}

fn assert_warns_of_suspect(worker: &Worker, losses: usize, seconds: u32) {
    let text = format!("{losses} times, so this worker starts no other job until it ends, for at most {seconds} s");
    assert!(worker.warnings().iter().any(|line| line.contains(&text)), "{}", worker.log());
}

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
    let scene = Scene::new(language).await;
    scene.configure(json!({"maxDeliveries": 3})).await;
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

/// The two jobs are in different queues, so the worker must also end its round of pops.
pub async fn a_long_job_that_was_often_lost_ends_before_the_job_that_kills_its_worker(language: Language) {
    let scene = Scene::new(language).await;
    let long = with(job("reset", "long", &["gate"]), json!({"queue": "passwords"}));
    scene.push([long, task("poison", &["crash"])]).await;
    scene.lose(&["passwords", QUEUE], 4).await;
    sleep(Duration::from_secs(1)).await;
    let mut worker = scene.worker(json!({"queues": ["passwords"], "timeout": 19}));
    scene.event("start", "long").await;
    sleep(PAST_FIRST_TIME_ALONE).await;
    assert_eq!(scene.calls("start"), ["long"]);
    assert_warns_of_suspect(&worker, 4, 19);
    scene.open_gate();
    assert_eq!(worker.exit().await.signal(), Some(libc::SIGKILL));
    assert_eq!(scene.calls("done"), ["long"]);
    assert_eq!(scene.unsettled().await, 1);
}

pub async fn a_job_that_was_lost_twice_holds_other_jobs_back_for_five_seconds(language: Language) {
    let scene = Scene::new(language).await;
    scene.push([task("long", &["gate"])]).await;
    scene.lose(&[QUEUE], 2).await;
    let worker = scene.worker(json!({}));
    scene.event("start", "long").await;
    scene.push([task("other", &["done"])]).await;
    scene.event("done", "other").await;
    assert_warns_of_suspect(&worker, 2, 5);
}

/// With two attempts, the group has only nine deliveries, which doubling alone would use up at 320 seconds.
pub async fn an_event_runs_alone_until_its_timeout_before_its_last_delivery(language: Language) {
    let scene = Scene::new(language).await;
    scene.publish("first", "a1:gate").await;
    scene.publish("second", "a2:gate").await;
    // From the second loss on, each of these subscribers takes only one of the events.
    while ["a1", "a2"].iter().all(|id| scene.attempts(id).len() < 7) {
        let mut killed = scene.subscriber(json!({"lease": 2}));
        wait_for("a start", async || scene.all("start").iter().any(|one| one.pid == killed.pid)).await;
        sleep(Duration::from_millis(200)).await;
        killed.signal(libc::SIGKILL);
        killed.exit().await;
    }
    sleep(Duration::from_secs(2)).await;
    let subscriber = scene.subscriber(json!({}));
    let starts = || scene.all("start").iter().filter(|one| one.pid == subscriber.pid).count();
    wait_for("a start", async || starts() > 0).await;
    sleep(PAST_FIRST_TIME_ALONE).await;
    assert_eq!(starts(), 1);
    scene.open_gate();
    wait_for("both events", async || scene.calls("done").len() == 2).await;
    assert!(subscriber.warnings().iter().any(|line| line.contains("for at most 3600 s")), "{}", subscriber.log());
    scene.assert_no_dead_letter().await;
}
