//! What clients of Queen MQ expect of messages over HTTP. `vectors_operate` has the rules for operators.

use crate::{payloads_of, shared_sidecar, unique_queue};
use queen_tests::sidecar::{Sidecar, Value, json};
use std::collections::HashSet;
use std::time::{Duration, Instant};

const UNKNOWN_LEASE: &str = "11111111-2222-7333-8444-555555555555";

/// Pushes the messages 1, 2 and 3 into a new queue and pops them. Returns the queue and the messages.
async fn push_and_pop_three(http: &Sidecar, params: &str) -> (String, Vec<Value>) {
    let q = unique_queue();
    http.push(&q, &[json!(1), json!(2), json!(3)]).await;
    let popped = http.pop(&q, params).await;
    assert_eq!(payloads_of(&popped), [1, 2, 3]);
    (q, popped)
}

#[tokio::test]
async fn second_push_of_a_transaction_id_is_a_duplicate() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let body = json!({"items": [{"queue": q, "payload": 1, "transactionId": "a"}]});
    let first = http.post("/api/v1/push", &body).await.expect(201);
    let second = http.post("/api/v1/push", &body).await.expect(201);
    assert_eq!((&first[0]["status"], &second[0]["status"]), (&json!("queued"), &json!("duplicate")));
    assert_eq!(first[0]["message_id"], second[0]["message_id"]);
}

#[tokio::test]
async fn a_transaction_id_twice_in_one_push_is_stored_once() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let item = json!({"queue": q, "payload": 1, "transactionId": "a"});
    let pushed = http.post("/api/v1/push", &json!({"items": [item, item]})).await.expect(201);
    assert_eq!((&pushed[0]["status"], &pushed[1]["status"]), (&json!("queued"), &json!("duplicate")));
    assert_eq!(pushed[0]["message_id"], pushed[1]["message_id"]);
    assert_eq!(http.pop(&q, "").await.len(), 1);
}

#[tokio::test]
async fn transaction_ids_are_unique_in_each_partition() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let item = |p: &str| json!({"queue": q, "partition": p, "payload": 1, "transactionId": "a"});
    let pushed = http.post("/api/v1/push", &json!({"items": [item("p1"), item("p2")]})).await.expect(201);
    assert_eq!((&pushed[0]["status"], &pushed[1]["status"]), (&json!("queued"), &json!("queued")));
}

#[tokio::test]
async fn item_without_payload_is_rejected() {
    let error = shared_sidecar().post("/api/v1/push", &json!({"items": [{"queue": unique_queue()}]})).await.expect(400);
    assert!(error["error"].as_str().unwrap().starts_with("bad body: "), "{error}");
}

#[tokio::test]
async fn push_without_items_succeeds() {
    assert_eq!(shared_sidecar().post("/api/v1/push", &json!({"items": []})).await.expect(201), json!([]));
}

#[tokio::test]
async fn leased_messages_are_not_popped_again() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    let popped = http.get(&format!("/api/v1/pop/queue/{q}")).await.expect(200);
    assert_eq!(popped["consumerGroup"], "__QUEUE_MODE__");
    assert_eq!(popped["messages"].as_array().unwrap().len(), 1);
    assert_eq!(http.get(&format!("/api/v1/pop/queue/{q}")).await.status, 204);
}

#[tokio::test]
async fn new_group_starts_at_the_end() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    assert_eq!(http.get(&format!("/api/v1/pop/queue/{q}?consumerGroup=g")).await.status, 204);
    http.push(&q, &[json!(2)]).await;
    assert_eq!(payloads_of(&http.pop(&q, "consumerGroup=g").await), [2]);
}

#[tokio::test]
async fn new_group_can_start_at_the_first_message() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    assert_eq!(http.pop(&q, "consumerGroup=g&subscriptionMode=all").await.len(), 1);
}

#[tokio::test]
async fn group_can_subscribe_before_its_queue_exists() {
    let (http, q) = (shared_sidecar(), unique_queue());
    assert_eq!(http.get(&format!("/api/v1/pop/queue/{q}?consumerGroup=g")).await.status, 204);
    http.push(&q, &[json!(1)]).await;
    assert_eq!(payloads_of(&http.pop(&q, "consumerGroup=g").await), [1]);
}

