//! When a group counts as behind, and the reason that the status gives.

use crate::inspect::job_lists::{POP, fail};
use crate::support::Db;
use std::time::Duration;

const ALARMS: &str =
    "SELECT a ->> 'kind', a ->> 'count', a ->> 'reason' FROM json_array_elements(queen.status() -> 'attention') a";

/// Returns `due`, `reason` and `workers` of the only group, in which the status and the queue's page must agree.
async fn shown(db: &Db) -> String {
    let of = |list: &str| {
        format!("SELECT g ->> 'due', g ->> 'reason', g ->> 'workers' FROM json_array_elements({list} -> 'groups') g")
    };
    let status = db.rows(&of("queen.status()")).await;
    assert_eq!(db.rows(&of("queen.queue_status('q')")).await, status);
    status
}

/// Creates the group `g` without any call of a consumer, and pushes messages that have waited for six minutes.
async fn with_backlog(options: &str) -> Db {
    let db = Db::new().await;
    db.configure("q", options).await;
    db.run(
        "INSERT INTO queen.subscription (qid, name, registered, mode, start_at, created_at)
         SELECT qid, 'g', true, 'all', '-infinity', now() FROM queen.queue",
    )
    .await;
    db.push("q", "a b c").await;
    db.age("q", 360).await;
    db
}

#[queen_tests::on_both_engines]
async fn a_job_that_runs_long_or_rests_raises_no_alarm() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let popped = db.pop(POP).await;
    db.age("q", 360).await;
    assert_eq!((db.rows(ALARMS).await, shown(&db).await), (String::new(), "0|~|0".into()));
    fail(&db, &popped, "").await;
    assert_eq!((db.rows(ALARMS).await, shown(&db).await), (String::new(), "0|retry_pause|0".into()));
    // A retry is late from the end of its pause, and not from its push.
    let end_pause = |seconds| {
        let end = format!("now() - interval '{seconds} s'");
        format!("UPDATE queen.delivery SET due_at = {end}; UPDATE queen.cursor SET not_before = {end}")
    };
    db.run(&end_pause(1)).await;
    assert_eq!(db.rows(ALARMS).await, "");
    db.run(&end_pause(301)).await;
    assert!(db.rows(ALARMS).await.starts_with("behind|1|"));
}

#[queen_tests::on_both_engines]
async fn messages_that_are_given_back_are_due_from_then_on() {
    let (db, clock) = Db::with_clock().await;
    for (way, ids, expected) in
        [("lease", "a b", "2|2"), ("expiry", "a b", "2|2"), ("retry", "a", "1|2"), ("failed", "a", "1|2")]
    {
        let queue = way;
        db.create_as_queen_mq(queue).await;
        db.push(queue, ids).await;
        db.retry_at_once(queue).await;
        let batch = db.pop(&format!("'{queue}', 'g', 2, lease_seconds => 3600, subscription_mode => 'all'")).await;
        clock.advance(Duration::from_secs(3000));
        match way {
            "lease" => db.run(&format!("SELECT queen.release('{}')", batch.lease)).await,
            "expiry" => clock.advance(Duration::from_secs(600)),
            status => _ = db.ack(&batch, "a", status).await,
        }
        clock.advance(Duration::from_secs(120));
        let minutes = "round(extract(epoch FROM clock_timestamp() - due_since) / 60)";
        let due = format!("SELECT due, {minutes} FROM queen.depths() WHERE queue = '{queue}' AND consumer_group = 'g'");
        assert_eq!(db.rows(&due).await, expected, "{way}");
    }
}

#[queen_tests::on_both_engines]
async fn a_message_behind_a_released_one_stays_due_from_its_push() {
    let db = with_backlog("{}").await;
    db.run("SELECT queen.release(lease_id) FROM queen.pop('q', 'g', 1)").await;
    let due = "SELECT due, due_since < now() - interval '5 min' FROM queen.depths() WHERE consumer_group = 'g'";
    assert_eq!(db.rows(due).await, "3|t");
}

