//! `POST /api/v1/transaction`: pushes and acks that commit together or not at all.

use crate::{payloads_of, shared_sidecar, unique_queue};
use queen_tests::sidecar::{Sidecar, Value, json};

async fn run_transaction(http: &Sidecar, body: &Value) -> Value {
    http.post("/api/v1/transaction", body).await.expect(200)
}

/// Pushes a message into a new queue and pops it. Returns the queue and the message.
async fn push_and_pop(http: &Sidecar) -> (String, Value) {
    let q = unique_queue();
    http.push(&q, &[json!("in")]).await;
    let popped = http.pop(&q, "").await;
    (q, popped[0].clone())
}

/// Returns the operation that completes a message.
fn ack(message: &Value) -> Value {
    json!({
        "type": "ack", "transactionId": message["transactionId"], "partitionId": message["partitionId"],
        "leaseId": message["leaseId"], "status": "completed",
    })
}

#[tokio::test]
async fn transaction_returns_one_result_per_message_in_order() {
    let (http, out) = (shared_sidecar(), unique_queue());
    let (q, message) = push_and_pop(http).await;
    let body = json!({"operations": [
        {"type": "push", "items": [{"queue": out, "payload": 1, "transactionId": "a"}, {"queue": out, "data": 2}]},
        ack(&message),
        {"type": "push", "queue": out, "payload": 3, "data": "payload wins", "partition": null},
        {"type": "push", "queue": out},
    ], "requiredLeases": [message["leaseId"]], "kv": null, "timers": [], "other": 1});
    let response = run_transaction(http, &body).await;
    assert_eq!(response["success"], true, "{response}");
    assert_eq!(response["transactionId"].as_str().unwrap().len(), 36);
    let results = response["results"].as_array().unwrap();
    let kinds: Vec<&Value> = results.iter().map(|r| &r["type"]).collect();
    assert_eq!(kinds, ["push", "push", "ack", "push", "push"]);
    for (n, result) in results.iter().enumerate() {
        assert_eq!((&result["index"], &result["success"]), (&json!(n), &json!(true)));
    }
    assert_eq!((&results[0]["transactionId"], &results[0]["queueName"]), (&json!("a"), &json!(out)));
    assert_eq!(results[1]["transactionId"], results[1]["messageId"]);
    assert_eq!((results[2].get("error"), &results[2]["dlq"]), (Some(&Value::Null), &json!(false)));
    assert_eq!(payloads_of(&http.pop(&out, "").await), [&json!(1), &json!(2), &json!(3), &json!({})]);
    assert_eq!(http.pop(&q, "").await.len(), 0);
}

#[tokio::test]
async fn rejected_ack_rolls_the_pushes_back() {
    let (http, out) = (shared_sidecar(), unique_queue());
    let (q, message) = push_and_pop(http).await;
    for (name, wrong) in
        [("transactionId", "nobody's"), ("leaseId", "11111111-2222-7333-8444-555555555555"), ("partitionId", "x")]
    {
        let mut bad = ack(&message);
        bad[name] = json!(wrong);
        let push = json!({"type": "push", "queue": out, "payload": 1});
        let response = run_transaction(http, &json!({"operations": [push, bad]})).await;
        assert_eq!((&response["success"], &response["reason"]), (&json!(false), &json!("ack_rejected")), "{name}");
        assert!(response["error"].as_str().unwrap().starts_with("QTXN "), "{response}");
        assert_eq!(response["results"], json!([]));
    }
    assert_eq!(http.pop(&out, "").await.len(), 0);
    assert_eq!(http.ack(&message, "completed").await["noop"], false);
    assert_eq!(http.pop(&q, "").await.len(), 0);
}

#[tokio::test]
async fn transaction_can_file_a_dead_letter() {
    let http = shared_sidecar();
    let (q, message) = push_and_pop(http).await;
    let mut nack = ack(&message);
    nack["status"] = json!("dlq");
    nack["error"] = json!("enough");
    let response = run_transaction(http, &json!({"operations": [nack]})).await;
    assert_eq!((&response["success"], &response["results"][0]["dlq"]), (&json!(true), &json!(true)), "{response}");
    let error: String = http.sql().await.query_one("SELECT error FROM queen.dlq($1)", &[&q]).await.unwrap().get(0);
    assert_eq!(error, "enough");
}

#[tokio::test]
async fn required_lease_applies_to_acks_without_a_lease() {
    let http = shared_sidecar();
    let (q, message) = push_and_pop(http).await;
    let mut bare = ack(&message);
    bare.as_object_mut().unwrap().remove("leaseId");
    let response = run_transaction(http, &json!({"operations": [bare], "requiredLeases": [message["leaseId"]]})).await;
    assert_eq!(response["success"], true, "{response}");
    assert_eq!(http.pop(&q, "").await.len(), 0);
}