#[tokio::test]
async fn pop_of_a_partition_creates_no_queue() {
    let (http, q) = (shared_sidecar(), unique_queue());
    assert_eq!(http.get(&format!("/api/v1/pop/queue/{q}/partition/p")).await.status, 204);
    let found = http.sql().await.query("SELECT FROM queen.queues WHERE queue = $1", &[&q]).await.unwrap();
    assert_eq!(found.len(), 0);
}

#[tokio::test]
async fn completing_the_last_message_completes_the_batch() {
    let http = shared_sidecar();
    let (q, popped) = push_and_pop_three(http, "").await;
    let acked = http.ack(&popped[2], "completed").await;
    assert_eq!((&acked["success"], &acked["leaseReleased"]), (&json!(true), &json!(true)));
    assert_eq!(http.pop(&q, "").await.len(), 0);
}

#[tokio::test]
async fn messages_not_completed_before_the_lease_expires_are_delivered_again() {
    let http = shared_sidecar();
    let (q, popped) = push_and_pop_three(http, "leaseSeconds=3").await;
    let acked = http.ack(&popped[0], "completed").await;
    // Queen MQ returns `leaseReleased: true` here. Queen returns false, because the lease is still active.
    assert_eq!((&acked["success"], &acked["leaseReleased"]), (&json!(true), &json!(false)));
    assert_eq!(http.pop(&q, "").await.len(), 0);
    assert_eq!(payloads_of(&http.pop(&q, "wait=true&timeout=20000").await), [2, 3]);
}

#[tokio::test]
async fn failure_of_the_first_message_completes_none_of_its_batch() {
    let http = shared_sidecar();
    let (q, popped) = push_and_pop_three(http, "").await;
    let acked = http.ack_all(&[(&popped[0], "failed"), (&popped[1], "completed"), (&popped[2], "completed")]).await;
    assert!(acked.iter().all(|item| item["success"] == true), "{acked:?}");
    let again = http.pop(&q, "").await;
    assert_eq!(payloads_of(&again), [1, 2, 3]);
    assert!(again.iter().all(|message| message["deliveryAttempt"] == 2));
}

#[tokio::test]
async fn failure_completes_only_the_messages_before_it() {
    let http = shared_sidecar();
    let (q, popped) = push_and_pop_three(http, "").await;
    http.ack_all(&[(&popped[0], "completed"), (&popped[1], "failed"), (&popped[2], "completed")]).await;
    assert_eq!(payloads_of(&http.pop(&q, "").await), [2, 3]);
}

#[tokio::test]
async fn fourth_failure_files_a_dead_letter() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1), json!(2)]).await;
    for _ in 0..3 {
        let popped = http.pop(&q, "batch=1").await;
        assert_eq!(payloads_of(&popped), [1]);
        assert_eq!(http.ack(&popped[0], "failed").await["dlq"], false);
    }
    let popped = http.pop(&q, "batch=1").await;
    let body = json!({
        "transactionId": popped[0]["transactionId"], "partitionId": popped[0]["partitionId"],
        "leaseId": popped[0]["leaseId"], "status": "failed", "error": "the last word",
    });
    let acked = http.post("/api/v1/ack", &body).await.expect(200);
    assert_eq!((&acked[0]["success"], &acked[0]["dlq"]), (&json!(true), &json!(true)));
    let row = http
        .sql()
        .await
        .query_one("SELECT retry_count, error FROM queen.dlq($1)", &[&q])
        .await
        .expect("one dead letter");
    assert_eq!((row.get::<_, i32>(0), row.get::<_, &str>(1)), (3, "the last word"));
    assert_eq!(payloads_of(&http.pop(&q, "").await), [2]);
}

#[tokio::test]
async fn status_retry_does_not_count_as_a_failure() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    for _ in 0..10 {
        let popped = http.pop(&q, "").await;
        assert_eq!(payloads_of(&popped), [1]);
        let acked = http.ack(&popped[0], "retry").await;
        assert_eq!((&acked["success"], &acked["dlq"]), (&json!(true), &json!(false)));
    }
    assert_eq!(http.pop(&q, "").await[0]["deliveryAttempt"], 11);
}

