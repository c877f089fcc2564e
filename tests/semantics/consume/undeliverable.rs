//! Undeliverable messages: a pop files messages past their deadline, and those delivered too often, as dead letters.

use crate::support::{Db, quote};
use queen_tests::by_engine;
use serde_json::json;

/// Pushes messages with these ids in one call. The optional deadline is in seconds from now.
async fn push(db: &Db, queue: &str, messages: &[(&str, Option<i64>)]) {
    let mut items = Vec::new();
    for (id, deadline) in messages {
        let headers = match deadline {
            Some(seconds) => {
                let at = db
                    .rows(&format!(
                        "SELECT to_char((clock_timestamp() + make_interval(secs => {seconds})) AT TIME ZONE 'UTC', 'YYYY-MM-DD\"T\"HH24:MI:SS.US\"Z\"')"
                    ))
                    .await;
                json!({"x-deadline": at})
            }
            None => json!({"other": 1}),
        };
        items.push(json!({"queue": queue, "payload": 1, "transactionId": id, "headers": headers}));
    }
    db.run(&format!("SELECT queen.push_batch({})", quote(&json!(items).to_string()))).await;
}

/// Returns transaction id and reason of each dead letter.
async fn dead_letters(db: &Db) -> String {
    db.rows("SELECT string_agg(transaction_id || ' ' || reason, ', ' ORDER BY \"offset\") FROM queen.dlq()").await
}

/// Pops several times, and lets each lease expire without an acknowledgment.
async fn pop_without_ack(db: &Db, times: usize, arguments: &str) {
    for _ in 0..times {
        db.pop(arguments).await;
        db.expire_leases().await;
    }
}

const POP_ALL: &str = "'q', 'g', batch => 9, subscription_mode => 'all'";

#[queen_tests::on_both_engines]
async fn a_message_past_its_deadline_is_filed_and_the_next_one_delivered() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadlines": true}"#).await;
    push(&db, "q", &[("a", Some(-60)), ("b", Some(-1)), ("c", Some(3600)), ("d", None)]).await;
    let batch = db.pop(POP_ALL).await;
    assert_eq!((batch.ids.as_str(), batch.attempt), ("c d", 1));
    assert_eq!(dead_letters(&db).await, "a expired, b expired");
    assert_eq!(
        db.rows("SELECT DISTINCT error LIKE 'not delivered: the deadline 20%Z has passed', retry_count, consumer_group, failure_class, error_code FROM queen.dlq()").await,
        "t|0|g|expired|expired"
    );
    assert_eq!(db.ack_through(&batch, "d", "completed").await, "ok released");
    assert_eq!(db.cursor("q", "g").await, "3|0|f");
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn a_batch_ends_before_an_expired_message() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadlines": true}"#).await;
    push(&db, "q", &[("a", None), ("b", Some(-1)), ("c", None)]).await;
    let batch = db.pop(POP_ALL).await;
    assert_eq!(batch.ids, "a");
    assert_eq!(dead_letters(&db).await, "~", "b is filed only after a is settled");
    db.ack(&batch, "a", "completed").await;
    assert_eq!(db.pop(POP_ALL).await.ids, "c");
    assert_eq!(dead_letters(&db).await, "b expired");
}

