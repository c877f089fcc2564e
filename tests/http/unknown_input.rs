//! Parameters, members and words that the sidecar does not know: it refuses them where they could destroy, and names
//! them elsewhere.

use crate::{shared_sidecar, unique_queue};
use queen_tests::sidecar::{Method, Response, Sidecar, Value, json};

pub fn header<'a>(response: &'a Response, name: &str) -> &'a str {
    response.headers.get(name).map_or("", |value| value.to_str().unwrap())
}

#[track_caller]
pub fn refusal(response: &Response) -> String {
    response.expect(400)["error"].as_str().unwrap().to_owned()
}

/// Creates a queue with one message for each payload, which group `g` has filed as a dead letter.
pub async fn queue_with_dead_letters(http: &Sidecar, payloads: &[Value]) -> String {
    let queue = unique_queue();
    http.push(&queue, payloads).await;
    for _ in payloads {
        let popped = http.pop(&queue, "consumerGroup=g&subscriptionMode=all&batch=1").await;
        assert_eq!(http.ack(&popped[0], "dlq").await["dlq"], true);
    }
    queue
}

pub async fn dead_letters(http: &Sidecar, queue: &str) -> Vec<Value> {
    http.get(&format!("/api/v1/dlq/list?queue={queue}")).await.expect(200)["records"].as_array().unwrap().clone()
}