#[tokio::test]
async fn status_dlq_files_a_dead_letter_at_once() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    let popped = http.pop(&q, "").await;
    assert_eq!(http.ack(&popped[0], "dlq").await["dlq"], true);
    let row = http.sql().await.query_one("SELECT retry_count FROM queen.dlq($1)", &[&q]).await.expect("one row");
    assert_eq!(row.get::<_, i32>(0), 0);
}

#[tokio::test]
async fn message_without_retries_is_dropped_if_dead_letters_are_off() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.configure(&q, &json!({"deadLetterQueue": false, "dlqAfterMaxRetries": false, "retryLimit": 0})).await;
    http.push(&q, &[json!(1)]).await;
    let popped = http.pop(&q, "").await;
    let acked = http.ack(&popped[0], "failed").await;
    assert_eq!((&acked["dropped"], &acked["dlq"]), (&json!(true), &json!(false)));
    assert_eq!(http.sql().await.query("SELECT FROM queen.dlq($1)", &[&q]).await.unwrap().len(), 0);
    assert_eq!(http.pop(&q, "").await.len(), 0);
}

#[tokio::test]
async fn expired_leases_do_not_count_as_failures() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    for attempt in 1..=10 {
        let popped = http.pop(&q, "").await;
        assert_eq!(popped[0]["deliveryAttempt"], attempt);
        http.expire_lease(&popped[0]["leaseId"]).await;
    }
    // All retries are left: the message is delivered again after three failures, but not after the fourth.
    for failure in 1..=4 {
        let popped = http.pop(&q, "").await;
        assert_eq!(http.ack(&popped[0], "failed").await["dlq"], failure == 4);
    }
}

#[tokio::test]
async fn ack_with_a_wrong_lease_is_rejected() {
    let http = shared_sidecar();
    let (q, popped) = push_and_pop_three(http, "").await;
    for wrong in [UNKNOWN_LEASE, "no uuid"] {
        let mut message = popped[2].clone();
        message["leaseId"] = json!(wrong);
        let acked = http.ack(&message, "completed").await;
        assert_eq!((&acked["success"], &acked["leaseReleased"]), (&json!(false), &json!(false)));
        assert_eq!(acked["error"], "invalid or expired lease", "{wrong}");
    }
    assert_eq!(http.ack(&popped[2], "completed").await["success"], true);
    assert_eq!(http.pop(&q, "").await.len(), 0);
}

#[tokio::test]
async fn repeated_ack_is_rejected_with_its_lease_and_a_noop_without() {
    let http = shared_sidecar();
    let (_, popped) = push_and_pop_three(http, "").await;
    http.ack(&popped[2], "completed").await;
    let again = http.ack(&popped[2], "completed").await;
    assert_eq!((&again["success"], &again["error"]), (&json!(false), &json!("invalid or expired lease")));
    let mut message = popped[2].clone();
    message["leaseId"] = Value::Null;
    let again = http.ack(&message, "completed").await;
    assert_eq!((&again["success"], &again["noop"]), (&json!(true), &json!(true)));
}

#[tokio::test]
async fn ack_of_an_unknown_transaction_id_keeps_the_lease() {
    let http = shared_sidecar();
    let (q, popped) = push_and_pop_three(http, "").await;
    let mut message = popped[0].clone();
    message["transactionId"] = json!("unknown");
    let acked = http.ack(&message, "completed").await;
    assert_eq!((&acked["success"], &acked["leaseReleased"]), (&json!(false), &json!(false)));
    assert!(acked["error"].as_str().unwrap().starts_with("unresolvable: "), "{acked}");
    assert_eq!(http.pop(&q, "").await.len(), 0, "still leased");
    assert_eq!(http.ack(&popped[2], "completed").await["success"], true);
}

#[tokio::test]
async fn an_unknown_status_is_a_failure() {
    let http = shared_sidecar();
    let (q, popped) = push_and_pop_three(http, "").await;
    http.ack(&popped[2], "complete").await;
    let again = http.pop(&q, "").await;
    // The messages before the failed one were not completed, either.
    assert_eq!(payloads_of(&again), [1, 2, 3]);
}

