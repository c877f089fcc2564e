//! `POST /api/v1/ack` and `/ack/batch`: the effect of each status, and the results in the response.

use crate::{payloads_of, shared_sidecar, unique_queue};
use queen_tests::sidecar::{Sidecar, Value, json};

/// Pushes the messages 1 to `n` into a new queue and pops them. Returns the queue and the messages.
async fn push_and_pop(http: &Sidecar, n: i64, params: &str) -> (String, Vec<Value>) {
    let q = unique_queue();
    http.push(&q, &(1..=n).map(|n| json!(n)).collect::<Vec<_>>()).await;
    let messages = http.pop(&q, params).await;
    assert_eq!(messages.len() as i64, n);
    (q, messages)
}

/// Returns the flags `success`, `leaseReleased`, `dlq`, `dropped` and `noop` of a result. A missing flag is false.
fn flags(result: &Value) -> (bool, bool, bool, bool, bool) {
    let flag = |name: &str| result.get(name).and_then(Value::as_bool).unwrap_or(false);
    (flag("success"), flag("leaseReleased"), flag("dlq"), flag("dropped"), flag("noop"))
}

#[tokio::test]
async fn four_status_values_or_none_complete_a_message_and_all_others_fail_it() {
    let http = shared_sidecar();
    for status in [json!("completed"), json!("success"), json!("acked"), json!("ok"), Value::Null] {
        let (q, messages) = push_and_pop(http, 1, "").await;
        let mut body = json!({
            "transactionId": messages[0]["transactionId"], "partitionId": messages[0]["partitionId"],
            "leaseId": messages[0]["leaseId"], "status": status, "consumerGroup": null, "error": null,
        });
        if status.is_null() {
            body.as_object_mut().unwrap().remove("status");
        }
        let result = http.post("/api/v1/ack", &body).await.expect(200);
        assert_eq!(flags(&result[0]), (true, true, false, false, false), "{status}");
        assert_eq!(result[0]["error"], Value::Null);
        assert_eq!(http.pop(&q, "").await.len(), 0);
    }
    for status in ["failed", "", "FAILED", "nack", "error", "complete"] {
        let (q, messages) = push_and_pop(http, 1, "").await;
        assert_eq!(flags(&http.ack(&messages[0], status).await), (true, true, false, false, false), "{status}");
        let again = http.pop(&q, "").await;
        assert_eq!((again.len(), &again[0]["deliveryAttempt"]), (1, &json!(2)), "{status}");
    }
}

#[tokio::test]
async fn batch_response_has_one_result_per_acknowledgment_in_request_order() {
    let http = shared_sidecar();
    let (_, messages) = push_and_pop(http, 3, "").await;
    let mut unknown = messages[0].clone();
    unknown["transactionId"] = json!("unknown");
    let mut bad_partition = messages[0].clone();
    bad_partition["partitionId"] = json!("no uuid");
    let results = http
        .ack_all(&[
            (&unknown, "completed"),
            (&messages[2], "completed"),
            (&bad_partition, "completed"),
            (&messages[0], "completed"),
            (&messages[0], "completed"),
        ])
        .await;
    let ids: Vec<&Value> = results.iter().map(|a| &a["transactionId"]).collect();
    let wanted = [&unknown, &messages[2], &bad_partition, &messages[0], &messages[0]].map(|m| &m["transactionId"]);
    assert_eq!(ids, wanted);
    for (n, result) in results.iter().enumerate() {
        assert_eq!(result["index"], n);
        assert_eq!(result["success"], json!(n != 0 && n != 2), "{result}");
        for name in ["success", "leaseReleased", "dlq", "noop"] {
            assert!(result[name].is_boolean(), "{name} of {result}");
        }
        assert!(result.get("error").is_some(), "{result}");
    }
    assert!(results[2]["error"].as_str().unwrap().contains("partitionId"), "{}", results[2]);
}

#[tokio::test]
async fn batch_without_acknowledgments_returns_an_empty_list() {
    let http = shared_sidecar();
    for body in [json!({}), json!({"acknowledgments": null}), json!({"acknowledgments": [], "consumerGroup": "g"})] {
        assert_eq!(http.post("/api/v1/ack/batch", &body).await.expect(200), json!([]), "{body}");
    }
}