#[queen_tests::on_both_engines]
async fn deadlines_apply_only_if_the_queue_enables_them() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadlines": false}"#).await;
    push(&db, "q", &[("a", Some(-60))]).await;
    db.run(r#"SELECT queen.push('q', '1', transaction_id => 'b', headers => '{"x-deadline": "soon"}')"#).await;
    assert_eq!(db.pop(POP_ALL).await.ids, "a b");
    db.expire_leases().await;
    db.configure("q", r#"{"deadlines": true}"#).await;
    // The invalid deadline of b, which was pushed before, is ignored.
    let batch = db.pop(POP_ALL).await;
    assert_eq!((batch.ids.as_str(), batch.attempt), ("b", 2));
    assert_eq!(dead_letters(&db).await, "a expired");
}

#[queen_tests::on_both_engines]
async fn an_invalid_deadline_is_refused_if_the_queue_enables_deadlines() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadlines": true}"#).await;
    let headers = r#"{"x-deadline": "soon"}"#;
    let item = format!(r#"{{"type":"push","queue":"q","payload":1,"headers":{headers}}}"#);
    for sql in [
        format!("SELECT queen.push('q', '1', headers => '{headers}')"),
        format!("SELECT queen.push_batch('[{item}]')"),
        format!("SELECT queen.push_batch_json('[{item}]')"),
    ] {
        let (state, message) = db.error(&sql).await;
        assert_eq!(state, "22007", "{message}");
        assert!(message.contains("x-deadline") && !message.contains("soon"), "{message}");
    }
    let response =
        db.rows(&format!("SELECT t ->> 'success', t ->> 'error' FROM queen.transaction('[{item}]') t")).await;
    assert!(response.starts_with("false|") && response.contains("x-deadline"), "{response}");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages()").await, "0");
    db.run(r#"SELECT queen.push('q', '1', headers => '{"x-deadline": null}')"#).await;
    assert_eq!(db.pop(POP_ALL).await.ids.len(), 36);
}

#[queen_tests::on_both_engines]
async fn one_pop_files_at_most_a_hundred_undeliverable_messages() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadlines": true}"#).await;
    let ids: Vec<String> = (0..230).map(|n| format!("m{n}")).collect();
    let mut messages: Vec<(&str, Option<i64>)> = ids.iter().map(|id| (id.as_str(), Some(-1))).collect();
    messages.push(("last", None));
    for chunk in messages.chunks(50) {
        push(&db, "q", chunk).await;
    }
    for (filed, popped) in [("100", ""), ("200", ""), ("230", "last")] {
        assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "t");
        // The batch size does not change the limit.
        let batch = db.pop("'q', 'g', batch => 1, subscription_mode => 'all'").await;
        assert_eq!(
            (db.rows("SELECT count(*) FROM queen.dead_letter_record").await, batch.ids.as_str()),
            (filed.to_owned(), popped)
        );
    }
}

#[queen_tests::on_both_engines]
async fn a_partition_with_only_expired_messages_is_settled() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadlines": true}"#).await;
    push(&db, "q", &[("a", Some(-1)), ("b", Some(-1))]).await;
    assert_eq!(db.pop(POP_ALL).await.ids, "");
    assert_eq!(dead_letters(&db).await, "a expired, b expired");
    assert_eq!(db.cursor("q", "g").await, "1|0|f");
    assert_eq!(db.rows("SELECT count(*) FROM queen.ready").await, "0");
    // Later messages are delivered.
    db.push("q", "c").await;
    assert_eq!(db.pop(POP_ALL).await.ids, "c");
}

#[queen_tests::on_both_engines]
async fn every_kind_of_pop_files_expired_messages() {
    for (arguments, leased) in [
        ("'q', 'g', partition => 'Default', subscription_mode => 'all'", true),
        ("'q', 'g', auto_ack => true, subscription_mode => 'all'", false),
        ("'q'", true),
    ] {
        let db = Db::new().await;
        db.configure("q", r#"{"deadlines": true}"#).await;
        push(&db, "q", &[("a", Some(-1)), ("b", None)]).await;
        let batch = db.pop(arguments).await;
        assert_eq!((batch.ids.as_str(), !batch.lease.is_empty()), ("b", leased), "{arguments}");
        assert_eq!(dead_letters(&db).await, "a expired", "{arguments}");
    }
}

#[queen_tests::on_both_engines]
async fn a_conflating_group_settles_older_messages_with_its_expired_newest_one() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadlines": true}"#).await;
    push(&db, "q", &[("a", None), ("b", Some(-1))]).await;
    let pop = "'q', 'g', subscription_mode => 'all', conflation => true";
    assert_eq!(db.pop(pop).await.ids, "");
    assert_eq!(dead_letters(&db).await, "b expired");
    assert_eq!(db.cursor("q", "g").await, "1|0|f");
}

