//! The option deadLetterTo pushes a copy of each dead letter to another queue.

use crate::support::Db;

const KEY: &str = "k1:00000000000000000000000000000000000000000000000000000000000000aa";

/// Files the next message of a queue as a dead letter of group `g`.
async fn file(db: &Db, queue: &str, status: &str) {
    let batch = db.pop(&format!("'{queue}', 'g', subscription_mode => 'all'")).await;
    assert_eq!(db.ack_with(&batch, &batch.ids, status, &batch.lease, "'boom'").await, "ok released dlq");
}

#[queen_tests::on_both_engines]
async fn a_dead_letter_is_copied_to_the_named_queue_with_its_failure_in_the_headers() {
    for (to, target) in [(".dead", "q.dead"), ("graves", "graves")] {
        let db = Db::new().await;
        db.configure("q", &format!(r#"{{"deadLetterTo": "{to}"}}"#)).await;
        db.run(r#"SELECT queen.push_batch('[{"queue":"q","partition":"p","payload":{"b" : 1.50},"transactionId":"a","headers":{"h":1,"x-attempts":"9"}}]')"#).await;
        let original = db.rows("SELECT message_id FROM queen.messages('q')").await;
        file(&db, "q", "dlq").await;
        let copy = db.rows(&format!("SELECT partition, payload_text, headers FROM queen.messages('{target}')")).await;
        let (rest, headers) = copy.rsplit_once('|').unwrap();
        assert_eq!(rest, "p|{\"b\" : 1.50}");
        let headers: serde_json::Value = serde_json::from_str(headers).unwrap();
        assert_eq!(
            headers,
            serde_json::json!({"h": 1, "x-death-reason": "fatal", "x-original-queue": "q", "x-attempts": "1",
                               "x-original-message-id": original})
        );
    }
}

#[queen_tests::on_both_engines]
async fn a_forwarded_dead_letter_that_fails_again_is_not_forwarded_again() {
    let db = Db::new().await;
    for queue in ["q", "q.dead", "q.dead.dead"] {
        db.configure(queue, r#"{"deadLetterTo": ".dead"}"#).await;
    }
    db.push("q", "a").await;
    file(&db, "q", "dlq").await;
    file(&db, "q.dead", "dlq").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q.dead.dead')").await, "0");
    assert_eq!(db.rows("SELECT queue FROM queen.dlq() ORDER BY 1").await, "q\nq.dead");
    // Moving the copy creates a new message, which is forwarded.
    db.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq('q.dead')").await;
    file(&db, "q.dead", "dlq").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q.dead.dead')").await, "1");
    // A queue that names itself does not forward.
    db.configure("self", r#"{"deadLetterTo": "self"}"#).await;
    db.push("self", "a").await;
    file(&db, "self", "dlq").await;
    assert_eq!(db.stored_ids("self").await, "a");
}

#[queen_tests::on_both_engines]
async fn rolling_back_a_failure_removes_the_forwarded_copy() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadLetterTo": ".dead"}"#).await;
    db.push("q", "a").await;
    let batch = db.pop("'q', 'g', subscription_mode => 'all'").await;
    db.run("BEGIN").await;
    assert_eq!(db.ack(&batch, "a", "dlq").await, "ok released dlq");
    db.run("ROLLBACK").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "0");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q.dead')").await, "0");
    assert_eq!(db.ack(&batch, "a", "dlq").await, "ok released dlq");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q.dead')").await, "1");
}

#[queen_tests::on_both_engines]
async fn encrypted_messages_are_forwarded_encrypted_or_redacted() {
    let db = Db::new().await;
    db.run(&format!("SET queen.encryption_keys = '{KEY}'")).await;
    // Forwarding creates the target queue, with encryption.
    db.configure("q", r#"{"encryptionEnabled": true, "deadLetterTo": ".dead"}"#).await;
    db.run(r#"SELECT queen.push('q', '{"s": "hidden"}')"#).await;
    file(&db, "q", "dlq").await;
    assert_eq!(
        db.rows("SELECT payload ->> 's', is_encrypted FROM queen.messages('q.dead')").await.split('|').next(),
        Some("hidden")
    );
    assert_eq!(
        db.rows("SELECT options ->> 'encryptionEnabled' FROM queen.queues WHERE queue = 'q.dead'").await,
        "true"
    );
    // The new queue hides its payloads from the same readers as the dead letters of the original queue.
    db.configure("r", r#"{"deadLetterPayload": "encrypt", "redactionAllow": ["$.id"], "deadLetterTo": ".dead"}"#).await;
    db.run(r#"SELECT queen.push('r', '{"id": 1, "s": "hidden"}')"#).await;
    file(&db, "r", "dlq").await;
    for (redacted, wanted) in [(false, "hidden|1"), (true, "[REDACTED]|1")] {
        let read =
            format!("SELECT payload ->> 's', payload ->> 'id' FROM queen.messages('r.dead', redacted => {redacted})");
        assert_eq!(db.rows(&read).await, wanted);
    }
    // An existing target queue without encryption gets a redacted copy.
    db.configure("open", "{}").await;
    db.configure("q", r#"{"deadLetterTo": "open"}"#).await;
    db.run(r#"SELECT queen.push('q', '{"s": "hidden"}')"#).await;
    file(&db, "q", "dlq").await;
    assert_eq!(db.rows("SELECT payload ->> 's' FROM queen.messages('open')").await, "[REDACTED]");
}