#[tokio::test]
async fn malformed_bodies_are_rejected() {
    let http = shared_sidecar();
    for (path, body) in [
        ("/api/v1/ack", ""),
        ("/api/v1/ack", "[]"),
        ("/api/v1/ack", "{\"transactionId\":1}"),
        ("/api/v1/ack", "{\"status\":true}"),
        ("/api/v1/ack", "{\"consumerGroup\":5}"),
        ("/api/v1/ack", "{} {}"),
        ("/api/v1/ack/batch", "no"),
        ("/api/v1/ack/batch", "[]"),
        ("/api/v1/ack/batch", "{\"acknowledgments\":{}}"),
        ("/api/v1/ack/batch", "{\"acknowledgments\":[1]}"),
        ("/api/v1/ack/batch", "{\"acknowledgments\":[{\"leaseId\":1}]}"),
        ("/api/v1/ack/batch", "{\"acknowledgments\":[],\"consumerGroup\":[]}"),
    ] {
        let response = http.post_text(path, body).await.expect(400);
        assert!(response["error"].as_str().unwrap().starts_with("bad body: "), "{body}: {response}");
    }
}

#[tokio::test]
async fn rejected_acknowledgments_return_200_with_the_error_texts_of_queen_mq() {
    let http = shared_sidecar();
    let (q, messages) = push_and_pop(http, 2, "").await;
    let unknown = "11111111-2222-7333-8444-555555555555";
    let with = |name: &str, value: Value| {
        let mut message = messages[0].clone();
        message[name] = value;
        message
    };
    for (message, status, error) in [
        (with("leaseId", json!(unknown)), "completed", "invalid or expired lease"),
        (with("consumerGroup", json!("stranger")), "completed", "consumer not found"),
        (with("transactionId", json!("x")), "completed", "unresolvable: "),
        (with("transactionId", json!("x")), "failed", "unresolvable: "),
        (with("transactionId", Value::Null), "completed", "unresolvable: "),
        (with("partitionId", json!(unknown)), "completed", "partition not found"),
        (with("partitionId", json!("x")), "completed", "partitionId is not a UUID"),
        // The messages are leased, so a failure has to name the lease. Otherwise any client could use up their retries.
        (with("leaseId", Value::Null), "failed", "invalid or expired lease"),
        (with("leaseId", json!("")), "dlq", "invalid or expired lease"),
    ] {
        let result = http.ack(&message, status).await;
        assert_eq!(flags(&result), (false, false, false, false, false), "{error}: {result}");
        assert!(result["error"].as_str().unwrap().starts_with(error), "{result} is not {error}");
    }
    assert_eq!(http.pop(&q, "").await.len(), 0, "the lease is still active");
    assert_eq!(flags(&http.ack(&messages[0], "completed").await), (true, false, false, false, false));
    let result = http.ack(&messages[0], "failed").await;
    assert_eq!(result["error"], "already committed: the cursor moved past this message before this ack");
    assert_eq!(flags(&http.ack(&messages[0], "completed").await), (true, false, false, false, true));
    assert_eq!(flags(&http.ack(&messages[1], "completed").await), (true, true, false, false, false));
}

#[tokio::test]
async fn completed_ack_without_a_lease_id_settles_leased_messages() {
    let http = shared_sidecar();
    let (q, messages) = push_and_pop(http, 2, "").await;
    let mut message = messages[1].clone();
    message["leaseId"] = Value::Null;
    assert_eq!(flags(&http.ack(&message, "completed").await), (true, true, false, false, false));
    assert_eq!(http.pop(&q, "").await.len(), 0);
}