#[queen_tests::on_both_engines]
async fn without_dead_letters_expired_messages_are_dropped() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadlines": true, "deadLetterQueue": false, "dlqAfterMaxRetries": false}"#).await;
    push(&db, "q", &[("a", Some(-1)), ("b", None)]).await;
    assert_eq!(db.pop(POP_ALL).await.ids, "b");
    assert_eq!(dead_letters(&db).await, "~");
}

#[queen_tests::on_both_engines]
async fn a_message_delivered_too_often_without_an_ack_is_filed() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxDeliveries": 2}"#).await;
    db.push("q", by_engine("a b", "a")).await;
    let one = "'q', 'g', subscription_mode => 'all'";
    pop_without_ack(&db, 2, one).await;
    if by_engine(false, true) {
        assert_eq!(db.pop(one).await.ids, "");
    }
    db.push_if_parallel("q", "b").await;
    let batch = db.pop(one).await;
    assert_eq!((batch.ids.as_str(), batch.attempt), ("b", 1));
    assert_eq!(
        db.rows("SELECT transaction_id, reason, error, retry_count, failure_class, attempts FROM queen.dlq()").await,
        "a|max_deliveries|delivered 2 times and never acknowledged|0|poison|2"
    );
    assert_eq!(db.cursor("q", "g").await, "0|0|t");
    db.verify().await;
}

#[queen_tests::on_ordered_engine]
async fn deliveries_are_counted_for_each_message_of_a_batch() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxDeliveries": 3}"#).await;
    db.push("q", "a b c").await;
    pop_without_ack(&db, 1, "'q', 'g', batch => 2, subscription_mode => 'all'").await;
    // The two come once with the third, and then each comes alone.
    pop_without_ack(&db, 3, "'q', 'g', batch => 3").await;
    let batch = db.pop(POP_ALL).await;
    assert_eq!((batch.ids.as_str(), batch.attempt), ("c", 2));
    assert_eq!(dead_letters(&db).await, "a max_deliveries, b max_deliveries");
}

#[queen_tests::on_both_engines]
async fn failures_count_as_deliveries() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    db.configure("q", r#"{"maxDeliveries": 2, "retryLimit": 100}"#).await;
    db.push("q", by_engine("a b", "a")).await;
    let one = "'q', 'g', subscription_mode => 'all'";
    let batch = db.pop(one).await;
    db.ack(&batch, "a", "failed").await;
    let batch = db.pop(one).await;
    assert_eq!(db.ack(&batch, "a", "completed").await, "ok released");
    db.push_if_parallel("q", "b").await;
    let batch = db.pop(one).await;
    db.ack(&batch, "b", "failed").await;
    pop_without_ack(&db, 1, one).await;
    assert_eq!(db.pop(one).await.ids, "");
    assert_eq!(db.rows("SELECT transaction_id, reason, retry_count FROM queen.dlq()").await, "b|max_deliveries|1");
    assert_eq!(db.cursor("q", "g").await, "1|0|f");
}

#[queen_tests::on_both_engines]
async fn a_conflating_group_counts_deliveries_for_each_newest_message() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxDeliveries": 2}"#).await;
    let pop = "'q', 'g', subscription_mode => 'all', conflation => true";
    db.push("q", "a").await;
    pop_without_ack(&db, 2, pop).await;
    db.push("q", "b").await;
    assert_eq!(db.pop(pop).await.ids, "b", "b is new and supersedes a");
    assert_eq!(dead_letters(&db).await, "~");
}

#[queen_tests::on_both_engines]
async fn a_rolled_back_pop_files_no_dead_letters() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxDeliveries": 1}"#).await;
    db.push("q", "a b").await;
    pop_without_ack(&db, 1, "'q', 'g', subscription_mode => 'all'").await;
    db.run("BEGIN").await;
    assert_eq!(db.pop_all("'q', 'g'").await, "b");
    db.run("ROLLBACK").await;
    assert_eq!(dead_letters(&db).await, "~");
    assert_eq!(db.pop_all("'q', 'g'").await, "b");
    assert_eq!(dead_letters(&db).await, "a max_deliveries");
}
