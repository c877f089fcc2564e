//! Retries: the pause after a failure, the time limit, and failures that are not retried.

use crate::support::{Batch, Db, quote};
use queen_tests::by_engine;

const BACKOFF: &str = r#"{"retryBackoff": "exponential", "retryDelay": 600000, "retryMaxDelay": 2000000, "retryJitter": 0, "retryLimit": 3}"#;

/// A subquery for the end of each pause. It is NULL for messages that need not wait.
const PAUSES: &str =
    "(SELECT gid, pid, seq, CASE WHEN not_before > now() THEN not_before END AS not_before FROM queen.cursor
                       UNION ALL SELECT gid, pid, 0, CASE WHEN lease_id IS NULL AND due_at > now() THEN due_at END
                                   FROM queen.delivery)";

/// Returns the remaining seconds of the pause in each partition, rounded to tens, or `~` if there is none.
async fn pause_seconds(db: &Db, queue: &str) -> String {
    db.rows(&format!(
        "SELECT round(extract(epoch FROM c.not_before - clock_timestamp()), -1)
           FROM (SELECT DISTINCT ON (c.gid, c.pid) c.* FROM {PAUSES} c JOIN queen.subscription s USING (gid)
                   JOIN queen.queue q ON q.qid = s.qid WHERE q.name = {} ORDER BY c.gid, c.pid, c.seq DESC) c",
        quote(queue)
    ))
    .await
}

/// Ends every pause now, and makes its messages available again.
async fn end_pauses(db: &Db) {
    db.run(
        "DO $$
         DECLARE c record; t timestamptz := clock_timestamp();
         BEGIN
           FOR c IN SELECT gid, pid, seq, not_before FROM queen.cursor WHERE not_before > t LOOP
             UPDATE queen.ready SET due_at = t WHERE gid = c.gid AND pid = c.pid AND due_at = c.not_before;
             UPDATE queen.cursor SET not_before = t WHERE gid = c.gid AND pid = c.pid AND seq = c.seq;
           END LOOP;
           UPDATE queen.ready SET due_at = t WHERE due_at > t AND pid IN (SELECT pid FROM queen.delivery);
           UPDATE queen.delivery SET due_at = t WHERE lease_id IS NULL;
         END $$",
    )
    .await;
}

/// Returns the seconds until each delivery hint is due, rounded to tens.
async fn hint_seconds(db: &Db) -> String {
    db.rows("SELECT round(extract(epoch FROM due_at - clock_timestamp()), -1) FROM queen.ready ORDER BY 1").await
}

/// Pops a message as group `g`. Panics if there is none.
async fn pop_one(db: &Db) -> Batch {
    let batch = db.pop("'q', 'g', subscription_mode => 'all'").await;
    assert_ne!(batch.ids, "", "a message must be available");
    batch
}