#[tokio::test]
async fn invalid_transactions_are_rejected_with_the_error_texts_of_queen_mq() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let push = json!({"type": "push", "queue": q, "payload": 1});
    let none = "transaction requires an operations array (or a top-level kv/timers array)";
    for (body, words) in [
        (json!({}), none),
        (json!({"operations": []}), none),
        (json!({"operations": null}), none),
        (
            json!({"operations": [push, {"type": "pop"}]}),
            "segments transaction supports only push and ack operations, got `pop`",
        ),
        (json!({"operations": [push, {"queue": q}]}), "every transaction operation needs a `type` of push or ack"),
        (json!({"operations": [push], "kv": {}}), "kv must be an array"),
        (json!({"operations": [push], "kv": [{"op": "get"}]}), "kv is not supported"),
        (json!({"operations": [push], "timers": [{}]}), "timer operation 0: queue is missing"),
    ] {
        let response = http.post("/api/v1/transaction", &body).await.expect(400);
        assert_eq!((&response["success"], &response["reason"]), (&json!(false), &json!("bad_request")), "{body}");
        assert_eq!((response["error"].as_str().unwrap(), &response["results"]), (words, &json!([])), "{body}");
        assert_eq!(response["transactionId"].as_str().unwrap().len(), 36);
    }
    for body in ["", "no", "{\"operations\":[}"] {
        let response = http.post_text("/api/v1/transaction", body).await.expect(400);
        assert!(response["error"].as_str().unwrap().starts_with("bad body: "), "{body}: {response}");
    }
    assert_eq!(http.pop(&q, "").await.len(), 0);
}

#[tokio::test]
async fn trace_ids_are_stored_if_they_are_uuids() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let id = "0190aaaa-0000-7000-8000-00000000000f";
    let push = |trace: &str| json!({"type": "push", "queue": q, "payload": 1, "traceId": trace});
    run_transaction(http, &json!({"operations": [push(id), push("none")]})).await;
    let popped = http.pop(&q, "").await;
    assert_eq!((&popped[0]["traceId"], &popped[1]["traceId"]), (&json!(id), &Value::Null));
}

#[tokio::test]
async fn payloads_of_a_transaction_are_kept_byte_for_byte() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let payload = r#"{"b" : 1.50,"a":[1e400,"\u0000\ud800"],"a":2}"#;
    let body = format!(r#"{{"operations":[{{"type":"push","queue":"{q}","payload":{payload}}}]}}"#);
    assert_eq!(http.post_text("/api/v1/transaction", &body).await.expect(200)["success"], true);
    let popped = http.get(&format!("/api/v1/pop/queue/{q}")).await;
    assert!(popped.text.contains(&format!("\"data\":{payload}")), "{}", popped.text);
}

#[tokio::test]
async fn a_push_beside_a_completion_that_settles_nothing_is_rejected() {
    let http = shared_sidecar();
    for (first_status, reason, settled) in
        [("failed", json!("ack_rejected"), json!(null)), ("completed", json!(null), json!(1))]
    {
        let (q, out) = (unique_queue(), unique_queue());
        http.push(&q, &[json!(1), json!(2)]).await;
        let popped = http.pop(&q, "").await;
        let mut first = ack(&popped[0]);
        first["status"] = first_status.into();
        let body = json!({"operations": [first, ack(&popped[1]), {"type": "push", "queue": out}]});
        let answer = http.post("/api/v1/transaction", &body).await;
        let result = answer.expect(200);
        assert_eq!((&result["reason"], &result["results"][1]["settled"]), (&reason, &settled));
        assert!(!answer.headers.contains_key("x-queen-warning"), "{answer:?}");
        assert_eq!(http.pop(&out, "").await.len(), usize::from(reason.is_null()), "{first_status}");
    }
}

#[tokio::test]
async fn a_transaction_obeys_the_delay_of_an_acknowledgment() {
    let (http, q) = (crate::shared_sidecar(), crate::unique_queue());
    http.push(&q, &[json!(1)]).await;
    for delay in [Value::Null, json!(3600)] {
        let message = &http.pop(&q, "").await[0];
        let ack = json!({
            "type": "ack", "status": "retry", "delay": delay, "transactionId": message["transactionId"],
            "partitionId": message["partitionId"], "leaseId": message["leaseId"],
        });
        let response = http.post("/api/v1/transaction", &json!({"operations": [ack]})).await;
        assert_eq!(response.expect(200)["success"], true);
    }
    assert_eq!(http.pop(&q, "").await.len(), 0);
}
