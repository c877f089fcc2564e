//! What the list of messages and a message's detail say.

use crate::{shared_sidecar, sidecar, unique_queue};
use queen_tests::sidecar::{Sidecar, Value, json};

/// Returns the path of a message's detail.
pub fn address(message: &Value) -> String {
    let [partition, transaction] = ["partitionId", "transactionId"].map(|key| message[key].as_str().unwrap());
    format!("/api/v1/messages/{partition}/{transaction}")
}

pub async fn listed(http: &Sidecar, query: &str) -> Vec<Value> {
    http.get(&format!("/api/v1/messages?{query}")).await.expect(200)["messages"].as_array().unwrap().clone()
}

/// Makes all messages two hours older, and lets housekeeping act on that.
pub async fn age_messages(http: &Sidecar) {
    let sql = http.sql().await;
    sql.batch_execute("UPDATE queen.segment SET created_at = created_at - interval '2 hours'").await.unwrap();
    sql.batch_execute("SELECT queen.maintain()").await.unwrap();
}

pub async fn wait_until_retention_has_deleted_all(http: &Sidecar) {
    let sql = http.sql().await;
    for _ in 0..600 {
        // A round skips partitions that the sidecar's own housekeeping has locked.
        age_messages(http).await;
        if sql.query("SELECT FROM queen.segment", &[]).await.unwrap().is_empty() {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    panic!("retention has left messages");
}

#[tokio::test]
async fn a_message_is_listed_for_an_hour_by_default_and_not_after_retention() {
    let http = sidecar().await;
    http.push("q", &[json!(1)]).await;
    assert_eq!(listed(&http, "queue=q").await.len(), 1);
    age_messages(&http).await;
    let since_ever = "queue=q&from=2000-01-01T00:00:00Z";
    assert_eq!((listed(&http, "queue=q").await.len(), listed(&http, since_ever).await.len()), (0, 1));
    http.configure("q", &json!({"maxWaitTimeSeconds": 600})).await;
    wait_until_retention_has_deleted_all(&http).await;
    assert_eq!(listed(&http, since_ever).await.len(), 0);
}

#[tokio::test]
async fn a_message_is_found_after_the_deduplication_window() {
    let http = sidecar().await;
    http.post("/api/v1/push", &json!({"items": [{"queue": "q", "payload": 1, "transactionId": "old"}]}))
        .await
        .expect(201);
    let message = listed(&http, "queue=q").await.remove(0);
    age_messages(&http).await;
    assert_eq!(http.get(&address(&message)).await.expect(200)["data"], 1);
    let again = json!({"items": [{"queue": "q", "payload": 2, "transactionId": "old"}]});
    assert_eq!(http.post("/api/v1/push", &again).await.expect(201)[0]["status"], "queued");
}

#[tokio::test]
async fn the_retry_count_is_zero_until_the_message_is_a_dead_letter() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    http.configure(&queue, &json!({"retryLimit": 2, "retryDelay": 0})).await;
    http.push(&queue, &[json!(1)]).await;
    for (status, count) in [("pending", 0), ("pending", 0), ("dead_letter", 2)] {
        let message = &http.pop(&queue, "").await[0];
        http.ack(message, "failed").await;
        let detail = http.get(&address(message)).await.expect(200);
        assert_eq!((&detail["status"], &detail["retryCount"]), (&json!(status), &json!(count)));
    }
}

#[tokio::test]
async fn an_empty_namespace_or_task_comes_from_the_dotted_name_of_the_queue() {
    let (http, queue) = (shared_sidecar(), format!("shop.{}", unique_queue()));
    http.push(&queue, &[json!(1)]).await;
    let path = address(&listed(http, &format!("queue={queue}")).await[0]);
    for (own, namespace, task) in [("", "shop", &queue["shop.".len()..]), ("own", "own", "own")] {
        http.configure(&queue, &json!({"namespace": own, "task": own})).await;
        let detail = http.get(&path).await.expect(200);
        assert_eq!(detail["queueConfig"]["namespace"], own);
        assert_eq!([&detail["namespace"], &detail["task"]], [namespace, task]);
    }
}

#[tokio::test]
async fn a_null_payload_is_shown_as_null() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    http.push(&queue, &[Value::Null]).await;
    let entry = listed(http, &format!("queue={queue}")).await.remove(0);
    assert_eq!(entry["payloadAvailable"], true);
    for shown in [http.get(&address(&entry)).await.expect(200), entry] {
        assert_eq!([shown.get("data"), shown.get("payload")], [Some(&Value::Null); 2]);
    }
}