#[queen_tests::on_ordered_engine]
async fn the_pause_after_a_failure_doubles_up_to_the_maximum() {
    let db = Db::new().await;
    db.configure("q", BACKOFF).await;
    db.push("q", "a b").await;
    for seconds in ["600", "1200", "2000"] {
        let batch = pop_one(&db).await;
        assert_eq!(db.ack(&batch, "a", "failed").await, "ok released");
        assert_eq!(pause_seconds(&db, "q").await, seconds);
        assert_eq!(hint_seconds(&db).await, seconds, "one delivery hint, due at the end of the pause");
        // No pop finds the message, and a waiting client gets the time of the next delivery.
        assert_eq!(db.pop("'q', 'g'").await.ids, "");
        assert_eq!(db.pop("'q', 'g', partition => 'Default'").await.ids, "");
        assert_eq!(hint_seconds(&db).await, seconds);
        assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "f");
        let due = db.rows(r#"SELECT queen.due_json('[["q", "g"], ["q", "g", "Default"]]')"#).await;
        let due: Vec<i64> = serde_json::from_str(&due).expect("milliseconds");
        let expected = seconds.parse::<i64>().unwrap() * 1000;
        assert!(due.iter().all(|d| (expected - 5000..=expected).contains(d)), "{due:?}");
        end_pauses(&db).await;
        assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "t");
    }
    let batch = pop_one(&db).await;
    assert_eq!((batch.ids.as_str(), batch.attempt), ("a", 4));
    assert_eq!(db.ack(&batch, "a", "failed").await, "ok released dlq");
    assert_eq!(pause_seconds(&db, "q").await, "~", "there is no pause after a dead letter");
    assert_eq!(pop_one(&db).await.ids, "b");
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn other_partitions_and_groups_do_not_pause() {
    let db = Db::new().await;
    db.configure("q", BACKOFF).await;
    db.push_to("q", "one", "a").await;
    let batch = pop_one(&db).await;
    db.push_to("q", "two", "b").await;
    db.ack(&batch, "a", "failed").await;
    assert_eq!(pop_one(&db).await.ids, "b");
    assert_eq!(db.pop("'q', 'h', subscription_mode => 'all', partition => 'one'").await.ids, "a");
}

#[queen_tests::on_both_engines]
async fn a_fixed_pause_lasts_as_long_as_the_retry_delay() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryBackoff": "fixed", "retryDelay": 90000, "retryJitter": 0}"#).await;
    db.push("q", "a").await;
    for _ in 0..2 {
        let batch = pop_one(&db).await;
        db.ack(&batch, "a", "failed").await;
        assert_eq!(pause_seconds(&db, "q").await, "90");
        end_pauses(&db).await;
    }
    db.retry_at_once("q").await;
    let batch = pop_one(&db).await;
    db.ack(&batch, "a", "failed").await;
    assert_eq!(pause_seconds(&db, "q").await, "~");
    assert_eq!(pop_one(&db).await.ids, "a");
}

#[queen_tests::on_both_engines]
async fn jitter_spreads_pauses_around_the_configured_one() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryBackoff": "fixed", "retryDelay": 1000000, "retryJitter": 0.5}"#).await;
    let ids: Vec<String> = (0..24).map(|n| format!("m{n}")).collect();
    for id in &ids {
        db.push_to("q", id, id).await;
    }
    for _ in &ids {
        let batch = pop_one(&db).await;
        db.ack(&batch, &batch.ids, "failed").await;
    }
    let pauses = pause_seconds(&db, "q").await;
    let seconds: Vec<i64> = pauses.lines().map(|s| s.parse().unwrap()).collect();
    assert_eq!(seconds.len(), ids.len());
    assert!(seconds.iter().all(|s| (490..=1500).contains(s)), "{seconds:?}");
    // The probability that all 24 pauses are in the same half is 1 in 8 million.
    assert!(seconds.iter().any(|s| *s < 1000) && seconds.iter().any(|s| *s > 1000), "{seconds:?}");
}

#[queen_tests::on_ordered_engine]
async fn seek_and_completion_end_a_pause() {
    let db = Db::new().await;
    db.configure("q", BACKOFF).await;
    db.push("q", "a b c").await;
    let fail = async || {
        let batch = pop_one(&db).await;
        db.ack(&batch, &batch.ids, "failed").await;
        assert_ne!(pause_seconds(&db, "q").await, "~");
        batch
    };
    let batch = fail().await;
    // The message is completed during the pause, so the next one is available at once.
    assert_eq!(db.ack_without_lease(&batch, "a", "completed").await, "ok");
    assert_eq!(pause_seconds(&db, "q").await, "~");
    assert_eq!(hint_seconds(&db).await, "0");
    let batch = fail().await;
    assert_eq!(batch.ids, "b");
    db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    assert_eq!((pause_seconds(&db, "q").await, hint_seconds(&db).await), ("~".to_owned(), "0".to_owned()));
    let batch = pop_one(&db).await;
    assert_eq!((batch.ids.as_str(), batch.attempt), ("a", 1));
    db.run(&format!("SELECT queen.release('{}')", batch.lease)).await;
    assert_eq!(pause_seconds(&db, "q").await, "~");
    let batch = pop_one(&db).await;
    db.ack(&batch, "a", "retry").await;
    assert_eq!(pause_seconds(&db, "q").await, "~");
    assert_eq!(pop_one(&db).await.ids, "a");
}

