//! Deduplication: a partition stores a transaction id once within the queue's deduplication window.

use crate::support::Db;

const PUSH_A: &str = "SELECT status FROM queen.push('q', '1', transaction_id => 'a')";

/// Pushes transaction id `a` again. Returns the status, and whether the returned message id is `original`.
async fn push_a_again(db: &Db, original: &str) -> String {
    let response = db.rows("SELECT status, message_id FROM queen.push('q', '2', transaction_id => 'a')").await;
    let (status, id) = response.split_once('|').unwrap();
    format!("{status} {}", id == original)
}

#[tokio::test]
async fn every_push_function_returns_the_original_of_a_duplicate() {
    let db = Db::new().await;
    let original = db.rows("SELECT message_id FROM queen.push('q', '1', transaction_id => 'a')").await;
    let place = db.rows("SELECT message_id, partition_id, \"offset\" FROM queen.messages('q')").await;
    assert!(place.starts_with(&original));
    for call in [
        "queen.push('q', '2', transaction_id => 'a')",
        "queen.push_many('q', ARRAY['2']::jsonb[], transaction_ids => ARRAY['a'])",
        r#"queen.push_batch('[{"queue":"q","payload":2,"transactionId":"a"}]')"#,
        r#"queen.push_items('[{"queue":"q","payload":2,"transactionId":"a"}]')"#,
    ] {
        let result = db.rows(&format!("SELECT status, message_id, partition_id, \"offset\" FROM {call}")).await;
        assert_eq!(result, format!("duplicate|{place}"), "{call}");
    }
    assert_eq!(db.rows("SELECT payload FROM queen.messages('q')").await, "1", "the first message is kept");
}

#[tokio::test]
async fn the_same_id_in_another_partition_or_queue_is_another_message() {
    let db = Db::new().await;
    db.push_to("q", "p1", "a").await;
    db.push_to("q", "p2", "a").await;
    db.push_to("r", "p1", "a").await;
    assert_eq!(db.stored_ids("q").await, "a a");
    assert_eq!(db.stored_ids("r").await, "a");
}

#[tokio::test]
async fn transaction_ids_are_compared_by_bytes() {
    let db = Db::new().await;
    // The last two look the same: one is a single character, the other has a combining accent.
    db.push("q", "a A a. \u{e9} e\u{301}").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q')").await, "5");
}

