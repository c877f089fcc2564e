//! A dead letter blocks its key, and a group starts, in memory as in a database.

#![allow(clippy::unwrap_used, clippy::expect_used)]

mod log;

use queen_jobs::testing::Harness;
use queen_jobs::{JobError, MemoryBackend, StartAt, Subscriber, Worker, publish};
use serde_json::{Value, json};
use std::time::Duration;

fn worker(subscriber: Subscriber) -> Worker {
    let handler = async |events: Vec<Value>| {
        if events.iter().any(|event| event["type"] == "bad") { Err(JobError::fatal("bad")) } else { Ok(()) }
    };
    subscriber.on_batch("*", 9, handler).worker()
}

async fn publish_all(backend: &MemoryBackend, events: &[(&str, &str)]) {
    for (key, name) in events {
        publish(backend, "shop", &json!({"type": name}), key).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_events_of_a_blocked_key_stay_behind() {
    for (blocks, done, warnings) in [(None, 2, 2), (Some(true), 2, 2), (Some(false), 4, 0)] {
        log::start();
        let backend = MemoryBackend::new();
        let first = [("7", "bad"), ("7", "good"), ("Default", "bad"), ("Default", "good")];
        for events in [&first[..], &[("8", "good"), ("7", "good")]] {
            publish_all(&backend, events).await;
            let mut subscriber = Subscriber::new("shop", "g");
            if let Some(blocks) = blocks {
                subscriber = subscriber.block_on_dead_letter(blocks);
            }
            let worker = worker(subscriber).until_empty();
            worker.run_until(backend.clone(), std::future::pending::<()>()).await.unwrap();
        }
        assert_eq!((backend.acked("shop").len(), backend.dead_letters("shop").len()), (done, 2));
        assert_eq!(log::lines_with("the worker ends, but the group `g` has 1 blocked key ").len(), warnings);
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_subscriber_logs_each_number_of_blocked_keys_once() {
    log::start();
    let harness = Harness::start(worker(Subscriber::new("shop", "g")));
    for key in ["7", "8"] {
        publish_all(&harness.backend, &[(key, "bad"), ("9", "good")]).await;
        tokio::time::sleep(Duration::from_secs(300)).await;
    }
    // These would share a batch.
    publish_all(&harness.backend, &[("9", "good"), ("7", "good")]).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(harness.backend.acked("shop").len(), 3);
    let lines = log::lines_with("blocked key");
    assert!(matches!(&lines[..], [one, two] if one.contains("has 1 ") && two.contains("has 2 ")), "{lines:?}");
}

#[tokio::test(start_paused = true)]
async fn only_the_first_start_skips_stored_events() {
    for (start, done) in [(StartAt::Now, 1), (StartAt::Oldest, 2)] {
        let backend = MemoryBackend::new();
        for _ in 0..2 {
            publish_all(&backend, &[("7", "good")]).await;
            let worker = worker(Subscriber::new("shop", "g").start(start)).until_empty();
            worker.run_until(backend.clone(), std::future::pending::<()>()).await.unwrap();
        }
        assert_eq!(backend.acked("shop").len(), done);
    }
}
