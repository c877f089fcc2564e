//! Behaviour that clients of the Queen MQ API expect, tested in SQL. `tests/http/vectors.rs` tests the same rules
//! over HTTP.

use crate::support::{ALREADY_COMMITTED, Db, INVALID_LEASE, UNRESOLVABLE, ack_items, messages};
use queen_core::input::subscription_mode::UNCHOSEN;
use queen_tests::sidecar_sql::acknowledge;
use serde_json::{Value, json};

async fn push_json(db: &Db, items: Value) -> Value {
    let text = db.rows(&format!("SELECT queen.push_batch_json({})", crate::support::quote(&items.to_string()))).await;
    serde_json::from_str(&text).unwrap()
}

/// Pushes m1 m2 m3 and leases them.
async fn lease_three(db: &Db) -> crate::support::Batch {
    db.push("q", "m1 m2 m3").await;
    db.pop("'q', batch => 3").await
}

#[queen_tests::on_both_engines]
async fn the_same_id_in_two_pushes_is_a_duplicate() {
    let db = Db::new().await;
    let item = json!([{"queue": "q", "payload": 1, "transactionId": "a"}]);
    let first = push_json(&db, item.clone()).await;
    let second = push_json(&db, item).await;
    assert_eq!((&first[0]["duplicate"], &second[0]["duplicate"]), (&Value::Null, &json!(true)));
    assert_eq!((&first[0]["messageId"], &first[0]["offset"]), (&second[0]["messageId"], &second[0]["offset"]));
}

#[queen_tests::on_both_engines]
async fn the_same_id_twice_in_one_push_is_a_duplicate() {
    let db = Db::new().await;
    let item = json!({"queue": "q", "payload": 1, "transactionId": "a"});
    let response = push_json(&db, json!([item, item])).await;
    assert_eq!((&response[0]["duplicate"], &response[1]["duplicate"]), (&Value::Null, &json!(true)));
    assert_eq!(response[0]["messageId"], response[1]["messageId"]);
}

#[queen_tests::on_both_engines]
async fn the_same_id_in_two_partitions_is_no_duplicate() {
    let db = Db::new().await;
    let response = push_json(
        &db,
        json!([{"queue": "q", "partition": "p1", "payload": 1, "transactionId": "a"}, {"queue": "q", "partition": "p2", "payload": 1, "transactionId": "a"}]),
    )
    .await;
    assert_eq!((&response[0]["duplicate"], &response[1]["duplicate"]), (&Value::Null, &Value::Null));
    assert_ne!(response[0]["messageId"], response[1]["messageId"]);
}

#[queen_tests::on_both_engines]
async fn an_item_without_payload_is_refused() {
    let db = Db::new().await;
    assert_eq!(db.sqlstate(r#"SELECT queen.push_batch_json('[{"queue":"q","data":1}]')"#).await, "QN002");
}

#[queen_tests::on_both_engines]
async fn a_push_without_items_is_accepted() {
    assert_eq!(push_json(&Db::new().await, json!([])).await, json!([]));
}

#[queen_tests::on_both_engines]
async fn a_pop_without_a_group_uses_queue_mode() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let batch = db.pop("'q', batch => 200").await;
    assert_eq!((batch.ids.as_str(), batch.group.as_str()), ("a", "__QUEUE_MODE__"));
    assert_eq!(db.pop("'q', batch => 200").await.ids, "");
}

#[tokio::test]
async fn a_new_group_gets_only_later_messages_by_default() {
    let db = Db::new().await;
    for (id, expected) in [("a", vec![]), ("b", vec!["b"])] {
        push_json(&db, json!([{"queue": "q", "payload": 1, "transactionId": id}])).await;
        let popped =
            messages(&db.rows(&format!("SELECT queen.pop_json('q', 'g', subscription_mode => '{UNCHOSEN}')")).await);
        assert_eq!(Vec::from_iter(popped.iter().map(|message| &message["transactionId"])), expected);
    }
}

#[queen_tests::on_both_engines]
async fn a_new_group_with_mode_all_gets_stored_messages() {
    let db = Db::new().await;
    db.push("q", "a").await;
    assert_eq!(db.pop("'q', 'g', subscription_mode => 'all'").await.ids, "a");
}

#[queen_tests::on_both_engines]
async fn a_pop_of_an_unknown_queue_subscribes_the_group() {
    let db = Db::new().await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "");
    db.push("q", "a").await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "a");
}

#[queen_tests::on_both_engines]
async fn a_pop_of_a_named_partition_does_not_create_the_queue() {
    let db = Db::new().await;
    assert_eq!(db.pop("'q', partition => 'Default'").await.ids, "");
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "0");
}

#[queen_tests::on_ordered_engine]
async fn completing_the_last_message_completes_all() {
    let db = Db::new().await;
    let batch = lease_three(&db).await;
    assert_eq!(db.ack_as_queen_mq(&batch, "m3", "completed").await, "ok released");
    assert_eq!(db.pop("'q', batch => 3").await.ids, "");
    assert_eq!(db.ack_as_queen_mq(&batch, "m3", "completed").await, format!("{INVALID_LEASE} noop"));
    assert_eq!(db.ack_without_lease(&batch, "m3", "completed").await, "ok noop");
    assert_eq!(db.ack_without_lease(&batch, "m3", "failed").await, ALREADY_COMMITTED);
}

