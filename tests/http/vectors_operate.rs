//! What clients of Queen MQ expect of queues, dead letters and consumer groups over HTTP.

use crate::{payloads_of, shared_sidecar, sidecar, unique_queue};
use queen_tests::sidecar::{Sidecar, Value, json};

/// Pushes a message into a new queue, and files it as a dead letter of each group. Returns the queue and its dead
/// letters, newest first.
async fn file_dead_letters(http: &Sidecar, groups: &[&str]) -> (String, Vec<Value>) {
    let q = unique_queue();
    http.push(&q, &[json!({"n": 1})]).await;
    for group in groups {
        let popped = http.pop(&q, &format!("consumerGroup={group}&subscriptionMode=all")).await;
        assert_eq!(http.ack(&popped[0], "dlq").await["dlq"], true);
    }
    let listed = list_dead_letters(http, &q).await;
    assert_eq!(listed.len(), groups.len());
    (q, listed)
}

async fn list_dead_letters(http: &Sidecar, queue: &str) -> Vec<Value> {
    let listed = http.get(&format!("/api/v1/dlq?queue={queue}")).await.expect(200);
    listed["messages"].as_array().unwrap().clone()
}

/// Returns the path of the message of a dead letter.
fn message_path(row: &Value) -> String {
    let part = |name: &str| row[name].as_str().unwrap().to_owned();
    format!("/api/v1/messages/{}/{}", part("partitionId"), part("transactionId"))
}

#[tokio::test]
async fn deleting_an_unknown_queue_succeeds() {
    let q = unique_queue();
    let response = shared_sidecar().delete(&format!("/api/v1/resources/queues/{q}")).await.expect(200);
    assert_eq!((&response["deleted"], &response["existed"]), (&json!(false), &json!(false)));
}

#[tokio::test]
async fn replay_moves_the_dead_letter_to_the_end_of_the_queue() {
    let http = shared_sidecar();
    let (q, rows_before) = file_dead_letters(http, &["g"]).await;
    let (row, id) = (&rows_before[0], rows_before[0]["id"].as_str().unwrap());
    http.push(&q, &[json!({"n": 2})]).await;
    let moved = http.post(&format!("{}/retry", message_path(row)), &json!({})).await.expect(200);
    assert_eq!((&moved["success"], &moved["result"]), (&json!(true), &json!("moved")));
    assert_eq!((&moved["dlqRowRemoved"], &moved["dlqId"]), (&json!(true), &json!(id)));
    assert_eq!(moved["replayedAs"]["transaction_id"], format!("dlq:{id}"));
    assert_eq!(list_dead_letters(http, &q).await.len(), 0);
    let popped = http.pop(&q, "consumerGroup=g").await;
    assert_eq!(payloads_of(&popped), [&json!({"n": 2}), &json!({"n": 1})]);
    assert_eq!(popped[1]["transactionId"], format!("dlq:{id}"));
    let again = http.post(&format!("{}/retry", message_path(row)), &json!({})).await.expect(404);
    assert_eq!((&again["success"], &again["error"]), (&json!(false), &json!("Message not found")));
}

#[tokio::test]
async fn replay_of_a_message_moves_its_newest_dead_letter_and_delete_removes_all() {
    let http = shared_sidecar();
    let (q, before) = file_dead_letters(http, &["g1", "g2"]).await;
    assert_eq!((&before[0]["consumerGroup"], &before[1]["consumerGroup"]), (&json!("g2"), &json!("g1")));
    let moved = http.post(&format!("{}/retry", message_path(&before[0])), &json!({})).await.expect(200);
    assert_eq!((&moved["dlqId"], &moved["consumerGroup"]), (&before[0]["id"], &json!("g2")));
    let left = list_dead_letters(http, &q).await;
    assert_eq!((left.len(), &left[0]["id"]), (1, &before[1]["id"]));

    let (q, before) = file_dead_letters(http, &["g1", "g2"]).await;
    assert_eq!(http.delete(&message_path(&before[0])).await.expect(200)["success"], true);
    assert_eq!(list_dead_letters(http, &q).await.len(), 0);
}

#[tokio::test]
async fn blank_destination_is_rejected() {
    let http = shared_sidecar();
    let (q, rows_before) = file_dead_letters(http, &["g"]).await;
    let path = format!("/api/v1/dlq/{}/replay", rows_before[0]["id"].as_str().unwrap());
    let response = http.post(&path, &json!({"queue": "  "})).await.expect(400);
    assert_eq!(response["success"], false);
    assert_eq!(list_dead_letters(http, &q).await.len(), 1);
}

#[tokio::test]
async fn replay_of_a_malformed_id_returns_gone() {
    let response = shared_sidecar().post("/api/v1/dlq/not-a-uuid/replay", &json!({})).await.expect(404);
    assert_eq!((&response["success"], &response["result"]), (&json!(false), &json!("gone")));
}

#[tokio::test]
async fn nothing_is_replayed_during_push_maintenance() {
    let http = sidecar().await;
    let (q, before) = file_dead_letters(&http, &["g"]).await;
    http.post("/api/v1/system/maintenance", &json!({"enabled": true})).await.expect(200);
    let replay = format!("/api/v1/dlq/{}/replay", before[0]["id"].as_str().unwrap());
    for path in [replay.clone(), format!("{}/retry", message_path(&before[0]))] {
        let response = http.post(&path, &json!({})).await.expect(503);
        assert_eq!((&response["success"], &response["result"]), (&json!(false), &json!("maintenance")));
    }
    assert_eq!(list_dead_letters(&http, &q).await.len(), 1);
    http.post("/api/v1/system/maintenance", &json!({"enabled": false})).await.expect(200);
    http.post(&replay, &json!({})).await.expect(200);
}

#[tokio::test]
async fn purge_needs_a_queue() {
    let response = shared_sidecar().delete("/api/v1/dlq").await.expect(400);
    assert_eq!((&response["success"], &response["error"]), (&json!(false), &json!("queue is required")));
}

#[tokio::test]
async fn seek_ends_the_lease_so_late_acks_are_rejected() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    let popped = http.pop(&q, "consumerGroup=g&subscriptionMode=all").await;
    let path = format!("/api/v1/consumer-groups/g/queues/{q}/seek");
    assert_eq!(http.post(&path, &json!({"toEnd": true})).await.expect(200)["success"], true);
    assert_eq!(http.ack(&popped[0], "completed").await["error"], "invalid or expired lease");
    assert_eq!(http.pop(&q, "consumerGroup=g").await.len(), 0);
    http.push(&q, &[json!(2)]).await;
    assert_eq!(payloads_of(&http.pop(&q, "consumerGroup=g").await), [2]);
}

#[tokio::test]
async fn seek_needs_a_destination() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    let response = http.post(&format!("/api/v1/consumer-groups/g/queues/{q}/seek"), &json!({})).await.expect(400);
    assert_eq!(response["error"], "Must specify toEnd=true or a timestamp");
}