#[tokio::test]
async fn a_delete_refuses_what_would_widen_it() {
    let http = shared_sidecar();
    let queue = queue_with_dead_letters(http, &[json!(1)]).await;
    let purge = format!("/api/v1/dlq?queue={queue}");
    for (path, cause) in [
        (format!("{purge}&group=other"), "unknown parameter \"group\"; known are queue, consumerGroup"),
        (format!("{purge}&dryRun=true"), "unknown parameter \"dryRun\""),
        (format!("{purge}&consumerGroup=other&consumerGroup="), "several values"),
        (format!("{purge}&consumerGroup=g&group=other"), "unknown parameter \"group\""),
        (format!("{purge}&customer=7"), "unknown parameter \"customer\""),
        (format!("{purge}&force=false"), "unknown parameter \"force\""),
        (format!("{purge}&dryRun"), "unknown parameter \"dryRun\""),
        (format!("{purge}&consumerGroup=other&consumerGroup=g"), "several values"),
        (format!("/api/v1/resources/queues/{queue}?partition=p"), "unknown parameter \"partition\""),
        (format!("/api/v1/consumer-groups/g?queue={queue}"), "unknown parameter \"queue\""),
        (format!("/api/v1/timers/{queue}/a/b?dry_run=1"), "unknown parameter \"dry_run\""),
    ] {
        let error = refusal(&http.delete(&path).await);
        assert!(error.contains(cause), "{path}: {error}");
    }
    let nulls: String = (0..100).map(|n| format!("\"key{n}\":null,")).collect();
    let hidden = format!("{{{nulls}\"consumerGroup\":\"other\"}}");
    for body in [r#"{"consumerGroup":"other"}"#, r#"{"queue":"other"}"#, r#"{"ids":[]}"#, "[1]", "group=other", &hidden]
    {
        refusal(&http.send(http.request(Method::DELETE, &purge).body(body.to_owned())).await);
    }
    let keep_subscription = http.request(Method::DELETE, &format!("/api/v1/consumer-groups/g/queues/{queue}"));
    refusal(&http.send(keep_subscription.body(r#"{"deleteMetadata":false}"#)).await);
    assert_eq!(dead_letters(http, &queue).await.len(), 1);
    // The published client for Rust sends an empty object with every request.
    assert_eq!(http.send(http.request(Method::DELETE, &purge).body("{}")).await.expect(200)["deleted"], 1);
}

#[tokio::test]
async fn a_dry_run_that_is_spelt_another_way_changes_nothing() {
    let http = shared_sidecar();
    let queue = queue_with_dead_letters(http, &[json!(1), json!(2)]).await;
    http.push(&queue, &[json!("backlog")]).await;
    let record = &dead_letters(http, &queue).await[0];
    let [id, partition, transaction] = ["id", "partitionId", "transactionId"].map(|key| record[key].as_str().unwrap());
    let seek = format!("/api/v1/consumer-groups/g/queues/{queue}/seek");
    let mut discard = json!({"filter": {"queue": queue}, "cause": "test", "note": "n"});
    assert!(
        refusal(&http.post(&seek, &json!({"toEnd": true, "dry_run": true})).await).contains("did you mean dryRun?")
    );
    for (path, body) in [
        (format!("{seek}?dryRun=true"), json!({"toEnd": true})),
        ("/api/v1/dlq/discard?dryRun=true".to_owned(), discard.clone()),
        (format!("/api/v1/dlq/{id}/replay?dry-run"), json!({})),
        (format!("/api/v1/dlq/{id}/replay"), json!({"dryRun": true})),
        (format!("/api/v1/messages/{partition}/{transaction}/retry"), json!({"dry_run": "yes"})),
    ] {
        refusal(&http.post(&path, &body).await);
    }
    for yes in [json!("true"), json!(" Yes"), json!(1)] {
        discard["dryRun"] = yes.clone();
        assert_eq!(http.post("/api/v1/dlq/discard", &discard).await.expect(200), json!({"matching": 2}));
        assert_eq!(http.post(&seek, &json!({"toEnd": true, "dryRun": yes})).await.expect(200)["skipped"], 1);
    }
    assert_eq!(dead_letters(http, &queue).await.len(), 2);
    assert_eq!(http.pop(&queue, "consumerGroup=g").await[0]["data"], "backlog");
}

#[tokio::test]
async fn what_has_no_effect_is_named_in_a_header() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    for (path, ignored) in [
        ("/api/v1/analytics/worker-metrics?from=1h", "from=1h"),
        ("/api/v1/consumer-groups/lagging?minLagSeconds=5m", "minLagSeconds=5m"),
        ("/api/v1/dlq?limit=1.000&partition=p&offset=-1", "partition, limit=1.000, offset=-1"),
        ("/api/v1/dlq/list?limit=1&limit=2", "limit=1"),
        ("/api/v1/dlq?limit=5&queue=q", ""),
    ] {
        let response = http.get(path).await;
        assert_eq!((response.status, header(&response, "x-queen-ignored")), (200, ignored), "{path}");
    }
    http.push(&queue, &[json!(1)]).await;
    let popped = http.get(&format!("/api/v1/pop/queue/{queue}?consumerGroup=g&subscriptionMode=now&frames=true")).await;
    assert_eq!((popped.status, header(&popped, "x-queen-ignored")), (200, "frames"));
    assert!(header(&popped, "x-queen-warning").starts_with("subscriptionMode \"now\" is unknown and counts as all"));
    let paused = http.post(&format!("/api/v1/consumer-groups/g/queues/{queue}/pause"), &json!({"why": "x"})).await;
    assert_eq!((paused.status, header(&paused, "x-queen-ignored")), (200, "why"));
}

#[tokio::test]
async fn a_status_has_any_letter_case_and_an_unknown_one_is_named() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    http.configure(&queue, &json!({"retryLimit": 0, "deadLetterQueue": true, "dlqAfterMaxRetries": true})).await;
    for (status, is_known) in [("Completed", true), (" OK\n", true), ("done", false)] {
        http.push(&queue, &[json!(status)]).await;
        let result = http.ack(&http.pop(&queue, "batch=1").await[0], status).await;
        assert_eq!(result["warning"].as_str().is_some_and(|text| text.contains("\"done\" is unknown")), !is_known);
    }
    assert_eq!(dead_letters(http, &queue).await.iter().map(|record| &record["data"]).collect::<Vec<_>>(), ["done"]);

    http.push(&queue, &[json!(1)]).await;
    let message = &http.pop(&queue, "batch=1").await[0];
    let ack = json!({
        "type": "ack", "status": "complete", "transactionId": message["transactionId"], "partitionId": message["partitionId"],
    });
    let answer =
        http.post("/api/v1/transaction", &json!({"operations": [ack], "requiredLeases": [message["leaseId"]]})).await;
    assert!(header(&answer, "x-queen-warning").contains("\"complete\" is unknown"), "{answer:?}");
}

#[tokio::test]
async fn configure_refuses_a_slip_and_lists_other_unknown_options() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    http.configure(&queue, &json!({"requireApproval": true})).await;
    for (mut body, meant) in [
        (json!({"options": {"encryption_enabled": true}}), "encryptionEnabled"),
        (json!({"mode": "replace", "options": {"require_approval": true}}), "requireApproval"),
        (json!({"retentionSecond": 5}), "retentionSeconds"),
        (json!({"option": {"leaseTime": 5}}), "options"),
    ] {
        body["queue"] = json!(queue);
        let error = refusal(&http.post("/api/v1/configure", &body).await);
        assert!(error.ends_with(&format!("did you mean \"{meant}\"?")), "{error}");
    }
    let body = json!({"queue": queue, "leaseTime": 5, "options": {"colour": "red", "retryLimit": 1}});
    let answer = http.post("/api/v1/configure", &body).await.expect(200);
    assert_eq!(answer["ignored"], json!(["colour", "leaseTime"]));
    assert_eq!((&answer["options"]["retryLimit"], &answer["options"]["requireApproval"]), (&json!(1), &json!(true)));
}
