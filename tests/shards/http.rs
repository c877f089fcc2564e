//! The sidecar, queen's HTTP server, with a router as its database.

use crate::{DATABASE, Setup, queue_of};
use queen_tests::session::WAIT_TIMEOUT;
use queen_tests::sidecar::{Method, Sidecar, json};
use queen_tests::tokens::{ADA, AUTHENTICATION};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

#[tokio::test(flavor = "multi_thread")]
async fn refused_push_does_not_repeat_pushes_to_other_shards() {
    const PUSHES: usize = 200;
    let setup = Setup::start(2);
    let router = setup.session().await;
    let http = Arc::new(Sidecar::start(setup.router, DATABASE));
    let (good, refused) = (queue_of(&router, 0, "q").await, queue_of(&router, 1, "q").await);
    // There is no encryption key, so the shard refuses all pushes to this queue.
    router.run(&format!(r#"SELECT queen.configure('{refused}', '{{"encryptionEnabled": true}}')"#)).await;
    let mut pushes = JoinSet::new();
    for _ in 0..PUSHES {
        for (queue, is_good) in [(&good, true), (&refused, false)] {
            let (http, push) = (http.clone(), json!({ "items": [{ "queue": queue, "payload": 1 }] }));
            pushes.spawn(async move { (http.post("/api/v1/push", &push).await.status == 201, is_good) });
        }
    }
    for (is_stored, is_good) in pushes.join_all().await {
        assert_eq!(is_stored, is_good);
    }
    let stored = format!("SELECT count(*) FROM queen.messages('{good}', max_rows => 1000)");
    assert_eq!(router.one(&stored).await, PUSHES.to_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn http_clients_see_the_queues_of_all_shards() {
    let setup = Setup::start(2);
    let router = setup.session().await;
    let http = Sidecar::start(setup.router, DATABASE);
    let queues = [queue_of(&router, 0, "q").await, queue_of(&router, 1, "q").await];
    let checkup = http.get("/api/v1/system/checkup").await.expect(200);
    assert_eq!(checkup["findings"].as_array().unwrap().last().unwrap()["kind"], "shards_not_checked");

    let items: Vec<_> =
        queues.iter().cycle().take(4).map(|queue| json!({ "queue": queue, "payload": queue })).collect();
    let pushed = http.post("/api/v1/push", &json!({ "items": items })).await.expect(201);
    assert_eq!(pushed.as_array().unwrap().iter().map(|item| &item["offset"]).collect::<Vec<_>>(), [0, 0, 1, 1]);
    let mut popped = Vec::new();
    for queue in &queues {
        popped.extend(http.pop(queue, "consumerGroup=g&subscriptionMode=all&batch=10").await);
    }
    assert_eq!(
        popped.iter().map(|message| &message["data"]).collect::<Vec<_>>(),
        [&queues[0], &queues[0], &queues[1], &queues[1]]
    );
    let acks: Vec<_> = popped.iter().rev().map(|message| (message, "completed")).collect();
    assert!(http.ack_all(&acks).await.iter().all(|ack| ack["success"] == true));

    // A push wakes the pop that waits for its queue.
    for queue in &queues {
        let begun = Instant::now();
        let path = format!("/api/v1/pop/queue/{queue}?consumerGroup=g&wait=true&timeout=30000");
        let (answer, _) = tokio::join!(http.get(&path), async {
            tokio::time::sleep(Duration::from_millis(300)).await;
            http.push(queue, &[json!("late")]).await
        });
        assert_eq!(answer.expect(200)["messages"][0]["data"], "late");
        assert!(begun.elapsed() < Duration::from_secs(10), "{:?}", begun.elapsed());
    }

    let push_to = |queue| json!({ "type": "push", "items": [{ "queue": queue, "payload": 1 }] });
    let both = json!({ "operations": [push_to(&queues[0]), push_to(&queues[1])] });
    let error = http.post("/api/v1/transaction", &both).await.expect(400);
    assert_eq!(error["error"], "the operations concern the shards 0, 1, but one call can only change one shard");

    tokio::task::block_in_place(|| setup.shards[1].stop_fast());
    let begun = Instant::now();
    http.push(&queues[0], &[json!(1)]).await;
    let push = json!({ "items": [{ "queue": queues[1], "payload": 1 }] });
    // Calls on connections that the stop has closed get another error, because it is unknown whether they had an effect.
    while http.post("/api/v1/push", &push).await.expect(500)["error"] != "pool" {
        assert!(begun.elapsed() < WAIT_TIMEOUT);
    }
    assert_eq!(http.get("/health").await.status, 200);
    let listed = http.get("/api/v1/resources/queues").await.expect(200)["queues"].clone();
    assert_eq!(listed.as_array().map(Vec::len), Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_router_refuses_the_token_of_a_service() {
    /// Its claim `service` is `billing`.
    const TOKEN: &str = "eyJhbGciOiJIUzI1NiJ9.eyJzZXJ2aWNlIjoiYmlsbGluZyJ9.CogwMcNM02BKOEXhRgKILralSRz3NajixHh0606GYGw";
    let setup = Setup::start(2);
    let router = setup.session().await;
    router.run("CREATE ROLE billing IN ROLE queen_service").await;
    let environment = [&AUTHENTICATION[..], &[("JWT_SERVICE_CLAIM", "service")]].concat();
    let http = Sidecar::start_with(setup.router, DATABASE, &environment);
    let post = async |token: &str, path: &str, body: serde_json::Value| {
        http.send(http.request(Method::POST, path).bearer_auth(token).body(body.to_string())).await
    };
    for is_buffering in [false, true] {
        post(ADA, "/api/v1/system/maintenance", json!({ "enabled": is_buffering })).await.expect(200);
        let answer =
            post(TOKEN, "/api/v1/push", json!({ "items": [{ "queue": "q", "payload": 1 }] })).await.expect(403);
        assert!(answer["error"].as_str().unwrap().contains("a router cannot"), "{answer}");
    }
    assert_eq!(router.number("SELECT count(*) FROM queen.queues").await, 0);
}