#[tokio::test]
async fn a_completion_behind_a_failure_settles_nothing() {
    let http = shared_sidecar();
    let failure = [(5, "failed"), (9, "completed")];
    for (statuses, first_repeated) in [(&failure[..], 0), (&[(4, "completed"), failure[0], failure[1]][..], 5)] {
        let queue = unique_queue();
        http.configure(&queue, &json!({"retryDelay": 0})).await;
        http.push(&queue, &(0..10).map(Value::from).collect::<Vec<_>>()).await;
        let popped = http.pop(&queue, "").await;
        http.ack_all(&statuses.iter().map(|&(n, status)| (&popped[n], status)).collect::<Vec<_>>()).await;
        let repeated: Vec<Value> = http.pop(&queue, "").await.iter().map(|message| message["data"].clone()).collect();
        assert_eq!(repeated, (first_repeated..10).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn dlq_and_dropped_flags_are_set_only_for_the_affected_message() {
    let http = shared_sidecar();
    let (_, messages) = push_and_pop(http, 3, "").await;
    let results =
        http.ack_all(&[(&messages[0], "completed"), (&messages[1], "dlq"), (&messages[2], "completed")]).await;
    let dlq: Vec<&Value> = results.iter().map(|a| &a["dlq"]).collect();
    assert_eq!(dlq, [&json!(false), &json!(true), &json!(false)]);

    let q = unique_queue();
    http.configure(&q, &json!({"deadLetterQueue": false, "dlqAfterMaxRetries": false, "retryLimit": 0})).await;
    http.push(&q, &[json!(1), json!(2), json!(3)]).await;
    let messages = http.pop(&q, "").await;
    let results =
        http.ack_all(&[(&messages[0], "completed"), (&messages[1], "failed"), (&messages[2], "completed")]).await;
    let dropped: Vec<bool> = results.iter().map(|a| flags(a).3).collect();
    assert_eq!(dropped, [false, true, false]);
    assert_eq!(payloads_of(&http.pop(&q, "").await), [3], "messages after the dropped one are delivered again");
}

#[tokio::test]
async fn error_values_of_any_type_are_accepted_and_stored_with_at_most_4096_bytes() {
    let http = shared_sidecar();
    for error in [json!("it\u{0}broke"), json!({"code": 5}), json!(5), json!("x".repeat(100_000)), Value::Null] {
        let (q, messages) = push_and_pop(http, 1, "").await;
        let body = json!({
            "transactionId": messages[0]["transactionId"], "partitionId": messages[0]["partitionId"],
            "leaseId": messages[0]["leaseId"], "status": "dlq", "error": error,
        });
        assert_eq!(http.post("/api/v1/ack", &body).await.expect(200)[0]["dlq"], true);
        let text: Option<String> =
            http.sql().await.query_one("SELECT error FROM queen.dlq($1)", &[&q]).await.unwrap().get(0);
        assert!(text.is_none_or(|text| text.len() <= 4096));
    }
}

#[tokio::test]
async fn batch_uses_the_group_of_the_body_and_ignores_groups_of_items() {
    let http = shared_sidecar();
    let (_, messages) = push_and_pop(http, 1, "consumerGroup=g&subscriptionMode=all").await;
    let mut item = json!({
        "transactionId": messages[0]["transactionId"], "partitionId": messages[0]["partitionId"],
        "leaseId": messages[0]["leaseId"], "consumerGroup": "g",
    });
    let response = http.post("/api/v1/ack/batch", &json!({"acknowledgments": [item]})).await.expect(200);
    assert_eq!(response[0]["success"], false);
    item["consumerGroup"] = json!("other");
    let body = json!({"acknowledgments": [item], "consumerGroup": "g"});
    assert_eq!(http.post("/api/v1/ack/batch", &body).await.expect(200)[0]["success"], true);
}

#[tokio::test]
async fn each_route_releases_uncounted_and_stores_job_and_traceback() {
    let http = shared_sidecar();
    for route in ["ack", "ack/batch", "transaction"] {
        let (q, mut messages) = push_and_pop(http, 1, "").await;
        for status in ["release", "dlq"] {
            assert_eq!(messages[0]["deliveryAttempt"], 1, "{route}");
            let ack = json!({
                "transactionId": messages[0]["transactionId"], "partitionId": messages[0]["partitionId"], "type": "ack",
                "leaseId": messages[0]["leaseId"], "status": status, "job": "bill", "traceback": "a\ntoken=abc",
            });
            let body = match route {
                "ack" => ack,
                "ack/batch" => json!({"acknowledgments": [ack]}),
                _ => json!({"operations": [ack]}),
            };
            let answer = http.post(&format!("/api/v1/{route}"), &body).await.expect(200);
            assert!(!answer.to_string().contains("warning"), "{answer}");
            messages = http.pop(&q, "").await;
        }
        let record = &http.get(&format!("/api/v1/dlq/list?queue={q}")).await.expect(200)["records"][0];
        assert_eq!((&record["job"], &record["traceback"]), (&json!("bill"), &json!("a\ntoken=[REDACTED]")), "{route}");
        assert_eq!(
            http.get(&format!("/api/v1/dlq/failures?queue={q}")).await.expect(200)["failures"][0]["job"],
            "bill"
        );
    }
}
