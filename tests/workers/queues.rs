//! Workers with several queues or groups, and the options that they give a queue.

use crate::Language;
use crate::process::wait_for;
use crate::scene::{QUEUE, Scene, task, with};
use queen_tests::session::sqlstate;
use serde_json::json;
use std::time::Duration;

const BACKLOG: usize = 2000;

/// Fills one queue, and puts the job `single` into the other.
async fn push_backlog(scene: &Scene<'_>, full: &str, other: &str) {
    scene.push((0..BACKLOG).map(|n| with(task(&n.to_string(), &["done"]), json!({"queue": full})))).await;
    scene.push([with(task("single", &["done"]), json!({"queue": other}))]).await;
}

async fn starts_before_single(scene: &Scene<'_>) -> usize {
    scene.event("start", "single").await;
    scene.all("start").iter().position(|one| one.id == "single").unwrap()
}

pub async fn queues_without_a_rank_take_turns(language: Language) {
    for (full, other) in [("analytics", "passwords"), ("passwords", "analytics")] {
        let scene = Scene::new(language).await;
        push_backlog(&scene, full, other).await;
        let _worker = scene.worker(json!({"concurrency": 1}));
        let before = starts_before_single(&scene).await;
        assert!(before < 50, "{before} jobs of {full} came first");
    }
}

pub async fn nine_quiet_queues_get_the_next_free_slots_beside_a_backlog(language: Language) {
    const SLOTS: usize = 16;
    let scene = Scene::new(language).await;
    let _worker = scene.ready_worker(json!({"concurrency": SLOTS, "quiet_queues": true})).await;
    for id in (0..SLOTS).map(|n| format!("first {n}")) {
        scene.push([task(&id, &["gate"])]).await;
        scene.event("start", &id).await;
    }
    // These jobs do not end, so each slot is given away only once more.
    scene.push((0..100).map(|n| task(&format!("backlog {n}"), &["told"]))).await;
    let quiet_queues = (1..=9).map(|n| format!("quiet.{n}"));
    scene.push(quiet_queues.map(|queue| with(task(&queue, &["told"]), json!({"queue": queue})))).await;
    // The first jobs must outlast the time between two checks of the empty queues.
    tokio::time::sleep(Duration::from_millis(25)).await;
    scene.open_gate();
    wait_for("the next jobs", async || scene.all("start").len() == 1 + 2 * SLOTS).await;
    assert_eq!(scene.all("start").iter().filter(|one| one.id.starts_with("quiet")).count(), 9);
}

pub async fn a_ranked_queue_comes_first(language: Language) {
    let scene = Scene::new(language).await;
    push_backlog(&scene, "passwords", "analytics").await;
    let _worker = scene.worker(json!({"queues": ["passwords"], "concurrency": 16}));
    // Jobs that the worker holds at once may start in any order.
    let before = starts_before_single(&scene).await;
    assert!(before > BACKLOG - 16, "only {before} jobs came first");
}

pub async fn a_new_queue_gets_the_defaults_of_the_library_and_keeps_a_chosen_retention(language: Language) {
    let scene = Scene::new(language).await;
    scene.push([task("dead", &["fatal"])]).await;
    scene.ready_worker(json!({})).await.stop().await;
    let copies = "SELECT string_agg(headers ->> 'x-death-reason', ', ') FROM queen.pop('analytics.dead', batch => 9)";
    let copy = if language.copies_dead_letters { "fatal error: no such mailbox" } else { "" };
    assert_eq!(scene.session.one(copies).await, copy);
    assert_eq!(
        [scene.option("completedRetentionSeconds").await, scene.option("retentionSeconds").await],
        ["604800", "0"]
    );
    assert_eq!(scene.option("deadlines").await, "true");

    scene.ready_worker(json!({"keep_finished": 86_400})).await.stop().await;
    assert_eq!(scene.option("completedRetentionSeconds").await, "86400");
    scene.ready_worker(json!({})).await.stop().await;
    assert_eq!(scene.option("completedRetentionSeconds").await, "86400");
}

pub async fn a_worker_does_not_shorten_the_retention_that_an_administrator_has_set(language: Language) {
    const YEAR: u32 = 365 * 86_400;
    let scene = Scene::new(language).await;
    scene.configure(json!({"completedRetentionSeconds": YEAR})).await;
    for queue in [QUEUE, "passwords"] {
        scene.push((0..3).map(|n| with(task(&format!("{queue} {n}"), &["done"]), json!({"queue": queue})))).await;
        assert!(scene.worker(json!({"keep_finished": 1, "until_empty": true})).exit().await.success());
    }
    let stored =
        async |queue: &str| scene.session.number(&format!("SELECT count(*) FROM queen.messages('{queue}')")).await;
    // The other queue has the worker's value, and its jobs have finished later.
    wait_for("the deletion in the other queue", async || {
        scene.session.run("SELECT pg_sleep(0.2), queen.maintain()").await;
        stored("passwords").await == 0
    })
    .await;
    assert_eq!((stored(QUEUE).await, scene.option("completedRetentionSeconds").await), (3, YEAR.to_string()));
}

