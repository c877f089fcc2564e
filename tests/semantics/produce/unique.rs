//! `push(..., unique_until)`: a transaction id can be used again when its message is settled or started.

use crate::support::{Db, quote};
use queen_tests::shared_cluster;

/// Pushes the transaction id `key`. Returns the status, and the message that has prevented the push.
async fn push(db: &Db, until: &str, payload: u32) -> String {
    let call = format!("queen.push('q', '{payload}', transaction_id => 'key', unique_until => {})", quote(until));
    let original = "(SELECT payload FROM queen.messages('q') m WHERE m.message_id = p.message_id)";
    db.rows(&format!("SELECT status, {original} FROM {call} p")).await
}

const POP: &str = "'q', 'g', subscription_mode => 'all'";

async fn queue() -> Db {
    let db = Db::new().await;
    db.configure("q", r#"{"retryLimit": 1, "retryBackoff": "none"}"#).await;
    db
}

#[queen_tests::on_both_engines]
async fn a_message_is_unique_until_it_is_settled() {
    let db = queue().await;
    assert_eq!(push(&db, "settled", 1).await, "queued|~");
    assert_eq!(push(&db, "settled", 2).await, "duplicate|1", "the message waits");
    let first = db.pop(POP).await;
    assert_eq!(push(&db, "settled", 3).await, "duplicate|1", "the message is being processed");
    db.ack(&first, "key", "failed").await;
    assert_eq!(push(&db, "settled", 4).await, "duplicate|1", "the message is tried again");
    let again = db.pop(POP).await;
    assert_eq!(db.ack(&again, "key", "failed").await, "ok released dlq");
    assert_eq!(push(&db, "settled", 5).await, "queued|~", "the message is a dead letter");
    assert_eq!(push(&db, "settled", 6).await, "duplicate|5");
    let second = db.pop(POP).await;
    db.ack(&second, "key", "completed").await;
    assert_eq!(push(&db, "settled", 7).await, "queued|~", "the message is completed");
    // Only the newest message is found by its transaction id, so the search stays fast. The one before has a mark.
    assert_eq!(db.offsets_listed_for("key").await, "-2\n2");
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn every_group_must_settle_a_unique_message() {
    let db = queue().await;
    push(&db, "settled", 1).await;
    let batches = [db.pop("'q', subscription_mode => 'all'").await, db.pop(POP).await];
    for batch in &batches {
        assert_eq!(push(&db, "settled", 2).await, "duplicate|1");
        db.ack(batch, "key", "completed").await;
    }
    assert_eq!(push(&db, "settled", 3).await, "queued|~");
}

/// Regression: such a group kept the transaction id in use, because it never settled the message.
#[queen_tests::on_both_engines]
async fn groups_that_pop_only_other_partitions_do_not_keep_a_message_unique() {
    let db = queue().await;
    db.push_to("q", "other", "a").await;
    let elsewhere = db.pop("'q', 'elsewhere', partition => 'other', subscription_mode => 'all'").await;
    assert_eq!(elsewhere.ids, "a");
    assert_eq!(push(&db, "settled", 1).await, "queued|~");
    db.pop("'q', 'later', partition => 'other'").await;
    assert_eq!(push(&db, "settled", 2).await, "duplicate|1", "no group reads the partition yet");
    let pop = |group: &str| format!("'q', '{group}', partition => 'Default', subscription_mode => 'all'");
    let batch = db.pop(&pop("g")).await;
    assert_eq!(push(&db, "settled", 3).await, "duplicate|1", "the message is being processed");
    db.ack(&batch, "key", "completed").await;
    assert_eq!(push(&db, "settled", 4).await, "queued|~", "the message is completed");

    // The first pop of a group counts even before its transaction has committed.
    let batch = db.pop(&pop("g")).await;
    db.ack(&batch, "key", "completed").await;
    let late = db.session().await;
    late.run("BEGIN").await;
    assert_eq!(late.pop(&pop("late")).await.ids, "key");
    assert_eq!(push(&db, "settled", 5).await, "duplicate|4", "the group late has not completed it");
    late.run("ROLLBACK").await;
    assert_eq!(push(&db, "settled", 6).await, "queued|~");
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn a_message_is_unique_until_it_is_started() {
    let db = queue().await;
    assert_eq!(push(&db, "started", 1).await, "queued|~");
    assert_eq!(push(&db, "started", 2).await, "duplicate|1");
    let first = db.pop(POP).await;
    assert_eq!(push(&db, "started", 3).await, "queued|~");
    assert_eq!(push(&db, "started", 4).await, "duplicate|3", "one more message waits");
    db.ack(&first, "key", "completed").await;
    assert_eq!(push(&db, "started", 5).await, "duplicate|3");
    assert_eq!(db.rows("SELECT payload FROM queen.messages('q')").await, "3\n1");
}

#[queen_tests::on_both_engines]
async fn the_argument_unique_until_is_checked() {
    let db = Db::new().await;
    for arguments in [
        "transaction_id => 'a', unique_until => 'done'",
        "unique_until => 'settled'",
        "transaction_id => 'a', unique_until => 'settled', delay => '1 s'",
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.push('q', '1', {arguments})")).await, "22023", "{arguments}");
    }
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn pushes_at_the_same_time_store_one_unique_message() {
    let db = queue().await;
    let pushes = (0..32).map(|_| {
        let (cluster, name) = (shared_cluster(), db.name.clone());
        tokio::spawn(async move {
            let push = "SELECT queen.push('q', '1', transaction_id => 'key', unique_until => 'settled')";
            cluster.client(&name).await.simple_query(push).await.unwrap();
        })
    });
    for push in pushes.collect::<Vec<_>>() {
        push.await.unwrap();
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q')").await, "1");
}

/// Schedules a unique message, and lets it become due.
async fn push_for_later(db: &Db, payload: u32) {
    let arguments = "transaction_id => 'key', unique_until => 'settled', timer_key => 'key', delay => '1 day'";
    db.run(&format!("SELECT queen.run_now('q', message_id) FROM queen.push('q', '{payload}', {arguments})")).await;
    db.run("CALL queen.run_timers()").await;
}

#[queen_tests::on_both_engines]
async fn a_scheduled_message_holds_its_key_once_it_is_stored() {
    let db = queue().await;
    let stored =
        async || db.rows(r#"SELECT string_agg(payload::text, ' ' ORDER BY "offset") FROM queen.messages('q')"#).await;
    push_for_later(&db, 1).await;
    assert_eq!(push(&db, "settled", 9).await, "duplicate|1");
    push_for_later(&db, 1).await;
    assert_eq!(stored().await, "1");
    // The first one has started, so it may have missed the change that the next one stands for.
    db.pop(POP).await;
    for payload in [1, 1, 2, 1] {
        push_for_later(&db, payload).await;
    }
    assert_eq!(stored().await, "1 1 2 1");
    for (headers, expected) in
        [(r#"{"traceparent": "another"}"#, "1 1 2 1"), (r#"{"x-deadline": "2999-01-01T00:00:00Z"}"#, "1 1 2 1 1")]
    {
        let arguments = "transaction_id => 'key', unique_until => 'settled', timer_key => 'key', delay => '0'";
        db.run(&format!("SELECT queen.push('q', '1', headers => '{headers}', {arguments})")).await;
        db.run("CALL queen.run_timers()").await;
        assert_eq!(stored().await, expected);
    }
    db.verify().await;
}

#[tokio::test]
async fn a_push_can_learn_that_its_key_belongs_to_another_type_of_job() {
    let db = queue().await;
    let push = async |job: &str, more: &str| {
        let item = format!(
            r#"{{"queue": "q", "payload": {{"job_type": "{job}"}}, "transactionId": "42", "uniqueUntil": "settled",
                 "checkJobType": true {more}}}"#
        );
        db.rows(&format!("SELECT status FROM queen.push_items('[{item}]')")).await
    };
    db.run("BEGIN").await;
    assert_eq!(push("welcome", "").await, "queued");
    for end in ["COMMIT", "SELECT"] {
        assert_eq!(push("welcome", "").await, "duplicate");
        assert_eq!(push("invoice", "").await, "duplicate_of_other_type");
        db.run(end).await;
    }
    let later = r#", "timerKey": "42", "delaySeconds": 999"#;
    for (job, status) in [("welcome", "scheduled"), ("welcome", "rescheduled"), ("invoice", "replaced_other_type")] {
        assert_eq!(push(job, later).await, status);
    }
}
