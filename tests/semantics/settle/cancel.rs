//! `cancel`: a consumer group does not process a single message.

use crate::support::Db;

const POP: &str = "'q'";

async fn queue() -> Db {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all", "retryBackoff": "none"}"#).await;
    db
}

/// Cancels the message with this transaction id for consumers that name no group.
async fn cancel(db: &Db, id: &str) -> String {
    db.rows(&format!("SELECT queen.cancel('q', message_id) FROM queen.messages('q') WHERE transaction_id = '{id}'"))
        .await
}

#[queen_tests::on_parallel_engine]
async fn waiting_messages_can_be_cancelled() {
    let db = queue().await;
    db.push("q", "a b c d e f").await;
    // No consumer has popped from the queue yet.
    assert_eq!(cancel(&db, "c").await, "cancelled");
    assert_eq!(cancel(&db, "e").await, "cancelled");
    assert_eq!(cancel(&db, "b").await, "cancelled");
    assert_eq!(cancel(&db, "b").await, "done");
    db.verify().await;
    let depth = "SELECT pending, processing, settled FROM queen.consumer_groups WHERE queue = 'q'";
    assert_eq!(db.rows(depth).await, "3|0|3");
    let mut delivered = [db.pop(POP).await.ids, db.pop(POP).await.ids, db.pop(POP).await.ids];
    delivered.sort();
    assert_eq!(delivered, ["a", "d", "f"]);
    assert_eq!(db.pop(POP).await.ids, "");
    assert_eq!(db.pop("'q', 'other', subscription_mode => 'all', batch => 9").await.ids, "a b c d e f");
}

#[queen_tests::on_parallel_engine]
async fn failed_and_scheduled_messages_can_be_cancelled() {
    let db = queue().await;
    db.push("q", "a").await;
    let batch = db.pop(POP).await;
    db.run(&format!("SELECT queen.nack('{}', 'a', 'busy', delay => '1 hour')", batch.lease)).await;
    assert_eq!(cancel(&db, "a").await, "cancelled");
    assert_eq!(db.rows("SELECT count(*) FROM queen.delivery").await, "0");
    for arguments in ["delay => '1 day'", "delay => '1 day', timer_key => 'k'"] {
        let id = db.rows(&format!("SELECT message_id FROM queen.push('later', '1', {arguments})")).await;
        assert_eq!(db.rows(&format!("SELECT queen.cancel('later', '{id}')")).await, "cancelled");
        assert_eq!(db.rows(&format!("SELECT queen.cancel('later', '{id}')")).await, "unknown");
    }
    // This message is late, because it could not be stored in time.
    let id = db.rows("SELECT message_id FROM queen.push('later', '1', delay => '1 s')").await;
    db.run("UPDATE queen.timer SET due_at = now() + interval '1 hour'").await;
    assert_eq!(db.rows(&format!("SELECT queen.cancel('later', '{id}')")).await, "cancelled");
    assert_eq!(db.rows("SELECT count(*) FROM queen.timers").await, "0");
}

#[queen_tests::on_parallel_engine]
async fn a_consumer_learns_that_its_message_is_cancelled() {
    let db = queue().await;
    db.push("q", "a b c").await;
    let batch = db.pop("'q', batch => 3").await;
    assert_eq!(cancel(&db, "b").await, "running");
    let left = format!(
        "SELECT first_offset, last_offset, expires_at > now() + interval '4 min' FROM queen.renew_leases('{{{}}}', 300)
          ORDER BY 1",
        batch.lease
    );
    assert_eq!(db.rows(&left).await, "0|0|t\n2|2|t");
    assert!(db.ack(&batch, "b", "failed").await.starts_with("no: already committed"));
    assert_eq!(db.ack(&batch, "a", "completed").await, "ok");
    assert_eq!(db.ack(&batch, "c", "completed").await, "ok released");
    assert_eq!(db.rows(&left).await, "");
    assert_eq!(cancel(&db, "a").await, "done");
    let audit = "SELECT string_agg(concat(queue, consumer_group, detail ->> 'was'), ' ') FROM queen.dlq_events()";
    assert_eq!(db.rows(audit).await, "q__QUEUE_MODE__running");
}

/// Regression: the audit log said that the message was cancelled.
#[queen_tests::on_parallel_engine]
async fn a_message_that_an_open_transaction_has_popped_is_not_cancelled() {
    let db = queue().await;
    db.push("q", "a b").await;
    assert_eq!(db.pop(POP).await.ids, "a");
    let consumer = db.session().await;
    consumer.run("BEGIN").await;
    assert_eq!(consumer.pop(POP).await.ids, "b");
    assert_eq!(cancel(&db, "b").await, "running");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq_events()").await, "0");
    consumer.run("ROLLBACK").await;
    assert_eq!(db.pop(POP).await.ids, "b");
}

#[queen_tests::on_parallel_engine]
async fn a_cancellation_can_be_rolled_back() {
    let db = queue().await;
    db.push("q", "a b c").await;
    db.run("BEGIN").await;
    assert_eq!(cancel(&db, "b").await, "cancelled");
    db.run("ROLLBACK").await;
    assert_eq!(db.pop("'q', batch => 9").await.ids, "a b c");
}

#[queen_tests::on_ordered_engine]
async fn messages_of_ordered_partitions_cannot_be_cancelled() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    let first = db.pop(POP).await;
    db.ack(&first, "a", "completed").await;
    assert_eq!(cancel(&db, "a").await, "done");
    let cancel_b = "SELECT queen.cancel('q', message_id) FROM queen.messages('q') WHERE transaction_id = 'b'";
    assert_eq!(db.sqlstate(cancel_b).await, "22023");
    assert_eq!(
        db.rows("SELECT queen.cancel('q', gen_random_uuid()), queen.cancel('no', gen_random_uuid())").await,
        "unknown|unknown"
    );
}

/// The message is stored much later than its id says, and has a transaction id of its own.
#[queen_tests::on_parallel_engine]
async fn messages_of_slow_transactions_can_be_cancelled() {
    let db = queue().await;
    db.run("BEGIN").await;
    let id = db.rows("SELECT message_id FROM queen.push('q', '1', transaction_id => 'a')").await;
    db.run("SELECT pg_sleep(0.05); COMMIT").await;
    assert_eq!(db.rows(&format!("SELECT queen.cancel('q', '{id}')")).await, "cancelled");
    db.run(r#"SELECT queen.configure('q', '{"retentionSeconds": 1}')"#).await;
    db.age("q", 5).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.transaction_id").await, "0");
}