#[queen_tests::on_both_engines]
async fn every_function_that_reports_a_failure_starts_the_pause() {
    let db = Db::new().await;
    let item = |b: &Batch| {
        format!(
            r#"{{"type":"ack","transactionId":"a","partitionId":"{}","leaseId":"{}","status":"failed","consumerGroup":"g"}}"#,
            b.partition_id, b.lease
        )
    };
    type SqlCall = Box<dyn Fn(&Batch) -> String>;
    let functions: [(&str, SqlCall); 6] = [
        ("ack", Box::new(|b| format!("SELECT queen.ack('{}', 'a', 'failed', 'g', '{}')", b.partition_id, b.lease))),
        ("nack", Box::new(|b| format!("SELECT queen.nack('{}', 'a')", b.lease))),
        ("ack_batch", Box::new(move |b| format!("SELECT queen.ack_batch('[{}]', 'g')", item(b)))),
        (
            "ack_many_json",
            Box::new(move |b| {
                format!(r#"SELECT queen.ack_many_json('[{{"consumerGroup":"g","acknowledgments":[{}]}}]')"#, item(b))
            }),
        ),
        ("transaction", Box::new(move |b| format!("SELECT queen.transaction('[{}]')", item(b)))),
        ("transaction_json", Box::new(move |b| format!("SELECT queen.transaction_json('[{}]')", item(b)))),
    ];
    for (function, call) in functions {
        let queue = format!("q.{function}");
        db.configure(&queue, BACKOFF).await;
        db.push(&queue, "a").await;
        let batch = db.pop(&format!("'{queue}', 'g', subscription_mode => 'all'")).await;
        db.run(&call(&batch)).await;
        assert_eq!(pause_seconds(&db, &queue).await, "600", "{function}");
    }
}

#[queen_tests::on_ordered_engine]
async fn a_message_pushed_during_a_pause_is_delivered_after_it() {
    let db = Db::new().await;
    db.configure("q", BACKOFF).await;
    db.push("q", "a").await;
    let batch = pop_one(&db).await;
    db.ack(&batch, "a", "failed").await;
    db.push("q", "b").await;
    assert_eq!(hint_seconds(&db).await, "600");
    assert_eq!(db.pop("'q', 'g', batch => 9").await.ids, "");
    end_pauses(&db).await;
    let batch = db.pop("'q', 'g', batch => 9").await;
    assert_eq!(batch.ids, "a b");
    db.run(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.ready").await, "0");
}

#[queen_tests::on_both_engines]
async fn after_max_elapsed_seconds_the_next_failure_is_final() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    db.configure("q", r#"{"maxElapsedSeconds": 60, "retryLimit": 100}"#).await;
    db.push("q", by_engine("a b", "a")).await;
    for _ in 0..2 {
        let batch = pop_one(&db).await;
        assert_eq!(db.ack(&batch, "a", "failed").await, "ok released");
    }
    let table = by_engine("cursor", "delivery");
    db.run(&format!("UPDATE queen.{table} SET failing_since = failing_since - interval '61 seconds'")).await;
    let batch = pop_one(&db).await;
    assert_eq!(db.ack(&batch, "a", "failed").await, "ok released dlq");
    assert_eq!(
        db.rows(
            "SELECT transaction_id, reason, retry_count, failed_at - first_failed_at > '1 minute' FROM queen.dlq()"
        )
        .await,
        "a|retries_exhausted|2|t"
    );
    db.push_if_parallel("q", "b").await;
    // The time starts again for the next message.
    let batch = pop_one(&db).await;
    assert_eq!(db.ack(&batch, "b", "failed").await, "ok released");
}

#[queen_tests::on_both_engines]
async fn failures_with_a_permanent_reason_or_class_are_not_retried() {
    let db = Db::new().await;
    db.configure("q", BACKOFF).await;
    for (error, reason, stored_reason) in [
        ("NULL", "'no_handler'", "no_handler"),
        ("NULL", "'decode_error'", "decode_error"),
        ("NULL", "'malformed_envelope'", "malformed_envelope"),
        ("NULL", "'fatal'", "fatal"),
        (r#"'{"class":"permanent","code":"E1"}'"#, "NULL", "fatal"),
        (r#"'{"class":"poison"}'"#, "NULL", "fatal"),
        (r#"'{"class":"malformed"}'"#, "NULL", "fatal"),
        (r#"'{"class":"expired"}'"#, "NULL", "fatal"),
        (r#"'{"class":"policy"}'"#, "NULL", "fatal"),
        ("NULL", r#"'{"class":"unknown","reason":"no_handler"}'"#, "no_handler"),
        ("NULL", "'expired'", "expired"),
    ] {
        db.push("q", "a").await;
        let batch = pop_one(&db).await;
        let result = db
            .rows(&format!(
                "SELECT success, dlq FROM queen.nack('{}', '{}', {error}, 'failed', {reason})",
                batch.lease, batch.ids
            ))
            .await;
        assert_eq!(result, "t|t", "{error} {reason}");
        assert_eq!(
            db.rows("SELECT reason, retry_count FROM queen.dlq(max_rows => 1)").await,
            format!("{stored_reason}|0")
        );
        db.run("SELECT queen.dlq_purge('q')").await;
        db.run("SELECT queen.seek('q', 'g', to_end => true)").await;
        db.configure("q", r#"{"dedupWindowSeconds": 0}"#).await;
    }
}

#[queen_tests::on_both_engines]
async fn the_queues_rules_decide_which_failures_are_retried_unless_the_consumer_does() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    db.configure(
        "q",
        r#"{"retryLimit": 50, "deadLetterRules": [{"pattern": "timeout", "class": "transient"},
            {"pattern": "no such account", "class": "permanent", "code": "ACCOUNT"}]}"#,
    )
    .await;
    db.push("q", "a").await;
    let nack = async |error: &str, status: &str, reason: &str| {
        let batch = pop_one(&db).await;
        db.rows(&format!("SELECT dlq FROM queen.nack('{}', 'a', '{error}', '{status}', {reason})", batch.lease)).await
    };
    for error in ["timeout: no such account", "something else", r#"{"class":"transient","message":"no such account"}"#]
    {
        assert_eq!(nack(error, "failed", "NULL").await, "f", "{error}");
    }
    assert_eq!(nack("no such account", "retry", "NULL").await, "f");
    assert_eq!(nack("no such account", "failed", "NULL").await, "t");
    assert_eq!(
        db.rows("SELECT reason, failure_class, error_code, retry_count, attempts FROM queen.dlq()").await,
        "fatal|permanent|ACCOUNT|3|4"
    );
}

#[queen_tests::on_both_engines]
async fn a_dead_letter_keeps_the_retry_policy_of_its_failure() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryLimit": 0, "retryBackoff": "fixed", "retryJitter": 0.5, "maxDeliveries": 9}"#).await;
    db.push("q", "a").await;
    let batch = pop_one(&db).await;
    db.ack(&batch, "a", "failed").await;
    db.configure("q", r#"{"retryLimit": 7}"#).await;
    assert_eq!(
        db.rows("SELECT retry_policy FROM queen.dlq()").await,
        r#"{"retryDelay": 1000, "retryLimit": 0, "retryJitter": 0.5, "retryBackoff": "fixed", "maxDeliveries": 9, "retryMaxDelay": 0, "maxElapsedSeconds": 0}"#
    );
}

#[queen_tests::on_both_engines]
async fn failures_with_other_reasons_and_classes_are_retried() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    db.configure("q", r#"{"retryLimit": 50}"#).await;
    db.push("q", "a").await;
    for (error, status, reason) in [
        ("NULL", "failed", "'timeout'"),
        ("'no_handler'", "failed", "NULL"),
        (r#"'{"class":"transient"}'"#, "failed", "NULL"),
        (r#"'{"class":"unknown"}'"#, "failed", "'retries_exhausted'"),
        ("NULL", "retry", "'no_handler'"),
    ] {
        let batch = pop_one(&db).await;
        let result = db
            .rows(&format!(
                "SELECT success, dlq FROM queen.nack('{}', 'a', {error}, '{status}', {reason})",
                batch.lease
            ))
            .await;
        assert_eq!(result, "t|f", "{error} {status} {reason}");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "0");
}

#[queen_tests::on_both_engines]
async fn without_dead_letters_a_permanent_failure_drops_the_message() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadLetterQueue": false, "dlqAfterMaxRetries": false}"#).await;
    db.push("q", "a b").await;
    let batch = pop_one(&db).await;
    let result = db
        .rows(&format!(
            "SELECT success, dlq, dropped FROM queen.nack('{}', 'a', NULL, 'failed', 'decode_error')",
            batch.lease
        ))
        .await;
    assert_eq!(result, "t|f|t");
    assert_eq!(pop_one(&db).await.ids, "b");
}

#[queen_tests::on_both_engines]
async fn a_failure_with_the_code_retries_exhausted_is_final_and_counts_as_exhausted() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryLimit": 50, "deadLetterTo": ".dead"}"#).await;
    db.push("q", "a").await;
    let batch = pop_one(&db).await;
    let reason = "max attempts (1) exhausted after attempt 1: timeout";
    let report = format!(r#"{{"class": "transient", "code": "retries_exhausted", "reason": "{reason}"}}"#);
    let nack = format!("queen.nack('{}', 'a', 'timeout', reason => '{report}')", batch.lease);
    assert_eq!(db.rows(&format!("SELECT success, dlq FROM {nack}")).await, "t|t");
    assert_eq!(
        db.rows("SELECT reason, failure_class, error_code, error FROM queen.dlq('q')").await,
        format!("{reason}|transient|retries_exhausted|timeout")
    );
    assert_eq!(db.rows("SELECT exhaustion_rate FROM queen.dlq_stats('q')").await, "1");
    assert_eq!(
        db.rows("SELECT headers ->> 'x-death-reason', headers ->> 'x-attempts' FROM queen.messages('q.dead')").await,
        format!("{reason}|1")
    );
}

#[queen_tests::on_both_engines]
async fn the_delay_of_a_dead_letter_does_not_pause_its_partition() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    let lease = pop_one(&db).await.lease;
    assert_eq!(
        db.rows(&format!("SELECT dlq FROM queen.nack('{lease}', 'a', 'no', 'dlq', delay => '1 hour')")).await,
        "t"
    );
    assert_eq!(pop_one(&db).await.ids, "b");
}

#[queen_tests::on_both_engines]
async fn a_delay_of_months_counts_the_days_of_the_following_months() {
    let db = Db::new().await;
    for months in 1..=6 {
        db.push_to("q", &months.to_string(), "a").await;
        let (lease, delay) = (pop_one(&db).await.lease, format!("interval '{months} months'"));
        let nack = format!("SELECT queen.nack('{lease}', 'a', delay => {delay})");
        let due = format!("max(not_before) BETWEEN now() + {delay} AND clock_timestamp() + {delay} + interval '1 min'");
        assert_eq!(
            db.rows(&format!("{nack}; SELECT {due} FROM {PAUSES} c")).await.lines().last(),
            Some("t"),
            "{delay}"
        );
    }
}
