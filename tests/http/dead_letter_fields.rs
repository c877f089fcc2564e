//! What the routes of Queen MQ say about dead letters, and about replaying and deleting them.

use crate::dead_letters::{ADA, AUTHENTICATION, file_dead_letter, request_as};
use crate::message_fields::{address, age_messages, listed, wait_until_retention_has_deleted_all};
use crate::unknown_input::queue_with_dead_letters;
use crate::{shared_sidecar, sidecar, sidecar_with, unique_queue};
use queen_tests::sidecar::{Method, Sidecar, Value, json};
use queen_tests::{SUPERUSER, alter_database, shared_cluster};

async fn rows(http: &Sidecar, queue: &str) -> Vec<Value> {
    http.get(&format!("/api/v1/dlq?queue={queue}")).await.expect(200)["messages"].as_array().unwrap().clone()
}

#[tokio::test]
async fn the_list_has_100_dead_letters_by_default() {
    let (http, queue) = (shared_sidecar(), unique_queue());
    let items: Vec<Value> =
        (0..101).map(|n| json!({"queue": queue, "partition": n.to_string(), "payload": n})).collect();
    http.post("/api/v1/push", &json!({"items": items})).await.expect(201);
    let sql = http.sql().await;
    for _ in &items {
        file_dead_letter(&sql, &queue).await;
    }
    let page = http.get(&format!("/api/v1/dlq?queue={queue}")).await.expect(200);
    assert_eq!(page["messages"].as_array().unwrap().len(), 100);
    assert_eq!((&page["pagination"], &page["total"]), (&json!({"limit": 100, "offset": 0}), &json!(100)));
    assert_eq!(http.get(&format!("/api/v1/dlq?queue={queue}&offset=100")).await.expect(200)["total"], 1);
}

#[tokio::test]
async fn a_row_has_the_time_of_the_failure_twice_and_no_producer() {
    let http = sidecar_with(&AUTHENTICATION).await;
    let get = async |path: &str| request_as(&http, ADA, Method::GET, path, Value::Null).await.expect(200);
    let items = json!({"items": [{"queue": "q", "payload": 1}]});
    request_as(&http, ADA, Method::POST, "/api/v1/push", items).await.expect(201);
    age_messages(&http).await;
    file_dead_letter(&http.sql().await, "q").await;
    let row = &get("/api/v1/dlq").await["messages"][0];
    let message = get(&address(row)).await;
    assert_eq!((&message["producerSub"], row.get("producerSub")), (&json!("ada"), Some(&Value::Null)));
    assert_eq!(row["createdAt"], row["failedAt"]);
    assert!(message["createdAt"].as_str().unwrap() < row["createdAt"].as_str().unwrap(), "{message} {row}");
}

#[tokio::test]
async fn a_replayed_message_is_created_at_the_time_of_the_replay() {
    let http = sidecar().await;
    let queue = queue_with_dead_letters(&http, &[json!(1)]).await;
    age_messages(&http).await;
    let row = rows(&http, &queue).await.remove(0);
    let replayed = http.post(&format!("{}/retry", address(&row)), &json!({})).await.expect(200);
    let new = json!({"partitionId": row["partitionId"], "transactionId": replayed["replayedAs"]["transaction_id"]});
    let new = http.get(&address(&new)).await.expect(200);
    assert!(new["createdAt"].as_str().unwrap() >= row["failedAt"].as_str().unwrap(), "{new} {row}");
}

#[tokio::test]
async fn deleting_a_dead_letter_answers_with_its_address() {
    let http = shared_sidecar();
    let queue = queue_with_dead_letters(http, &[json!(1)]).await;
    let row = rows(http, &queue).await.remove(0);
    let expected = json!({
        "success": true, "partitionId": row["partitionId"], "transactionId": row["transactionId"],
        "message": "Message deleted successfully",
    });
    assert_eq!(http.delete(&address(&row)).await.expect(200), expected);
}

#[tokio::test]
async fn a_failed_replay_or_purge_is_a_500_and_keeps_the_dead_letter() {
    let http = sidecar().await;
    let queue = queue_with_dead_letters(&http, &[json!(1)]).await;
    let before = rows(&http, &queue).await;
    // The replay fails when it pushes: the queue now encrypts, and there is no key.
    let sql = http.sql().await;
    sql.batch_execute(&format!(
        "SET queen.encryption_keys = 'k:{}'; SELECT queen.configure('{queue}', '{{\"encryptionEnabled\": true}}')",
        "01".repeat(32)
    ))
    .await
    .unwrap();
    let paths =
        [format!("{}/retry", address(&before[0])), format!("/api/v1/dlq/{}/replay", before[0]["id"].as_str().unwrap())];
    let refused = http.post(&paths[0], &json!({})).await.json();
    assert_eq!((&refused["success"], &refused["dlqRowRemoved"]), (&json!(false), &json!(false)), "{refused}");

    sql.batch_execute(
        "REVOKE ALL ON FUNCTION queen.dlq_move_json, queen.dlq_purge FROM queen_sidecar, queen_operator, queen_admin",
    )
    .await
    .unwrap();
    let failed = http.post(&paths[0], &json!({})).await.expect(500);
    assert_eq!((&failed["success"], &failed["dlqRowRemoved"]), (&json!(false), &json!(false)));
    assert_eq!(failed["message"], "Nothing was replayed — the dead-letter row is untouched");
    assert_eq!(http.post(&paths[1], &json!({})).await.expect(500), failed);
    http.delete(&format!("/api/v1/dlq?queue={queue}")).await.expect(500);
    assert_eq!(rows(&http, &queue).await, before);
    assert_eq!(listed(&http, &format!("queue={queue}")).await.len(), 1);
}

#[tokio::test]
async fn one_flag_says_how_a_payload_is_stored_and_another_how_it_is_returned() {
    let database = shared_cluster().fresh_database().await;
    let start_with_key = |byte: &str| {
        let key = format!("k:{}", byte.repeat(32));
        shared_cluster().psql(SUPERUSER, &alter_database(&database, &[("queen.encryption_keys", &key)]));
        Sidecar::start(shared_cluster(), &database)
    };
    // Returns for each route whether it has the payload, `isEncrypted` and `storedEncrypted`.
    let flags = async |http: &Sidecar, queue: &str| {
        let row = rows(http, queue).await.remove(0);
        let record = http.get(&format!("/api/v1/dlq/list?queue={queue}")).await.expect(200)["records"][0].clone();
        let mut shown = vec![http.get(&address(&row)).await.expect(200), record, row];
        shown.extend(listed(http, &format!("queue={queue}")).await);
        let flags = |one: &Value| [one["data"] == 1, one["isEncrypted"] == true, one["storedEncrypted"] == true];
        shown.iter().map(flags).collect::<Vec<_>>()
    };
    let http = start_with_key("01");
    for (queue, is_encrypted) in [("plain", false), ("secret", true)] {
        http.configure(queue, &json!({"encryptionEnabled": is_encrypted})).await;
        http.push(queue, &[json!(1)]).await;
        http.ack(&http.pop(queue, "").await[0], "dlq").await;
        assert_eq!(flags(&http, queue).await, [[true, false, is_encrypted]; 4], "{queue}");
    }
    assert_eq!(flags(&start_with_key("02"), "secret").await, [[false, true, true]; 4]);

    for queue in ["plain", "secret"] {
        http.configure(queue, &json!({"maxWaitTimeSeconds": 600})).await;
    }
    wait_until_retention_has_deleted_all(&http).await;
    assert_eq!(flags(&start_with_key("01"), "secret").await, [[true, false, true]; 3]);
}
