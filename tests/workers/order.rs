//! Workers in ordered partitions.

use crate::Language;
use crate::process::wait_for;
use crate::scene::{QUEUE, Scene, task, with};
use serde_json::{Value, json};

fn in_partition(partition: &str, number: usize, runs: &[&str]) -> Value {
    with(task(&format!("{partition}.{number}"), runs), json!({"partition": partition}))
}

/// Returns the events of a partition's jobs, each as `NUMBER EVENT`.
fn history(scene: &Scene, partition: &str) -> Vec<String> {
    let prefix = format!("{partition}.");
    scene.events().iter().filter_map(|one| Some(format!("{} {}", one.id.strip_prefix(&prefix)?, one.event))).collect()
}

/// Pushes a job that fails slowly, and one that would succeed at once.
async fn push_slow_failure(scene: &Scene<'_>, partition: &str) {
    scene.push([in_partition(partition, 1, &["sleep:300 fail", "done"]), in_partition(partition, 2, &["done"])]).await;
}

const RETRIED_IN_ORDER: [&str; 6] = ["1 start", "1 failed", "1 start", "1 done", "2 start", "2 done"];

pub async fn a_login_with_queen_consumer_only_retries_a_job_before_the_next_one(language: Language) {
    // The sidecar creates queues with `none`, so their partition `Default` is ordered, too.
    for (parallel, partition) in [("default", "ada"), ("none", "Default")] {
        let scene = Scene::new(language).await;
        scene.cluster.create_login("consumer", &["queen_consumer"]);
        scene.session.run(&format!("SET queen.default_parallel = '{parallel}'")).await;
        push_slow_failure(&scene, partition).await;
        let mut worker =
            scene.worker(json!({"database": scene.url().replace(&format!("user={}", scene.login()), "user=consumer")}));
        scene.settled().await;
        assert_eq!(history(&scene, partition), RETRIED_IN_ORDER);
        assert!(worker.warnings().iter().any(|line| line.contains("queen_admin")));
        worker.stop().await;
    }
}

pub async fn a_worker_keeps_the_order_of_a_queue_that_another_group_reads(language: Language) {
    let scene = Scene::new(language).await;
    push_slow_failure(&scene, "ada").await;
    let read = scene.session.pop(&format!("'{QUEUE}', 'billing', subscription_mode => 'all', batch => 2")).await;
    scene.session.run(&format!("SELECT queen.ack_lease('{}')", read[0].lease.as_ref().unwrap())).await;
    let options = format!("SELECT options FROM queen.queues WHERE queue = '{QUEUE}'");
    let before = scene.session.one(&options).await;

    let worker = scene.worker(json!({"group": "mail", "start": "oldest"}));
    scene.event("done", "ada.2").await;
    scene.event("done", "ada.1").await;
    assert_eq!(history(&scene, "ada"), RETRIED_IN_ORDER);
    assert_eq!(scene.session.one(&options).await, before);
    assert!(worker.log().lines().any(|line| line.contains("order") && line.contains(QUEUE)), "the log says why");
}

pub async fn ordered_workers_keep_the_order_of_ten_partitions_through_failures_and_deferrals(language: Language) {
    // Deferrals must not use up the six deliveries.
    let patient = [["defer"; 7].as_slice(), &["done"]].concat();
    let scripts: [&[&str]; 6] =
        [&["done"], &["sleep:20 fail", "done"], &patient, &["fail", "fail"], &["fatal"], &["defer", "panic", "done"]];
    let scene = Scene::new(language).await;
    scene.configure(json!({"maxDeliveries": 6})).await;
    let partitions: Vec<_> = (0..10).map(|n| format!("p{n}")).collect();
    let runs_of =
        |partition: usize, number: usize| if number == 0 { &["gate"] } else { scripts[(partition + number) % 6] };
    for (p, partition) in partitions.iter().enumerate() {
        scene.push((0..=6).map(|number| in_partition(partition, number, runs_of(p, number)))).await;
    }
    let settings = json!({"ordered": true, "group": "billing", "attempts": 2, "concurrency": 5});
    let _workers = [0; 2].map(|_| scene.worker(settings.clone()));
    wait_for("ten jobs at once", async || scene.all("start").len() >= 10).await;
    scene.open_gate();
    scene.settled().await;

    for (p, partition) in partitions.iter().enumerate() {
        let mut expected = Vec::new();
        for number in 0..=6 {
            for run in runs_of(p, number) {
                let end = match *run {
                    "done" | "gate" => "done",
                    "defer" => "deferred",
                    _ => "failed",
                };
                expected.extend([format!("{number} start"), format!("{number} {end}")]);
            }
        }
        assert_eq!(history(&scene, partition), expected, "{partition}");
    }
    let mut codes = scene.dead_letters("error_code").await;
    codes.sort();
    assert_eq!(codes, [["fatal"; 10], ["retries_exhausted"; 10]].concat());
}

pub async fn a_failed_job_is_retried_after_its_queue_was_dropped_under_the_worker(language: Language) {
    let scene = Scene::new(language).await;
    let _worker = scene.ready_worker(json!({})).await;
    scene.settled().await;
    let limit = scene.option("maxDeliveries").await;
    scene.session.run(&format!("SELECT queen.drop_queue('{QUEUE}')")).await;
    push_slow_failure(&scene, "dropped").await;
    scene.event("done", "dropped.1").await;
    scene.settled().await;
    let parallel = format!("SELECT options ->> 'parallel' FROM queen.consumer_groups WHERE queue = '{QUEUE}'");
    assert_eq!([scene.session.one(&parallel).await, scene.option("maxDeliveries").await], ["all", &limit]);

    let ordered = r#"{"parallel": "none", "maxDeliveries": 9}"#;
    scene.session.run(&format!("SELECT queen.drop_queue('{QUEUE}'), queen.configure('{QUEUE}', '{ordered}')")).await;
    push_slow_failure(&scene, "ordered").await;
    scene.event("done", "ordered.2").await;
    assert_eq!(history(&scene, "ordered"), RETRIED_IN_ORDER);
}