#[queen_tests::on_both_engines]
async fn a_message_within_the_delay_of_its_queue_is_not_due() {
    let db = with_backlog(r#"{"delayedProcessing": 3600}"#).await;
    assert_eq!((db.rows(ALARMS).await, shown(&db).await), (String::new(), "0|~|0".into()));
    db.age("q", 3600).await;
    db.push("q", "d").await;
    assert_eq!(db.rows(ALARMS).await, "behind|3|no_worker");
}

#[queen_tests::on_both_engines]
async fn a_group_has_no_worker_only_without_any_sign_of_one() {
    let db = with_backlog("{}").await;
    assert_eq!(db.rows(ALARMS).await, "behind|3|no_worker");
    db.run("SELECT queen.report_worker('w', 'other', '{q}'), queen.report_worker('w', 'g', '{other}')").await;
    assert_eq!(shown(&db).await, "3|no_worker|0");
    // Keep the report fresh, however slow the machine is.
    db.run("SELECT queen.report_worker('w', 'g', '{q}'); UPDATE queen.worker_report SET seen_at = now() + '1 hour'")
        .await;
    assert_eq!(shown(&db).await, "3|slow|1");
    db.run(r#"SELECT queen.report_worker('w', 'g', '{q}', '{"stopped": true}')"#).await;
    assert_eq!(shown(&db).await, "3|no_worker|0");
    // This consumer leaves neither a report nor a lease.
    let pop = format!("SELECT FROM queen.pop({POP}, auto_ack => true); {ALARMS}");
    assert_eq!(db.rows(&pop).await.trim(), "behind|2|slow");
    db.run("SELECT queen.pause_group('q', 'g')").await;
    assert_eq!(shown(&db).await, "2|paused|0");
}

#[queen_tests::on_ordered_engine]
async fn messages_behind_a_lease_or_a_pause_are_late() {
    let db = with_backlog(r#"{"concurrency": 1}"#).await;
    let popped = db.pop(POP).await;
    assert_eq!(db.rows(ALARMS).await, "behind|2|slow");
    fail(&db, &popped, "").await;
    assert_eq!(db.rows(ALARMS).await, "behind|2|retry_pause");
}

#[tokio::test]
async fn a_limit_that_holds_back_messages_is_the_reason() {
    for (options, reason) in [
        (r#"{"parallel": "all", "concurrency": 1}"#, "concurrency_limit"),
        (r#"{"parallel": "default", "concurrency": 1}"#, "concurrency_limit"),
        (r#"{"parallel": "all", "partitionConcurrency": 1}"#, "concurrency_limit"),
        (r#"{"rateLimit": 1, "ratePeriodSeconds": 3600}"#, "rate_limit"),
        (r#"{"rateLimit": 2, "ratePeriodSeconds": 3600}"#, "slow"),
        (r#"{"parallel": "all", "concurrency": 2}"#, "slow"),
    ] {
        let db = with_backlog(options).await;
        db.pop(POP).await;
        assert_eq!(shown(&db).await, format!("2|{reason}|0"), "{options}");
    }
}

#[queen_tests::on_both_engines]
async fn the_partitions_of_a_group_count_only_its_dead_letters() {
    let db = Db::new().await;
    crate::support::push_and_file_dead_letter(&db, "g").await;
    db.pop("'q', 'h', subscription_mode => 'all'").await;
    let of = |group| format!("queen.queue_status('q', '{group}') #>> '{{partitions,0,deadLetters}}'");
    assert_eq!(db.rows(&format!("SELECT {}, {}", of("g"), of("h"))).await, "1|0");
}

#[queen_tests::on_both_engines]
async fn a_message_that_an_option_holds_back_is_not_due() {
    for option in ["delayedProcessing", "windowBuffer"] {
        let db = with_backlog(&format!(r#"{{"{option}": 3600}}"#)).await;
        assert_eq!(shown(&db).await, "0|~|0", "{option}");
        assert_eq!(db.rows(ALARMS).await, "", "{option}");
    }
}

#[tokio::test]
async fn a_cancel_leaves_the_age_of_the_other_messages() {
    let db = Db::new().await;
    db.run("SELECT queen.pop('q', 'g', subscription_mode => 'all')").await;
    db.run("SELECT queen.push_many('q', array_fill('1'::jsonb, '{20}'))").await;
    let cancel = "SELECT queen.cancel('q', message_id, 'g') FROM queen.messages('q', max_rows => 1)";
    assert_eq!(db.rows(cancel).await, "cancelled");
    db.age("q", 600).await;
    let due = "SELECT due, due_since < now() - interval '9 min' FROM queen.depths() WHERE consumer_group = 'g'";
    assert_eq!(db.rows(due).await, "19|t");
}
