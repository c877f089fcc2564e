//! The retry limit: which failures count, and what happens to the message when it is reached.

use crate::support::{Batch, Db, Preset};
use queen_tests::by_engine;

const QUEUE_MODE: &str = "__QUEUE_MODE__";

/// Pushes the messages a b c d to queue `q`, and leases them all.
async fn leased(db: &Db) -> Batch {
    db.push("q", "a b c d").await;
    db.pop("'q', batch => 4").await
}

#[queen_tests::on_ordered_engine]
async fn a_failed_message_is_redelivered_until_its_retries_are_used_up() {
    for (preset, after_two_failures) in [(Preset::Recommended, "a"), (Preset::QueenMq, "a b")] {
        let db = Db::new().await;
        db.create("q", preset).await;
        db.configure("q", r#"{"retryBackoff": "none", "retryLimit": 3}"#).await;
        db.push("q", "a b").await;
        for failures in 1..=3 {
            let batch = db.pop("'q', batch => 2").await;
            assert_eq!(batch.ids, if failures <= 2 { "a b" } else { after_two_failures });
            assert_eq!(db.ack(&batch, "a", "failed").await, "ok released");
            assert_eq!(db.cursor("q", QUEUE_MODE).await, format!("-1|{failures}|f"));
        }
        let batch = db.pop("'q', batch => 2").await;
        assert_eq!((batch.ids.as_str(), batch.attempt), (after_two_failures, 4));
        assert_eq!(db.ack(&batch, "a", "failed").await, "ok released dlq");
        assert_eq!(db.cursor("q", QUEUE_MODE).await, "0|0|f", "the next message has all its retries");
        assert_eq!(
            db.rows("SELECT transaction_id, retry_count, reason FROM queen.dlq()").await,
            "a|3|retries_exhausted"
        );
        assert_eq!(db.pop("'q', batch => 2").await.ids, "b");
    }
}

#[queen_tests::on_both_engines]
async fn with_a_retry_limit_of_zero_the_first_failure_is_final() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryLimit": 0}"#).await;
    let batch = leased(&db).await;
    assert_eq!(db.ack(&batch, "a", "failed").await, by_engine("ok released dlq", "ok dlq"));
    assert_eq!(db.rows("SELECT retry_count FROM queen.dlq()").await, "0");
}

#[queen_tests::on_ordered_engine]
async fn messages_completed_before_a_failure_are_not_redelivered() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    let batch = leased(&db).await;
    let verdicts = db.ack_all(&batch, &[("a", "completed"), ("b", "completed"), ("c", "failed")]).await;
    assert_eq!(verdicts, "ok released\nok released\nok released");
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "1|1|f");
    assert_eq!(db.pop("'q', batch => 9").await.ids, "c d");
}

#[queen_tests::on_ordered_engine]
async fn a_failure_alone_redelivers_the_messages_before_it() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    let batch = leased(&db).await;
    assert_eq!(db.ack(&batch, "c", "failed").await, "ok released");
    assert_eq!(db.pop("'q', batch => 9").await.ids, "a b c d");
}