#[queen_tests::on_ordered_engine]
async fn unacknowledged_messages_are_redelivered_after_the_lease() {
    let db = Db::new().await;
    let batch = lease_three(&db).await;
    assert_eq!(db.ack(&batch, "m1", "completed").await, "ok");
    db.expire_leases().await;
    assert_eq!(db.pop("'q', batch => 3").await.ids, "m2 m3");
}

#[queen_tests::on_ordered_engine]
async fn a_failed_first_message_redelivers_all() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    let batch = lease_three(&db).await;
    let verdicts = db.ack_all(&batch, &[("m1", "failed"), ("m2", "completed"), ("m3", "completed")]).await;
    assert_eq!(verdicts, "ok released\nok released\nok released");
    let again = db.pop("'q', batch => 3").await;
    assert_eq!((again.ids.as_str(), again.attempt), ("m1 m2 m3", 2));
}

#[queen_tests::on_ordered_engine]
async fn a_failed_second_message_redelivers_all_but_the_first() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    let batch = lease_three(&db).await;
    db.ack_all(&batch, &[("m1", "completed"), ("m2", "failed"), ("m3", "completed")]).await;
    assert_eq!(db.pop("'q', batch => 3").await.ids, "m2 m3");
}

#[queen_tests::on_ordered_engine]
async fn the_fourth_failure_is_final() {
    let db = Db::new().await;
    db.create_as_queen_mq("q").await;
    lease_three(&db).await;
    db.expire_leases().await;
    for n in 1..=4 {
        let batch = db.pop("'q', batch => 3").await;
        assert_eq!(batch.ids, "m1 m2 m3");
        let verdict = db.ack_with(&batch, "m1", "failed", &batch.lease, &format!("'error {n}'")).await;
        assert_eq!(verdict, if n < 4 { "ok released" } else { "ok released dlq" });
    }
    assert_eq!(db.rows("SELECT retry_count, error FROM queen.dlq()").await, "3|error 4");
    assert_eq!(db.pop("'q'").await.ids, "m2");
}

#[queen_tests::on_both_engines]
async fn the_status_retry_can_be_repeated() {
    let db = Db::new().await;
    db.push("q", "m1").await;
    for _ in 0..10 {
        let batch = db.pop("'q'").await;
        assert_eq!(db.ack(&batch, "m1", "retry").await, "ok released");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "0");
    assert_eq!(db.pop("'q'").await.ids, "m1");
}

#[queen_tests::on_ordered_engine]
async fn the_status_dlq_files_a_message_at_once() {
    let db = Db::new().await;
    let batch = lease_three(&db).await;
    assert_eq!(db.ack(&batch, "m1", "dlq").await, "ok released dlq");
    assert_eq!(db.rows("SELECT retry_count FROM queen.dlq()").await, "0");
}

#[queen_tests::on_ordered_engine]
async fn without_dead_letters_a_failed_message_is_dropped() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadLetterQueue": false, "dlqAfterMaxRetries": false, "retryLimit": 0}"#).await;
    let batch = lease_three(&db).await;
    assert_eq!(db.ack(&batch, "m1", "failed").await, "ok released dropped");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "0");
    assert_eq!(db.pop("'q', batch => 3").await.ids, "m2 m3");
}

#[queen_tests::on_both_engines]
async fn expired_leases_use_up_no_retries() {
    let db = Db::new().await;
    db.push("q", "m1").await;
    for attempt in 1..=10 {
        let batch = db.pop("'q'").await;
        assert_eq!((batch.ids.as_str(), batch.attempt), ("m1", attempt));
        db.expire_leases().await;
    }
    assert_eq!(db.cursor("q", "__QUEUE_MODE__").await, "-1|0|t");
}

#[queen_tests::on_both_engines]
async fn a_wrong_lease_id_is_refused() {
    let db = Db::new().await;
    let batch = lease_three(&db).await;
    let wrong = "0190aaaa-0000-7000-8000-00000000000f";
    assert_eq!(db.ack_with(&batch, "m1", "completed", wrong, "NULL").await, INVALID_LEASE);
}

#[queen_tests::on_both_engines]
async fn an_unknown_transaction_id_is_refused_and_the_lease_kept() {
    let db = Db::new().await;
    let batch = lease_three(&db).await;
    assert_eq!(db.ack(&batch, "unknown", "completed").await, UNRESOLVABLE);
    assert_eq!(db.pop("'q'").await.ids, "", "the lease still exists");
}

#[queen_tests::on_ordered_engine]
async fn an_unknown_status_is_a_failure() {
    let db = Db::new().await;
    let batch = lease_three(&db).await;
    let items = ack_items(&batch, &[("m3", "complete")]);
    let response = db.rows(&format!("SELECT {}", acknowledge(items, "__QUEUE_MODE__"))).await;
    assert!(response.contains(r#""success":true"#) && response.contains(r#""leaseReleased":true"#), "{response}");
    assert_eq!(db.cursor("q", "__QUEUE_MODE__").await, "-1|1|f");
}

#[queen_tests::on_both_engines]
async fn auto_ack_returns_no_lease() {
    let db = Db::new().await;
    db.push("q", "m1 m2").await;
    let message = messages(&db.rows("SELECT queen.pop_json('q', auto_ack => true)").await);
    assert_eq!((&message[0]["leaseId"], &message[0]["transactionId"]), (&Value::Null, &json!("m1")));
    assert_eq!(db.pop("'q'").await.ids, "m2");
}
