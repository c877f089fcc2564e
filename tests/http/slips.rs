//! A request that misspells a name, or has one that queen obeys only elsewhere, is refused before any change.

use crate::unknown_input::{dead_letters, header, queue_with_dead_letters, refusal};
use crate::{shared_sidecar, sidecar, unique_queue};
use queen_tests::sidecar::{Value, json};

fn with(mut object: Value, key: &str, value: &Value) -> Value {
    object[key] = value.clone();
    object
}

fn ack_of(message: &Value) -> Value {
    json!({
        "transactionId": message["transactionId"], "partitionId": message["partitionId"], "leaseId": message["leaseId"],
    })
}

#[tokio::test]
async fn a_push_refuses_the_keys_that_it_would_not_obey() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    let plain = json!({"queue": queue, "payload": 1});
    for (key, value, advice) in [
        ("delaySeconds", json!(86400), "push_items"),
        ("delay", json!(60), "timers"),
        ("deliver_at", json!("2040-01-01"), "timers"),
        ("timerKey", json!("k"), "timers"),
        ("uniqueUntil", json!("settled"), "push_items"),
        ("flowId", json!("0190aaaa-0000-7000-8000-00000000000f"), "push_items"),
        ("transaction_id", json!("order-1"), "transactionId"),
        ("partiton", json!("eu"), "partition"),
    ] {
        let items = json!([plain, with(plain.clone(), key, &value)]);
        for (route, body) in [
            ("push", json!({"items": items})),
            ("push", with(json!({"items": [plain]}), key, &value)),
            ("transaction", json!({"operations": [{"type": "push", "items": items}]})),
            ("transaction", json!([with(json!({"type": "push", "items": [plain]}), key, &value)])),
            ("transaction", json!([with(items[1].clone(), "type", &json!("push"))])),
        ] {
            let error = refusal(&http.post(&format!("/api/v1/{route}"), &body).await);
            assert!(error.contains(key) && (error.contains(advice) || error.contains("each item")), "{body}: {error}");
        }
    }
    refusal(&http.post("/api/v1/push?delaySeconds=60", &json!({"items": [plain]})).await);
    refusal(&http.post("/api/v1/transaction", &json!([{"type": "push", "partition": "eu", "items": [plain]}])).await);
    assert_eq!(http.pop(&queue, "").await.len(), 0);
}

#[tokio::test]
async fn a_push_accepts_keys_that_are_unset_repeated_or_foreign() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    for (route, status) in [("push", 201), ("transaction", 200)] {
        let item = json!({
            "queue": queue, "payload": {"deliverAt": "is only data"}, "delaySeconds": 0, "timerKey": null, "ttl": 5,
            "transaction_id": 4711, "transactionId": route,
        });
        let body = json!({"items": [item], "operations": [{"type": "push", "items": [item]}]});
        http.post(&format!("/api/v1/{route}"), &body).await.expect(status);
    }
    assert_eq!(http.pop(&queue, "").await.len(), 2);
}

#[tokio::test]
async fn a_push_with_a_delay_is_not_buffered() {
    let http = sidecar().await;
    http.post("/api/v1/system/maintenance", &json!({"enabled": true})).await.expect(200);
    refusal(&http.post("/api/v1/push", &json!({"items": [{"queue": "q", "payload": 1, "delaySeconds": 60}]})).await);
    assert_eq!(http.push("q", &[json!(1)]).await[0]["status"], "buffered");
}

#[tokio::test]
async fn a_pop_refuses_the_spellings_of_sql() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    http.push(&queue, &[json!(1)]).await;
    for (query, advice) in [
        ("consumer_group=audit", "did you mean \"consumerGroup\"?"),
        ("consumer_group=audit&consumerGroup=", "did you mean \"consumerGroup\"?"),
        ("group=audit", "did you mean \"consumerGroup\"?"),
        ("auto_ack", "did you mean \"autoAck\"?"),
        ("lease_seconds=600", "did you mean \"leaseSeconds\"?"),
        ("max_partitions=5", "did you mean \"partitions\"?"),
        ("subscription_mode=all", "did you mean \"subscriptionMode\"?"),
        ("partition=eu", "/partition/{partition}"),
    ] {
        let error = refusal(&http.get(&format!("/api/v1/pop/queue/{queue}?{query}")).await);
        assert!(error.contains(advice), "{query}: {error}");
    }
    let harmless = "autopilot=true&namespace=n&consumer_group=&lease_seconds=9&leaseSeconds=9";
    let popped = http.get(&format!("/api/v1/pop/queue/{queue}?{harmless}")).await;
    assert_eq!(popped.expect(200)["messages"][0]["deliveryAttempt"], 1);
    assert_eq!(header(&popped, "x-queen-ignored"), "autopilot, namespace, consumer_group, lease_seconds");
}

#[tokio::test]
async fn an_acknowledgment_with_a_slip_settles_nothing() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    http.push(&queue, &[json!(1)]).await;
    let message = &http.pop(&queue, "").await[0];
    let ack = ack_of(message);
    for (key, value) in [
        ("Status", json!("failed")),
        ("stauts", json!("failed")),
        ("delaySeconds", json!(60)),
        ("consumer_group", json!("audit")),
    ] {
        let one = with(ack.clone(), key, &value);
        refusal(&http.post("/api/v1/ack", &one).await);
        refusal(&http.post("/api/v1/transaction", &json!([with(one, "type", &json!("ack"))])).await);
    }
    for body in [
        json!({"acknowledgments": [with(ack.clone(), "Status", &json!("failed"))]}),
        json!({"acknowledgments": [with(with(ack.clone(), "leaseId", &Value::Null), "consumerGroup", &json!("audit"))]}),
        json!({"acknowledgments": [ack], "status": "failed"}),
        json!({"acknowledgments": [ack], "consumer_group": "audit"}),
        json!({"acknowledgements": [ack]}),
    ] {
        refusal(&http.post("/api/v1/ack/batch", &body).await);
    }
    refusal(&http.post("/api/v1/ack?status=failed", &ack).await);
    let extend = format!("/api/v1/lease/{}/extend", message["leaseId"].as_str().unwrap());
    refusal(&http.post(&extend, &json!({"lease_seconds": 600})).await);
    // A client may send back the whole message.
    let results = http.post("/api/v1/ack/batch", &json!({"acknowledgments": [message]})).await.expect(200);
    assert_eq!((&results[0]["success"], &results[0]["noop"]), (&json!(true), &json!(false)));
}

#[tokio::test]
async fn lists_and_replays_refuse_the_spellings_of_sql() {
    let http = shared_sidecar();
    let queue = queue_with_dead_letters(http, &[json!(1)]).await;
    for path in ["dlq?consumer_group=other", "dlq/list?failure_class=poison", "jobs/counts?consumerGroup=g"] {
        refusal(&http.get(&format!("/api/v1/{path}")).await);
    }
    let replay = format!("/api/v1/dlq/{}/replay", dead_letters(http, &queue).await[0]["id"].as_str().unwrap());
    refusal(&http.post(&replay, &json!({"to_queue": "other"})).await);
    refusal(&http.post(&replay, &json!({"ifOvertaken": "refuse"})).await);
    refusal(&http.post(&format!("{replay}?queue=other"), &json!({})).await);
    assert_eq!(dead_letters(http, &queue).await.len(), 1);
}
