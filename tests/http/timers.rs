//! `/api/v1/timers…`: messages that are stored later.

use crate::{payloads_of, shared_sidecar, sidecar, unique_queue};
use queen_tests::session::WAIT_TIMEOUT;
use queen_tests::sidecar::{Sidecar, Value, json};
use std::time::Instant;

const MINUTE: i64 = 60_000;

/// Returns an operation that schedules the payload `[1]`, which is `WzFd` in base64.
fn schedule(queue: &str, key: &str, delay_ms: i64) -> Value {
    json!({"op": "schedule", "queue": queue, "timerKey": key, "delayMs": delay_ms, "txn": key, "payload": "WzFd"})
}

async fn apply(http: &Sidecar, operations: &[Value]) -> Vec<Value> {
    let response = http.post("/api/v1/timers", &json!({"operations": operations})).await.expect(200);
    response["results"].as_array().expect("results").clone()
}

async fn get(http: &Sidecar, path: &str) -> Value {
    http.get(&format!("/api/v1/timers/{path}")).await.expect(200)
}

#[tokio::test]
async fn sidecar_stores_a_scheduled_message_with_the_promised_id() {
    let (http, q) = (sidecar().await, unique_queue());
    let mut operation = schedule(&q, "k", 300);
    operation["partition"] = json!("customer-42");
    let promised = &apply(&http, &[operation]).await[0];
    assert_eq!((&promised["ok"], &promised["status"]), (&json!(true), &json!("scheduled")));
    let popped = http.pop(&q, "wait=true&timeout=60000").await;
    assert_eq!(payloads_of(&popped), [&json!([1])]);
    assert_eq!((&popped[0]["id"], &popped[0]["transactionId"]), (&promised["messageId"], &json!("k")));
    assert_eq!(popped[0]["partition"], "customer-42");
    assert!(popped[0]["createdAt"].as_str() >= promised["deliverAt"].as_str(), "{popped:?} {promised}");
    // The message is in the queue, so there is nothing to cancel.
    let absent = http.delete(&format!("/api/v1/timers/{q}/k?txn=k")).await.expect(200);
    assert_eq!(absent, json!({"ok": false, "status": "absent", "queue": q, "timerKey": "k", "txn": "k"}));
}

#[tokio::test]
async fn a_time_that_has_passed_means_now() {
    let (http, q) = (sidecar().await, unique_queue());
    apply(&http, &[schedule(&q, "k", -10_000)]).await;
    let begun = Instant::now();
    while get(&http, &format!("{q}/k")).await["found"] == true {
        assert!(begun.elapsed() < WAIT_TIMEOUT);
    }
    assert_eq!(http.pop(&q, "").await.len(), 1);
}

#[tokio::test]
async fn rescheduling_replaces_time_and_payload() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let first = apply(http, &[schedule(&q, "k", 60 * MINUTE)]).await[0].clone();
    let mut operation = schedule(&q, "k", 30 * MINUTE);
    operation["payload"] = json!("WzJd");
    let second = apply(http, &[operation]).await[0].clone();
    assert_eq!(second["status"], "rescheduled");
    assert!(second["deliverAt"].as_str() < first["deliverAt"].as_str(), "{first} {second}");
    let timer = get(http, &format!("{q}/k")).await;
    assert_eq!((&timer["payload"], &timer["deliverAt"]), (&json!("WzJd"), &second["deliverAt"]));
    assert_eq!((&timer["attempts"], &timer["claimed"], &timer["txn"]), (&json!(0), &json!(false), &json!("k")));
    assert_eq!(get(http, &q).await["rows"].as_array().map(Vec::len), Some(1));
}

#[tokio::test]
async fn results_have_the_order_of_the_operations() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let cancel = json!({"op": "cancel", "queue": q, "timerKey": "a"});
    let results = apply(http, &[schedule(&q, "c", MINUTE), schedule(&q, "b", MINUTE), cancel]).await;
    let shown: Vec<_> = results.iter().map(|r| (r["timerKey"].as_str(), r["status"].as_str())).collect();
    assert_eq!(shown, [(Some("c"), Some("scheduled")), (Some("b"), Some("scheduled")), (Some("a"), Some("absent"))]);
}

