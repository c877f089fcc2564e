//! Input that a route does not read is accepted if it cannot be meant to narrow or prevent the change.

use crate::unknown_input::{dead_letters, header, queue_with_dead_letters, refusal};
use crate::{shared_sidecar, unique_queue};
use queen_tests::sidecar::{Method, Response, Sidecar, json};

async fn delete_with(http: &Sidecar, path: &str, body: &str) -> Response {
    http.send(http.request(Method::DELETE, path).body(body.to_owned())).await
}

#[track_caller]
fn ignored(response: &Response) -> &str {
    assert!(matches!(response.status, 200 | 201), "{response:?}");
    header(response, "x-queen-ignored")
}

#[tokio::test]
async fn a_purge_with_an_empty_group_deletes_the_dead_letters_of_all_groups() {
    let http = shared_sidecar();
    for empty in ["consumerGroup=", "consumerGroup"] {
        let queue = queue_with_dead_letters(http, &[json!(1)]).await;
        http.ack(&http.pop(&queue, "consumerGroup=h&subscriptionMode=all").await[0], "dlq").await;
        let purged = http.delete(&format!("/api/v1/dlq?queue={queue}&{empty}")).await.expect(200);
        assert_eq!(purged, json!({"success": true, "deleted": 2, "queue": queue, "consumerGroup": null}));
    }
}

#[tokio::test]
async fn a_purge_with_an_empty_queue_is_refused() {
    for query in ["queue=", "queue", "queue=&consumerGroup=", "queue=&consumerGroup=g"] {
        assert_eq!(refusal(&shared_sidecar().delete(&format!("/api/v1/dlq?{query}")).await), "queue is required");
    }
}