#[tokio::test]
async fn auto_ack_completes_messages_on_delivery() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1), json!(2)]).await;
    let popped = http.get(&format!("/api/v1/pop/queue/{q}?autoAck=true&batch=1")).await.expect(200);
    assert_eq!((&popped["leaseId"], &popped["messages"][0]["leaseId"]), (&json!(""), &json!("")));
    assert_eq!(popped["messages"][0]["data"], 1);
    assert_eq!(payloads_of(&http.pop(&q, "autoAck=true").await), [2]);
}

#[tokio::test]
async fn unknown_lease_is_not_extended() {
    for lease in [UNKNOWN_LEASE, "no-uuid"] {
        let response = shared_sidecar().post(&format!("/api/v1/lease/{lease}/extend"), &json!({})).await.expect(200);
        assert_eq!((&response["success"], &response["renewed"]), (&json!(false), &json!(0)));
        for name in ["newExpiresAt", "expiresAt", "lease_expires_at"] {
            assert_eq!(response.get(name), Some(&Value::Null), "{name}");
        }
        assert_eq!(response["leaseId"], lease);
    }
}

#[tokio::test]
async fn duplicate_push_rolls_the_transaction_back() {
    let http = shared_sidecar();
    let (q, popped) = push_and_pop_three(http, "").await;
    let other = unique_queue();
    let push = json!({"type": "push", "items": [{"queue": other, "payload": 1, "transactionId": "t"}]});
    http.post("/api/v1/transaction", &json!({"operations": [push]})).await.expect(200);
    let ack = json!({
        "type": "ack", "transactionId": popped[2]["transactionId"], "partitionId": popped[2]["partitionId"],
        "leaseId": popped[2]["leaseId"], "status": "completed",
    });
    let response = http.post("/api/v1/transaction", &json!({"operations": [ack, push]})).await.expect(200);
    assert_eq!((&response["success"], &response["reason"]), (&json!(false), &json!("duplicate")));
    assert_eq!(response["results"], json!([]));
    assert_eq!(http.pop(&q, "").await.len(), 0, "still leased");
    assert_eq!(http.ack(&popped[2], "completed").await["noop"], false, "not committed");
}

#[tokio::test]
async fn transaction_id_can_repeat_inside_a_transaction() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let push = json!({"type": "push", "items": [{"queue": q, "payload": 1, "transactionId": "t"}]});
    let response = http.post("/api/v1/transaction", &json!({"operations": [push, push]})).await.expect(200);
    assert_eq!(response["success"], true);
    assert_eq!((response["results"][0].get("duplicate"), &response["results"][1]["duplicate"]), (None, &json!(true)));
    assert_eq!(http.pop(&q, "").await.len(), 1);
}

#[tokio::test]
async fn transaction_without_operations_is_rejected() {
    let response = shared_sidecar().post("/api/v1/transaction", &json!({})).await.expect(400);
    assert_eq!((&response["success"], &response["reason"]), (&json!(false), &json!("bad_request")));
    assert_eq!(response["results"], json!([]));
}

#[tokio::test]
async fn merge_keeps_the_options_set_by_a_push_and_replace_resets_them() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    let merged = http.post("/api/v1/configure", &json!({"queue": q})).await.expect(200);
    assert_eq!(merged["options"]["leaseTime"], 60);
    let replaced = http.post("/api/v1/configure", &json!({"queue": q, "mode": "replace"})).await.expect(200);
    assert_eq!(replaced["options"]["leaseTime"], 300);
}

#[tokio::test]
async fn successive_configure_requests_are_merged() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.configure(&q, &json!({"leaseTime": 10})).await;
    let options = http.configure(&q, &json!({"retryLimit": 5})).await;
    assert_eq!((&options["leaseTime"], &options["retryLimit"]), (&json!(10), &json!(5)));
}

#[tokio::test]
async fn configure_with_an_unknown_mode_creates_no_queue() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let response = http
        .post("/api/v1/configure", &json!({"queue": q, "mode": "x", "options": {"leaseTime": 7}}))
        .await
        .expect(400);
    assert!(
        response["error"].as_str().unwrap().starts_with(r#"mode must be "merge" or "replace", got "#),
        "{response}"
    );
    let found = http.sql().await.query("SELECT FROM queen.queues WHERE queue = $1", &[&q]).await.unwrap();
    assert_eq!(found.len(), 0);
}