#[tokio::test]
async fn list_returns_pages_in_order_of_the_keys() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let keys = ["B", "a", "a/b %", "b", "ä"];
    apply(http, &keys.map(|key| schedule(&q, key, MINUTE))).await;
    let (mut listed, mut after) = (Vec::new(), String::new());
    loop {
        let page = get(http, &format!("{q}?limit=2&after={after}")).await;
        let rows = page["rows"].as_array().expect("rows");
        assert!(rows.len() <= 2 && rows.iter().all(|row| row.get("payload").is_none()), "{page}");
        listed.extend(rows.iter().map(|row| row["timerKey"].as_str().unwrap_or_default().to_owned()));
        if page["truncated"] == false {
            break;
        }
        after = page["nextAfter"].as_str().expect("nextAfter").replace('%', "%25").replace(' ', "%20");
    }
    assert_eq!(listed, keys);
}

#[tokio::test]
async fn count_needs_a_prefix_and_takes_it_literally() {
    let (http, q) = (shared_sidecar(), unique_queue());
    apply(http, &["a%_", "a%_1", "a%b", "abc", "ba%_"].map(|key| schedule(&q, key, MINUTE))).await;
    assert_eq!(get(http, &format!("{q}?mode=count&prefix=a%25_")).await, json!({"count": 2}));
    for query in ["mode=count", "mode=count&prefix=a&limit=1", "mode=count&prefix=a&after=a", "mode=other"] {
        let error = http.get(&format!("/api/v1/timers/{q}?{query}")).await.expect(400);
        assert_eq!(error["code"], "timers_bad_request", "{query}");
    }
}

#[tokio::test]
async fn a_key_can_have_any_characters_of_a_path() {
    let (http, q) = (shared_sidecar(), unique_queue());
    apply(http, &[schedule(&q, "a/b %", MINUTE)]).await;
    for path in ["a%2Fb%20%25", "a/b%20%25"] {
        assert_eq!(get(http, &format!("{q}/{path}")).await["found"], true, "{path}");
    }
    let cancelled = http.delete(&format!("/api/v1/timers/{q}/a%2Fb%20%25")).await.expect(200);
    assert_eq!((&cancelled["status"], &cancelled["txn"]), (&json!("cancelled"), &json!("a/b %")));
    assert_eq!(get(http, &format!("{q}/a/b%20%25")).await, json!({"found": false, "queue": q, "timerKey": "a/b %"}));
}

#[tokio::test]
async fn a_refused_request_has_a_code_and_schedules_nothing() {
    let (http, q) = (shared_sidecar(), unique_queue());
    for (change, status, code) in [
        (json!({"txn": null}), 400, "timers_bad_request"),
        (json!({"partition": ""}), 400, "timers_bad_request"),
        (json!({"messageId": "x"}), 400, "timers_bad_request"),
        (json!({"producerSub": "x"}), 400, "timers_bad_request"),
        (json!({"payload": "aGVsbG8="}), 400, "timers_bad_request"),
        (json!({"timerKey": "good"}), 400, "timers_bad_request"),
        (json!({"delayMs": 7_776_000_001_i64}), 403, "timer_horizon_exceeded"),
        (json!({"delayMs": 1e300}), 403, "timer_horizon_exceeded"),
        (json!({"payload": "MTEx".repeat(400_000)}), 413, "payload_too_large"),
    ] {
        let mut operation = schedule(&q, "bad", MINUTE);
        for (key, value) in change.as_object().expect("an object") {
            operation[key] = value.clone();
        }
        let body = json!({"operations": [schedule(&q, "good", MINUTE), operation]});
        let error = http.post("/api/v1/timers", &body).await.expect(status);
        assert_eq!(error["code"], code, "{error}");
    }
    assert_eq!(get(http, &q).await["rows"], json!([]));
}

#[tokio::test]
async fn a_transaction_can_consist_of_timers_only() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let response = http.post("/api/v1/transaction", &json!({"timers": [schedule(&q, "k", MINUTE)]})).await.expect(200);
    let result = &response["results"][0];
    assert_eq!((&response["success"], &result["type"], &result["index"]), (&json!(true), &json!("timer"), &json!(0)));
    assert_eq!(result["messageId"], get(http, &format!("{q}/k")).await["messageId"]);
}