#[tokio::test]
async fn an_id_is_a_duplicate_only_within_the_window() {
    let db = Db::new().await;
    db.configure("q", r#"{"dedupWindowSeconds": 100}"#).await;
    let original = db.rows("SELECT message_id FROM queen.push('q', '1', transaction_id => 'a')").await;
    db.age("q", 95).await;
    assert_eq!(push_a_again(&db, &original).await, "duplicate true");
    db.age("q", 6).await;
    assert_eq!(push_a_again(&db, &original).await, "queued false");
    assert_eq!(db.stored_ids("q").await, "a a");
}

#[tokio::test]
async fn a_duplicate_returns_the_newest_message_with_its_id() {
    let db = Db::new().await;
    db.configure("q", r#"{"dedupWindowSeconds": 100}"#).await;
    db.push("q", "a").await;
    db.age("q", 101).await;
    let second = db.rows("SELECT message_id FROM queen.push('q', '1', transaction_id => 'a')").await;
    assert_eq!(push_a_again(&db, &second).await, "duplicate true");
}

#[tokio::test]
async fn a_changed_window_applies_to_stored_messages() {
    let db = Db::new().await;
    db.push("q", "a").await;
    db.age("q", 50).await;
    db.configure("q", r#"{"dedupWindowSeconds": 49}"#).await;
    db.run("BEGIN").await;
    assert_eq!(db.rows(PUSH_A).await, "queued");
    db.run("ROLLBACK").await;
    db.configure("q", r#"{"dedupWindowSeconds": 5000}"#).await;
    assert_eq!(db.rows(PUSH_A).await, "duplicate");
}

#[tokio::test]
async fn the_default_window_is_an_hour() {
    let db = Db::new().await;
    db.push("q", "a").await;
    db.age("q", 3590).await;
    assert_eq!(db.rows(PUSH_A).await, "duplicate");
    db.age("q", 11).await;
    assert_eq!(db.rows(PUSH_A).await, "queued");
}

#[tokio::test]
async fn a_window_of_zero_stores_every_push() {
    let db = Db::new().await;
    db.configure("q", r#"{"dedupWindowSeconds": 0}"#).await;
    db.push("q", "a").await;
    db.push("q", "a").await;
    db.run(r#"SELECT queen.push_batch('[{"queue":"q","payload":2,"transactionId":"a"}]')"#).await;
    assert_eq!(db.stored_ids("q").await, "a a a");
}

#[tokio::test]
async fn repeated_ids_in_one_call_are_duplicates_even_with_window_zero() {
    let db = Db::new().await;
    db.configure("off", r#"{"dedupWindowSeconds": 0}"#).await;
    for queue in ["on", "off"] {
        let response = db
            .rows(&format!(
                r#"SELECT r.status, r."offset", r.message_id = first_value(r.message_id) OVER (ORDER BY r.index)
                     FROM queen.push_batch('[{{"queue":"{queue}","payload":1,"transactionId":"a"}},
                         {{"queue":"{queue}","payload":2,"transactionId":"b"}},
                         {{"queue":"{queue}","payload":3,"transactionId":"a"}}]') r ORDER BY r.index"#
            ))
            .await;
        assert_eq!(response, "queued|0|t\nqueued|1|f\nduplicate|0|t", "{queue}");
        db.push(queue, "c d c").await;
        assert_eq!(db.stored_ids(queue).await, "a b c d", "{queue}");
        let payloads = db
            .rows(&format!("SELECT string_agg(payload_text, ' ' ORDER BY \"offset\") FROM queen.messages('{queue}')"))
            .await;
        assert_eq!(payloads, "1 2 0 1", "{queue}");
    }
}

#[tokio::test]
async fn repeated_ids_in_one_transaction_are_duplicates_even_with_window_zero() {
    let db = Db::new().await;
    db.configure("off", r#"{"dedupWindowSeconds": 0}"#).await;
    for queue in ["on", "off"] {
        db.run("BEGIN").await;
        let push = format!("SELECT status, message_id FROM queen.push('{queue}', '1', transaction_id => 'a')");
        let first = db.rows(&push).await;
        let second = db.rows(&push).await;
        assert_eq!(second, first.replace("queued", "duplicate"), "{queue}");
        db.run("COMMIT").await;
        assert_eq!(db.stored_ids(queue).await, "a", "{queue}");
    }
}

/// Regression: after a flush or a push_batch, the transaction no longer knew the ids that it had pushed.
#[tokio::test]
async fn repeated_ids_in_one_transaction_are_duplicates_after_flush_and_push_batch() {
    let db = Db::new().await;
    db.configure("off", r#"{"dedupWindowSeconds": 0}"#).await;
    for queue in ["on", "off"] {
        let push = format!("SELECT status FROM queen.push('{queue}', '1', transaction_id => 'a')");
        let batch = format!(
            r#"SELECT status FROM queen.push_batch('[{{"queue":"{queue}","payload":1,"transactionId":"b"}}]')"#
        );
        db.run("BEGIN").await;
        assert_eq!(db.rows(&push).await, "queued");
        assert_eq!(db.rows("SELECT queen.flush()").await, "1");
        assert_eq!(db.rows(&push).await, "duplicate", "{queue}");
        assert_eq!(db.rows(&batch).await, "queued");
        assert_eq!(db.rows(&batch).await, "duplicate", "{queue}");
        db.run("COMMIT").await;
        assert_eq!(db.stored_ids(queue).await, "a b", "{queue}");
    }
}

#[tokio::test]
async fn push_and_push_batch_of_one_transaction_find_each_others_ids() {
    let db = Db::new().await;
    db.run("BEGIN; SELECT queen.push('q', '1', transaction_id => 'a')").await;
    db.run(r#"SELECT queen.push_batch('[{"queue":"q","payload":2,"transactionId":"a"}]'); COMMIT"#).await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q')").await, "1");
}

#[tokio::test]
async fn the_id_of_a_rolled_back_push_can_be_used_again() {
    let db = Db::new().await;
    db.run("BEGIN; SELECT queen.push('q', '1', transaction_id => 'a'); ROLLBACK").await;
    assert_eq!(db.rows(PUSH_A).await, "queued");
    db.run("BEGIN; SAVEPOINT s; SELECT queen.push('q', '1', transaction_id => 'b'); ROLLBACK TO s").await;
    let again = db.rows("SELECT status FROM queen.push('q', '1', transaction_id => 'b')").await;
    assert_eq!(again, "queued");
    db.run("COMMIT").await;
    assert_eq!(db.stored_ids("q").await, "a b");
}

#[queen_tests::on_both_engines]
async fn a_duplicate_found_at_commit_is_dropped_without_an_error_and_counted() {
    let db = Db::new().await;
    let other = db.session().await;
    db.run("BEGIN; SELECT queen.push('q', '1', transaction_id => 'a'), queen.push('q', '1', transaction_id => 'b')")
        .await;
    other.run("SELECT queen.push('q', '2', transaction_id => 'a')").await;
    db.run("COMMIT").await;
    assert_eq!(db.stored_ids("q").await, "a b");
    assert_eq!(db.rows("SELECT payload FROM queen.messages('q') WHERE transaction_id = 'a'").await, "2");
    let counted = "SELECT queue, duplicates_dropped FROM queen.queues ORDER BY queue";
    db.configure("other", "{}").await;
    assert_eq!(db.rows(counted).await, "other|0\nq|1");
    // Maintenance keeps the count.
    db.run("BEGIN; SELECT queen.push('q', '1', transaction_id => 'c')").await;
    other.push("q", "c").await;
    db.run("COMMIT; SELECT queen.maintain()").await;
    assert_eq!(db.rows(counted).await, "other|0\nq|2");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dropped_duplicate").await, "1");
}

#[tokio::test]
async fn an_explicit_id_equal_to_a_stored_message_id_is_a_duplicate_of_that_message() {
    let db = Db::new().await;
    let id = db.rows("SELECT message_id FROM queen.push('q', '1')").await;
    let result =
        db.rows(&format!("SELECT status, message_id FROM queen.push('q', '1', transaction_id => '{id}')")).await;
    assert_eq!(result, format!("duplicate|{id}"));
    // If a message is stored long after its id was created, the time in the id does not lead to the message.
    db.run("BEGIN").await;
    let late = db.rows("SELECT message_id FROM queen.push('q', '1')").await;
    db.run("SELECT pg_sleep(0.05); COMMIT").await;
    let result = db
        .rows(&format!(
            r#"SELECT status, message_id FROM queen.push_batch('[{{"queue":"q","payload":1,"transactionId":"{late}"}}]')"#
        ))
        .await;
    assert_eq!(result, format!("duplicate|{late}"));
}

#[queen_tests::on_both_engines]
async fn the_id_of_a_consumed_message_is_still_a_duplicate() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let batch = db.pop("'q'").await;
    assert_eq!(db.ack(&batch, "a", "completed").await, "ok released");
    assert_eq!(db.rows(PUSH_A).await, "duplicate");
}

#[queen_tests::on_both_engines]
async fn the_id_of_a_message_removed_by_retention_can_be_used_again() {
    let db = Db::new().await;
    db.configure("q", r#"{"retentionEnabled": true, "retentionSeconds": 10, "dedupWindowSeconds": 1000}"#).await;
    db.push("q", "a").await;
    db.age("q", 11).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows(PUSH_A).await, "queued");
    assert_eq!(db.offsets_listed_for("a").await, "1", "retention removed the old id with its segment");
}

const MONTH_WINDOW: &str = r#"{"dedupWindowSeconds": 2592000}"#;

#[tokio::test]
async fn the_default_retention_does_not_end_a_longer_window() {
    let db = Db::new().await;
    db.configure("q", MONTH_WINDOW).await;
    db.push("q", "a").await;
    db.run("SELECT queen.pop('q', auto_ack => true)").await;
    for (days, status) in [(29, "duplicate"), (2, "queued")] {
        db.run(&format!("SELECT pg_sleep({days} * 86400)")).await;
        db.run("SELECT queen.maintain()").await;
        assert_eq!(db.stored_ids("q").await == "a", status == "duplicate");
        assert_eq!(db.rows(PUSH_A).await, status);
    }
}

#[tokio::test]
async fn a_long_window_raises_only_a_retention_that_is_a_default() {
    let db = Db::new().await;
    let window = format!("configure('q', '{MONTH_WINDOW}')");
    let window_over_http = format!("configure_json('q', '{MONTH_WINDOW}')");
    let worker = r#"declare_jobs('q', 'g', '{"keepSeconds": 604800}')"#;
    for (calls, seconds) in [
        (&["configure('q')", &window][..], "2592000"),
        (&[&window_over_http, worker], "2592000"),
        (&["configure_json('q', '{}')", worker, &window], "2592000"),
        (&[&window_over_http], "0"),
        (&[r#"configure('q', '{"dedupWindowSeconds": 86400}')"#], "604800"),
        (&[r#"configure('q', '{"completedRetentionSeconds": 604800}')"#, &window], "604800"),
        (&[&window, r#"declare_jobs('q', 'g', '{"setKeepSeconds": 60}')"#], "60"),
    ] {
        db.run("BEGIN").await;
        for call in calls {
            db.run(&format!("SELECT queen.{call}")).await;
        }
        assert_eq!(db.options("q", "completedRetentionSeconds").await, seconds, "{calls:?}");
        db.run("ROLLBACK").await;
    }
}

#[tokio::test]
async fn the_retention_that_the_checkup_advises_keeps_the_window() {
    let db = Db::new().await;
    db.run(&format!("SELECT queen.configure_json('q', '{MONTH_WINDOW}')")).await;
    db.run(&db.rows("SELECT statement FROM queen.checkup() WHERE kind = 'no_retention'").await).await;
    assert_eq!(db.options("q", "completedRetentionSeconds").await, "2592000");
}