#[queen_tests::on_ordered_engine]
async fn a_final_failure_completes_the_messages_before_it() {
    // The status `dlq`, no retries left, and no retries left without dead letters.
    for (options, status, verdict) in [
        (r#"{}"#, "dlq", "ok released dlq"),
        (r#"{"retryLimit": 0}"#, "failed", "ok released dlq"),
        (
            r#"{"retryLimit": 0, "deadLetterQueue": false, "dlqAfterMaxRetries": false}"#,
            "failed",
            "ok released dropped",
        ),
    ] {
        let db = Db::new().await;
        db.configure("q", options).await;
        let batch = leased(&db).await;
        assert_eq!(db.ack_as_queen_mq(&batch, "c", status).await, verdict);
        assert_eq!(db.cursor("q", QUEUE_MODE).await, "2|0|f");
        assert_eq!(db.pop("'q', batch => 9").await.ids, "d");
    }
}

#[queen_tests::on_both_engines]
async fn failed_messages_are_filed_if_either_option_is_on_and_status_dlq_always_files() {
    for (queue, dlq, after, files) in
        [("q1", true, true, true), ("q2", true, false, true), ("q3", false, true, true), ("q4", false, false, false)]
    {
        let db = Db::new().await;
        db.configure(
            queue,
            &format!(r#"{{"retryLimit": 0, "deadLetterQueue": {dlq}, "dlqAfterMaxRetries": {after}}}"#),
        )
        .await;
        db.push(queue, "a b").await;
        let batch = db.pop(&format!("'{queue}', batch => 2")).await;
        let expected = if files { "ok released dlq" } else { "ok released dropped" };
        let expected = by_engine(expected.to_owned(), expected.replace(" released", ""));
        assert_eq!(db.ack(&batch, "a", "failed").await, expected, "{queue}");
        db.run(&format!("SELECT queen.release('{}')", batch.lease)).await;
        let batch = db.pop(&format!("'{queue}', batch => 2")).await;
        assert_eq!(batch.ids, "b");
        assert_eq!(db.ack(&batch, "b", "dlq").await, "ok released dlq");
        let filed = db.rows("SELECT string_agg(transaction_id, ' ' ORDER BY \"offset\") FROM queen.dlq()").await;
        assert_eq!(filed, if files { "a b" } else { "b" }, "{queue}");
    }
}

#[queen_tests::on_both_engines]
async fn the_status_retry_uses_up_no_retries() {
    let db = Db::new().await;
    db.create_as_queen_mq("q").await;
    db.configure("q", r#"{"retryLimit": 1}"#).await;
    db.push("q", "a").await;
    for attempt in 1..=10 {
        let batch = db.pop("'q'").await;
        assert_eq!((batch.ids.as_str(), batch.attempt), ("a", by_engine(attempt, 1)));
        assert_eq!(db.ack(&batch, "a", "retry").await, "ok released");
    }
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "-1|0|f");
}

#[queen_tests::on_both_engines]
async fn expiry_release_renewal_and_status_retry_do_not_change_the_retry_count() {
    let db = Db::new().await;
    db.create_as_queen_mq("q").await;
    db.push("q", "a").await;
    let batch = db.pop("'q'").await;
    assert_eq!(db.ack(&batch, "a", "failed").await, "ok released");
    db.pop("'q'").await;
    db.expire_leases().await;
    let batch = db.pop("'q'").await;
    db.run(&format!("SELECT queen.renew_lease('{0}'); SELECT queen.release('{0}')", batch.lease)).await;
    let batch = db.pop("'q'").await;
    assert_eq!(db.ack(&batch, "a", "retry").await, "ok released");
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "-1|1|f");
    assert_eq!(db.pop("'q'").await.attempt, by_engine(5, 4));
}

#[queen_tests::on_ordered_engine]
async fn completing_the_last_message_ends_the_lease_and_resets_the_retry_count() {
    for (method, sql) in [
        (
            "with the lease",
            "SELECT queen.ack('<P>', 'a', lease_id => '<L>'); SELECT queen.ack('<P>', 'b', lease_id => '<L>')",
        ),
        (
            "without",
            r#"SELECT queen.ack_many_json('[{"acknowledgments":[{"partitionId":"<P>","transactionId":"b"}]}]')"#,
        ),
        ("the whole lease", "SELECT queen.ack_lease('<L>')"),
        (
            "a batch",
            r#"SELECT queen.ack_batch('[{"partitionId":"<P>","transactionId":"a","leaseId":"<L>"},{"partitionId":"<P>","transactionId":"b","leaseId":"<L>"}]')"#,
        ),
        (
            "a transaction",
            r#"SELECT queen.transaction('[{"type":"ack","partitionId":"<P>","transactionId":"a","leaseId":"<L>"},
                                         {"type":"ack","partitionId":"<P>","transactionId":"b","leaseId":"<L>"}]')"#,
        ),
    ] {
        let db = Db::new().await;
        db.retry_at_once("q").await;
        db.push("q", "a b").await;
        let batch = db.pop("'q', batch => 2").await;
        assert_eq!(db.ack(&batch, "a", "failed").await, "ok released");
        let batch = db.pop("'q', batch => 2").await;
        assert_eq!(db.cursor("q", QUEUE_MODE).await, "-1|1|t", "{method}");
        db.run(&sql.replace("<L>", &batch.lease).replace("<P>", &batch.partition_id)).await;
        assert_eq!(db.cursor("q", QUEUE_MODE).await, "1|0|f", "{method}");
        db.push("q", "c").await;
        assert_eq!(db.pop("'q'").await.attempt, 1, "{method}");
    }
}

#[queen_tests::on_ordered_engine]
async fn a_partial_completion_keeps_the_lease_and_the_retry_count() {
    let db = Db::new().await;
    db.create_as_queen_mq("q").await;
    let batch = leased(&db).await;
    assert_eq!(db.ack(&batch, "b", "failed").await, "ok released");
    let batch = db.pop("'q', batch => 4").await;
    assert_eq!(db.ack_through(&batch, "b", "completed").await, "ok");
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "1|1|t");
    assert_eq!(db.pop("'q', batch => 4").await.ids, "", "still leased");
}

#[queen_tests::on_both_engines]
async fn each_status_changes_cursor_and_retry_count_as_documented() {
    for (status, expected, cursor) in [
        ("'completed'", "ok released", "0|0|f"),
        ("'success'", "ok released", "0|0|f"),
        ("'acked'", "ok released", "0|0|f"),
        ("'ok'", "ok released", "0|0|f"),
        ("NULL", "ok released", "0|0|f"),
        ("'failed'", "ok released", "-1|1|f"),
        ("'retry'", "ok released", "-1|0|f"),
        ("'dlq'", "ok released dlq", "0|0|f"),
    ] {
        let db = Db::new().await;
        db.push("q", "a").await;
        let batch = db.pop("'q'").await;
        let verdict = db
            .rows(&format!(
                "SELECT {} FROM queen.ack('{}', 'a', {status}, lease_id => '{}') a",
                crate::support::verdict_columns("a"),
                batch.partition_id,
                batch.lease
            ))
            .await;
        assert_eq!(verdict, expected, "{status}");
        assert_eq!(db.cursor("q", QUEUE_MODE).await, cursor, "{status}");
    }
}

#[queen_tests::on_both_engines]
async fn a_rolled_back_ack_has_no_effect() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryLimit": 0}"#).await;
    let batch = leased(&db).await;
    for status in ["completed", "failed", "retry", "dlq"] {
        db.run("BEGIN").await;
        assert!(db.ack_through(&batch, "d", status).await.starts_with("ok released"));
        db.run("ROLLBACK").await;
        assert_eq!(db.cursor("q", QUEUE_MODE).await, "-1|0|t", "{status}");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "0");
    assert_eq!(db.ack_through(&batch, "d", "completed").await, "ok released");
}