#[tokio::test]
async fn each_group_gets_every_message() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    let one = http.pop(&q, "consumerGroup=g1&subscriptionMode=all").await;
    let two = http.pop(&q, "consumerGroup=g2&subscriptionMode=all").await;
    assert_eq!((payloads_of(&one), payloads_of(&two)), (payloads_of(&two), payloads_of(&one)));
    assert_ne!(one[0]["leaseId"], two[0]["leaseId"]);
    http.ack(&one[0], "completed").await;
    assert_eq!(http.ack(&two[0], "retry").await["success"], true, "the other group's ack does not change this lease");
}

#[tokio::test]
async fn partitions_of_one_lease_are_acknowledged_separately() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let items: Vec<_> = ["a", "b", "c"].iter().map(|p| json!({"queue": q, "partition": p, "payload": p})).collect();
    http.post("/api/v1/push", &json!({"items": items})).await.expect(201);
    let popped = http.get(&format!("/api/v1/pop/queue/{q}?partitions=2&batch=10")).await.expect(200);
    assert_eq!(popped["partitionsClaimed"], 2);
    let messages = popped["messages"].as_array().unwrap();
    let partitions: HashSet<&str> = messages.iter().map(|m| m["partition"].as_str().unwrap()).collect();
    assert_eq!((messages.len(), partitions.len()), (2, 2));
    assert!(messages.iter().all(|m| m["leaseId"] == popped["leaseId"]));
    assert_eq!(http.ack(&messages[0], "retry").await["leaseReleased"], true);
    // The other partition is still leased, so only the released one and the third are available.
    let rest = http.pop(&q, "partitions=3&batch=10").await;
    let rest: HashSet<&str> = rest.iter().map(|m| m["partition"].as_str().unwrap()).collect();
    assert!(rest.len() == 2 && !rest.contains(messages[1]["partition"].as_str().unwrap()), "{rest:?}");
    assert_eq!(http.ack(&messages[1], "completed").await["success"], true);
}

#[tokio::test]
async fn waiting_pop_ends_at_a_push_or_at_its_timeout() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let began = Instant::now();
    let empty = http.get(&format!("/api/v1/pop/queue/{q}?wait=true&timeout=500")).await;
    assert_eq!(empty.status, 204);
    assert!(began.elapsed() >= Duration::from_millis(500), "not before its timeout: {:?}", began.elapsed());
    let began = Instant::now();
    let push = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        http.push(&q, &[json!(1)]).await
    };
    let (popped, _) = tokio::join!(http.pop(&q, "wait=true&timeout=30000"), push);
    assert_eq!(payloads_of(&popped), [1]);
    assert!(began.elapsed() < Duration::from_secs(15), "by the push, not by the timeout: {:?}", began.elapsed());
}

#[tokio::test]
async fn pop_without_a_queue_needs_a_namespace_or_task() {
    let response = shared_sidecar().get("/api/v1/pop").await.expect(400);
    assert_eq!(response, json!({"success": false, "error": "namespace or task is required", "messages": []}));
}

#[tokio::test]
async fn unknown_route_returns_404() {
    let response = shared_sidecar().get("/api/v1/nope").await.expect(404);
    assert_eq!(response, json!({"error": "Not Found", "code": "no_such_route"}));
}

#[tokio::test]
async fn delayed_message_is_not_delivered_before_its_time() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.configure(&q, &json!({"delayedProcessing": 2})).await;
    http.push(&q, &[json!(1)]).await;
    assert_eq!(http.get(&format!("/api/v1/pop/queue/{q}")).await.status, 204);
    tokio::time::sleep(Duration::from_millis(2050)).await;
    assert_eq!(payloads_of(&http.pop(&q, "").await), [1]);
}

#[tokio::test]
async fn conflation_needs_a_consumer_group() {
    let response =
        shared_sidecar().get(&format!("/api/v1/pop/queue/{}?conflation=true", unique_queue())).await.expect(400);
    assert!(response["error"].as_str().unwrap().starts_with("conflation requires consumerGroup"), "{response}");
    assert_eq!((&response["success"], &response["messages"]), (&json!(false), &json!([])));
}