pub async fn a_new_group_repeats_finished_jobs_only_with_a_start(language: Language) {
    // The worker has both queues, and declares `analytics` first.
    for queue in ["analytics", "passwords"] {
        let scene = Scene::new(language).await;
        let run = async |settings| {
            let mut worker = scene.worker(with(settings, json!({"until_empty": true})));
            (worker.exit().await.success(), worker.log())
        };
        scene.push([with(task("mail", &["done"]), json!({"queue": queue}))]).await;
        assert!(run(json!({})).await.0);
        let (has_started, log) = run(json!({"group": "renamed"})).await;
        assert!(!has_started && log.contains("keep the old name"), "{log}");
        assert_eq!(scene.session.number("SELECT count(*) FROM queen.subscription WHERE name = 'renamed'").await, 0);
        for (start, runs) in [("now", 1), ("oldest", 2)] {
            let (has_started, log) = run(json!({"group": start, "start": start})).await;
            assert!(has_started && scene.attempts("mail").len() == runs, "{log}");
        }
    }
}

pub async fn a_group_can_be_dropped_as_soon_as_its_process_has_stopped(language: Language) {
    for group in ["__QUEUE_MODE__", "service"] {
        let scene = Scene::new(language).await;
        let mut process = if group == "service" { scene.subscriber(json!({})) } else { scene.worker(json!({})) };
        scene.session.wait_for("SELECT count(*) > 0 FROM queen.workers").await;
        let drop = format!("SELECT queen.drop_consumer_group('{group}')");
        assert_eq!(sqlstate(&scene.session.try_rows(&drop).await.unwrap_err()), "55006");
        process.stop().await;
        scene.session.run(&drop).await;
    }
}

pub async fn first_time_is_true_once_in_each_group(language: Language) {
    let scene = Scene::new(language).await;
    scene.configure(json!({"replayTo": "all"})).await;
    scene.push([task("order", &["first_time fatal", "first_time"])]).await;
    let mut workers = Vec::new();
    for group in ["crm", "mail"] {
        let worker = scene.worker(json!({"group": group, "start": "oldest"}));
        scene.event_in(&worker, "failed", "order").await;
        workers.push(worker);
    }
    assert_eq!(scene.all("first").len(), 2);
    wait_for("both dead letters", async || scene.dead_letters("id").await.len() == 2).await;
    // Each group gets the replay of one group's dead letter.
    scene.session.run(&format!("SELECT queen.dlq_move_v1(id) FROM queen.dlq('{QUEUE}', 'mail')")).await;
    for worker in &workers {
        scene.event_in(worker, "done", "order").await;
    }
    assert_eq!([scene.all("first").len(), scene.all("repeated").len()], [2, 2]);
}

pub async fn first_time_ignores_a_causation_id_of_the_producer(language: Language) {
    let scene = Scene::new(language).await;
    let headers = json!({"headers": {"x-causation-id": "67e55044-10b1-426f-9247-bb680e5fe0c8"}});
    scene.push(["1", "2"].map(|id| with(task(id, &["first_time"]), headers.clone()))).await;
    let _worker = scene.worker(json!({}));
    scene.settled().await;
    assert_eq!(scene.all("first").len(), 2);
}

pub async fn first_time_is_false_for_a_job_that_release_0_1_0_has_done(language: Language) {
    let scene = Scene::new(language).await;
    scene.push([task("old", &["first_time"])]).await;
    scene.session.run(&format!("SELECT queen.process_once('task', message_id) FROM queen.messages('{QUEUE}')")).await;
    let _worker = scene.worker(json!({"group": "mail"}));
    scene.event("done", "old").await;
    assert_eq!(scene.all("repeated").len(), 1);
}

pub async fn an_idle_worker_does_not_pop_between_its_waits(language: Language) {
    let scene = Scene::new(language).await;
    let worker = scene.ready_worker(json!({})).await;
    scene.settled().await;
    let waits = "FROM pg_stat_activity
                WHERE datname = current_database() AND query LIKE 'CALL queen.wait_any%' AND wait_event_type IN ('Extension', 'Timeout')";
    scene.session.wait_for(&format!("SELECT count(*) > 0 {waits} AND query_start < now() - interval '1 s'")).await;
    // From here on, a pop would cause a warning.
    scene.session.run("ALTER FUNCTION queen.pop_jobs RENAME TO hidden_pop").await;
    let next_wait =
        format!("SELECT count(*) > 0 {waits} AND query_start > '{}'", scene.session.one("SELECT now()").await);
    wait_for("the next wait", async || scene.session.one(&next_wait).await == "t").await;
    scene.session.run("ALTER FUNCTION queen.hidden_pop RENAME TO pop_jobs").await;
    scene.run_one("after").await;
    assert_eq!(worker.warnings(), [""; 0]);
}