#[tokio::test]
async fn a_purge_accepts_what_is_empty_repeated_or_a_remark() {
    let http = shared_sidecar();
    for (query, body, named) in [
        ("&partition=&from=&to", "", "partition, from, to"),
        ("&_=1766780000&force=true&reason=cleanup", "", "_, force, reason"),
        ("&dryRun=false&dry_run=", "", "dryRun, dry_run"),
        ("&consumerGroup=&consumerGroup=g&group=g", "", "group"),
        ("", "[ ]", ""),
        ("", "\"\"", ""),
        ("", "null", ""),
        ("", r#"{"queue": "QUEUE", "consumerGroup": null, "filter": {}}"#, "queue, consumerGroup, filter"),
        ("", r#"{"reason": "cleanup", "dryRun": false}"#, "reason, dryRun"),
    ] {
        let queue = queue_with_dead_letters(http, &[json!(1)]).await;
        let purged =
            delete_with(http, &format!("/api/v1/dlq?queue={queue}{query}"), &body.replace("QUEUE", &queue)).await;
        assert_eq!((ignored(&purged), &purged.json()["deleted"]), (named, &json!(1)), "{query} {body}");
    }
}

#[tokio::test]
async fn a_purge_refuses_what_could_be_a_flag_a_filter_or_the_rest_of_a_name() {
    let http = shared_sidecar();
    let queue = queue_with_dead_letters(http, &[json!(1)]).await;
    for rest in ["D", "preview", "dryRun", "consumerGroup%3Dbilling", "=billing", "traceparent=00-1-2-01"] {
        refusal(&http.delete(&format!("/api/v1/dlq?queue={queue}&{rest}")).await);
    }
    assert_eq!(dead_letters(http, &queue).await.len(), 1);
}

#[tokio::test]
async fn a_delete_accepts_what_its_path_or_a_default_already_says() {
    let http = shared_sidecar();
    let queue = queue_with_dead_letters(http, &[json!(1)]).await;
    let record = &dead_letters(http, &queue).await[0];
    let [partition, transaction] = ["partitionId", "transactionId"].map(|key| record[key].as_str().unwrap());
    let group = format!("/api/v1/consumer-groups/g/queues/{queue}");
    for (path, body, named) in [
        (format!("/api/v1/messages/{partition}/{transaction}?consumerGroup="), json!(null), "consumerGroup"),
        (format!("/api/v1/timers/{queue}/a/b%20c?partition="), json!({"timerKey": "a/b c"}), "partition, timerKey"),
        (format!("{group}?deleteMetadata=No"), json!({"deleteMetadata": false}), "deleteMetadata"),
        (format!("{group}?consumerGroup=g"), json!({"deleteMetadata": true}), "consumerGroup, deleteMetadata"),
        (format!("/api/v1/resources/queues/{queue}?force=true"), json!({"queueName": queue}), "force, queueName"),
    ] {
        assert_eq!(ignored(&delete_with(http, &path, &body.to_string()).await), named, "{path}");
    }
    http.get(&format!("/api/v1/resources/queues/{queue}")).await.expect(404);
}

#[tokio::test]
async fn a_seek_accepts_what_is_empty_repeated_or_a_remark() {
    let http = shared_sidecar();
    let queue = queue_with_dead_letters(http, &[json!(1)]).await;
    let seek = format!("/api/v1/consumer-groups/g/queues/{queue}/seek");
    for (query, body, named) in [
        ("?_=1766780000", json!({"toEnd": true, "position": null}), "_, position"),
        ("?toEnd=1", json!({"toEnd": true, "reason": "skip"}), "toEnd, reason"),
        ("", json!({"toEnd": true, "queue": queue}), "queue"),
    ] {
        http.push(&queue, &[json!("backlog")]).await;
        assert_eq!(ignored(&http.post(&format!("{seek}{query}"), &body).await), named);
        assert_eq!(http.pop(&queue, "consumerGroup=g").await.len(), 0, "{body}");
    }
    http.push(&queue, &[json!("backlog")]).await;
    let preview = http.post(&format!("{seek}?dryRun=true"), &json!({"toEnd": true, "dryRun": true})).await;
    assert_eq!(preview.expect(200)["skipped"], 1);
    refusal(&http.post(&seek, &json!({"toEnd": true, "partition": "other"})).await);
    assert_eq!(http.pop(&queue, "consumerGroup=g").await.len(), 1);
}

#[tokio::test]
async fn a_discard_accepts_what_is_empty_repeated_or_a_remark() {
    let http = shared_sidecar();
    let queue = queue_with_dead_letters(http, &[json!(1)]).await;
    let body = json!({"filter": {"queue": queue}, "cause": "test", "note": "n", "limit": null});
    refusal(&http.post("/api/v1/dlq/discard?queue=other", &body).await);
    let discarded = http.post(&format!("/api/v1/dlq/discard?_=1&queue={queue}"), &body).await;
    assert_eq!((ignored(&discarded), discarded.json()), ("_, queue, limit", json!({"discarded": 1})));
}

#[tokio::test]
async fn an_empty_dry_run_prevents_nothing() {
    let http = shared_sidecar();
    let queue = queue_with_dead_letters(http, &[json!(1)]).await;
    let items = json!({"items": [{"queue": queue, "payload": 2}]});
    assert_eq!(ignored(&http.post("/api/v1/push?dryRun=", &items).await), "dryRun");
    refusal(&http.post("/api/v1/push?dryRun=true", &items).await);
    let replay = format!("/api/v1/dlq/{}/replay", dead_letters(http, &queue).await[0]["id"].as_str().unwrap());
    assert_eq!(ignored(&http.post(&replay, &json!({"dryRun": ""})).await), "dryRun");
    assert_eq!(http.pop(&queue, "consumerGroup=g").await.len(), 2);
}

#[tokio::test]
async fn a_consumer_in_a_dry_run_records_traces_and_extends_its_lease() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    http.push(&queue, &[json!(1)]).await;
    let message = &http.pop(&queue, "").await[0];
    let trace = json!({
        "transactionId": message["transactionId"], "partitionId": message["partitionId"], "data": 1, "dry_run": true,
    });
    assert_eq!(ignored(&http.post("/api/v1/traces", &trace).await), "dry_run");

    let extend = format!("/api/v1/lease/{}/extend?dry_run=1", message["leaseId"].as_str().unwrap());
    assert_eq!(ignored(&http.post(&extend, &json!({"seconds": 7200, "dryRun": true})).await), "dry_run, dryRun");
    let is_extended =
        "SELECT lease_expires_at > now() + interval '1 hour' FROM queen.group_partitions WHERE queue = $1";
    assert!(http.sql().await.query_one(is_extended, &[&queue]).await.unwrap().get::<_, bool>(0));
}

#[tokio::test]
async fn configure_accepts_a_name_near_an_option_unless_a_value_would_be_lost() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    let before = http.configure(&queue, &json!({"leaseTime": 7})).await;
    for (name, value, warning) in [
        ("lease_time", json!(null), ""),
        ("lease_time", json!(""), ""),
        ("lease_time", json!(7), "leaseTime"),
        ("deadline", json!(true), "deadlines"),
        ("namespaces", json!(["a", "b"]), "namespace"),
        ("option", json!("a"), "options"),
    ] {
        let answer = http.post("/api/v1/configure", &json!({"queue": queue, name: value})).await;
        assert_eq!((ignored(&answer), &answer.json()["options"]), (name, &before));
        let warning = if warning.is_empty() {
            String::new()
        } else {
            format!("unknown option {name:?}; did you mean {warning:?}?")
        };
        assert_eq!(header(&answer, "x-queen-warning"), warning);
    }
    refusal(&http.post("/api/v1/configure", &json!({"queue": queue, "lease_time": 8})).await);
    refusal(&http.post("/api/v1/configure", &json!({"queue": queue, "mode": "replace", "lease_time": 7})).await);
    // A period turns retention on.
    let unwanted = json!({"queue": queue, "retention_enabled": false, "retentionSeconds": 60});
    refusal(&http.post("/api/v1/configure", &unwanted).await);
}

#[tokio::test]
async fn an_option_that_lacks_its_unit_gets_a_warning() {
    let body = json!({"queue": unique_queue(), "options": {"rateLimit": 100, "ratePeriod": 60}});
    let answer = shared_sidecar().post("/api/v1/configure", &body).await;
    assert_eq!(ignored(&answer), "ratePeriod");
    assert!(header(&answer, "x-queen-warning").contains("ratePeriodSeconds"));
}
