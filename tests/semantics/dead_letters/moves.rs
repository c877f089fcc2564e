//! Moving a dead letter back into a queue.

use crate::support::{Db, file_dead_letter, move_dead_letter, push_and_file_dead_letter, quote};
use serde_json::json;

#[queen_tests::on_both_engines]
async fn a_moved_message_is_appended_with_all_retries_and_its_dead_letter_is_removed() {
    let db = Db::new().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    db.push("q", "b").await;
    let original = db.rows("SELECT message_id FROM queen.messages() WHERE transaction_id = 'a'").await;
    let result = move_dead_letter(&db, &quote(&id)).await;
    let moved_id = format!("dlq:{id}");
    assert_eq!(result["result"], "moved");
    assert_eq!(result["queue"], "q");
    assert_eq!(result["partition"], "Default");
    assert_eq!(result["consumerGroup"], "g");
    assert_eq!(result["dlqId"], id);
    assert_eq!(result["originalTransactionId"], "a");
    assert_eq!(result["transactionId"], moved_id);
    assert_eq!(result["offset"], 2);
    assert_ne!(result["messageId"], original);
    assert_eq!(db.stored_ids("q").await, format!("a b {moved_id}"));
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "0");
    let batch = db.pop("'q', 'g', batch => 9").await;
    assert_eq!((batch.ids, batch.attempt), (format!("b {moved_id}"), 1));
    assert_eq!(db.cursor("q", "g").await, "0|0|t");
}

#[queen_tests::on_both_engines]
async fn a_moved_or_unknown_dead_letter_is_reported_as_gone() {
    let db = Db::new().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    assert_eq!(move_dead_letter(&db, &quote(&id)).await["result"], "moved");
    for gone in [id.as_str(), "0190aaaa-0000-7000-8000-00000000000f"] {
        assert_eq!(move_dead_letter(&db, &quote(gone)).await, json!({"result": "gone", "dlqId": gone}));
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q')").await, "2");
}

#[queen_tests::on_both_engines]
async fn a_move_creates_the_target_queue_and_keeps_payload_and_headers() {
    let db = Db::new().await;
    db.run(
        r#"SELECT queen.push_batch('[{"queue":"q","payload":{"b" : 1.50},"transactionId":"a","headers":{"h" : 1}}]')"#,
    )
    .await;
    let id = file_dead_letter(&db, "g").await;
    let result = move_dead_letter(&db, &format!("'{id}', 'new.queue', 'p7'")).await;
    assert_eq!(
        (&result["queue"], &result["partition"], &result["offset"]),
        (&json!("new.queue"), &json!("p7"), &json!(0))
    );
    let message = db.rows("SELECT partition, payload_text, headers FROM queen.messages('new.queue')").await;
    let original = db.rows("SELECT message_id FROM queen.messages('q')").await;
    let headers = format!(
        r#"{{"h": 1, "x-replay-hops": "1", "x-causation-id": "{original}", "x-original-transaction-id": "a"}}"#
    );
    assert_eq!(message, format!("p7|{{\"b\" : 1.50}}|{headers}"));
    assert_eq!(db.rows("SELECT namespace FROM queen.queues WHERE queue = 'new.queue'").await, "new");
}

#[queen_tests::on_both_engines]
async fn a_move_to_an_invalid_name_keeps_the_dead_letter() {
    let db = Db::new().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    for arguments in [
        format!("'{id}', ''"),
        format!("'{id}', '  '"),
        format!("'{id}', 'q', E'a\\nb'"),
        format!("'{id}', {}", quote(&"x".repeat(256))),
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_move_v1({arguments})")).await, "QN001", "{arguments:.60}");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "1");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages()").await, "1");
}

#[queen_tests::on_both_engines]
async fn a_move_that_would_be_a_duplicate_keeps_the_dead_letter() {
    let db = Db::new().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    db.push("there", "x y").await;
    db.push("there", &format!("dlq:{id}")).await;
    let existing_id = db.rows("SELECT message_id FROM queen.messages('there') WHERE \"offset\" = 2").await;
    let result = move_dead_letter(&db, &format!("'{id}', 'there'")).await;
    assert_eq!((&result["result"], &result["offset"]), (&json!("duplicate"), &json!(2)));
    assert_eq!(result["messageId"], existing_id);
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "1");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('there')").await, "3");
}

#[queen_tests::on_both_engines]
async fn a_move_to_a_queue_without_deduplication_is_always_stored() {
    let db = Db::new().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    db.configure("there", r#"{"dedupWindowSeconds": 0}"#).await;
    db.push("there", &format!("dlq:{id}")).await;
    assert_eq!(move_dead_letter(&db, &format!("'{id}', 'there'")).await["result"], "moved");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "0");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('there')").await, "2");
}

#[queen_tests::on_both_engines]
async fn rolling_back_a_move_restores_dead_letter_and_queue() {
    let db = Db::new().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    db.run("BEGIN").await;
    assert_eq!(move_dead_letter(&db, &quote(&id)).await["result"], "moved");
    db.run("ROLLBACK").await;
    assert_eq!(db.rows("SELECT id FROM queen.dlq()").await, id);
    assert_eq!(db.stored_ids("q").await, "a");
    assert_eq!(move_dead_letter(&db, &quote(&id)).await["offset"], 1);
}

#[queen_tests::on_both_engines]
async fn a_moved_message_that_fails_again_can_be_moved_again() {
    let db = Db::new().await;
    let mut id = push_and_file_dead_letter(&db, "g").await;
    for _ in 0..3 {
        let transaction_id = move_dead_letter(&db, &quote(&id)).await["transactionId"].as_str().unwrap().to_owned();
        let batch = db.pop("'q', 'g'").await;
        assert_eq!(batch.ids, transaction_id);
        assert_eq!(db.ack(&batch, &transaction_id, "dlq").await, "ok released dlq");
        let next = db.rows("SELECT id FROM queen.dlq()").await;
        assert_ne!(next, id);
        id = next;
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q')").await, "4");
}

#[queen_tests::on_both_engines]
async fn other_groups_get_a_moved_message_too() {
    let db = Db::new().await;
    db.configure("q", r#"{"replayTo": "all"}"#).await;
    let id = push_and_file_dead_letter(&db, "g1").await;
    let batch = db.pop("'q', 'g2', subscription_mode => 'all'").await;
    assert_eq!(db.ack(&batch, "a", "completed").await, "ok released");
    move_dead_letter(&db, &quote(&id)).await;
    assert_eq!(db.pop("'q', 'g2'").await.ids, format!("dlq:{id}"));
}
