//! `configure` creates a queue and changes its options.

use crate::support::{Db, quote};
use queen_tests::by_engine;
use queen_tests::shared_cluster;

async fn option(db: &Db, queue: &str, name: &str) -> String {
    db.rows(&format!("SELECT options ->> '{name}' FROM queen.queues WHERE queue = {}", quote(queue))).await
}

#[tokio::test]
async fn configure_creates_a_queue_with_defaults_and_returns_all_options() {
    let db = Db::new().await;
    let mut expected = serde_json::json!({"namespace": "", "task": "", "priority": 0, "leaseTime": 300, "retryLimit": 3, "retryDelay": 1000,
            "maxSize": 0, "ttl": 3600, "deadLetterQueue": true, "dlqAfterMaxRetries": true, "delayedProcessing": 0, "windowBuffer": 0,
            "retentionEnabled": false, "retentionSeconds": 0, "completedRetentionSeconds": 0, "maxWaitTimeSeconds": 0,
            "minPopWaitTime": 0, "encryptionEnabled": false, "dedupWindowSeconds": 3600, "retentionSinkHold": "",
            "retentionSinkHoldMaxSeconds": 604_800, "deadLetterTo": "", "deadLetterRules": [], "deadLetterPayload": "keep",
            "redactionAllow": [], "requireApproval": false, "owner": "", "runbook": "", "severity": "", "deadLetterEffect": "",
            "retryBackoff": "none", "retryMaxDelay": 0, "retryJitter": 0, "maxElapsedSeconds": 0, "maxDeliveries": 0,
            "deadlines": false, "autoPauseCount": 0, "autoPauseSeconds": 300, "groupIdleSeconds": 0,
            "parallel": "none", "concurrency": 0, "partitionConcurrency": 0, "rateLimit": 0, "ratePeriodSeconds": 1,
            "overlappingPushes": "parallel", "requireDiscardApproval": false, "replayTo": "all",
            "partitionRateLimit": 0, "partitionRatePeriodSeconds": 1});
    let answer = async |call: &str| -> serde_json::Value { serde_json::from_str(&db.rows(call).await).unwrap() };
    db.run("SELECT queen.configure_json('a.c', '{}')").await;
    assert_eq!(answer("SELECT queen.configure('a.c')").await, expected, "Queen MQ's preset");

    let recommended = serde_json::json!({"namespace": "a", "task": "b", "retryLimit": 12, "retryBackoff": "exponential",
            "retryJitter": 0.2, "maxDeliveries": 20, "deadlines": true, "retentionEnabled": true,
            "completedRetentionSeconds": 604_800, "parallel": "default", "overlappingPushes": "all", "replayTo": "group"});
    expected.as_object_mut().unwrap().extend(recommended.as_object().unwrap().clone());
    let response = answer("SELECT queen.configure('a.b')").await;
    assert_eq!(response, expected);
    let row = db.rows("SELECT queue, partitions, options FROM queen.queues WHERE queue = 'a.b'").await;
    assert!(row.starts_with("a.b|0|"), "configure creates no partition: {row}");
    assert_eq!(serde_json::from_str::<serde_json::Value>(&row[6..]).unwrap(), response);
}

#[queen_tests::on_both_engines]
async fn a_notice_names_options_without_effect() {
    let db = Db::new().await;
    let text = db.notices(r#"SELECT queen.configure('q', '{"priority": 1, "leaseTime": 5}')"#);
    assert!(text.starts_with("NOTICE:  option priority has no effect") && text.lines().count() == 1, "{text}");
    for quiet in [
        r#"SELECT queen.configure('q', '{"priority": 0, "leaseTime": 5}')"#,
        r#"SELECT queen.configure_json('q', '{"priority": 2}')"#,
    ] {
        assert_eq!(db.notices(quiet), "", "{quiet}");
    }
}

#[queen_tests::on_both_engines]
async fn merge_keeps_other_options_and_replace_resets_them() {
    let db = Db::new().await;
    db.configure("q", r#"{"leaseTime": 10, "retryLimit": 7, "namespace": "n"}"#).await;
    db.configure("q", r#"{"retryLimit": 5}"#).await;
    assert_eq!(option(&db, "q", "leaseTime").await, "10");
    assert_eq!(option(&db, "q", "retryLimit").await, "5");
    db.configure("q", r#"{"leaseTime": null}"#).await;
    assert_eq!(option(&db, "q", "leaseTime").await, "300");
    assert_eq!(option(&db, "q", "namespace").await, "n");
    db.run(r#"SELECT queen.configure('q', '{"ttl": 1, "priority": null}', 'replace')"#).await;
    for (name, value) in [("retryLimit", "12"), ("namespace", ""), ("ttl", "1"), ("priority", "0")] {
        assert_eq!(option(&db, "q", name).await, value, "{name}");
    }
}

#[queen_tests::on_both_engines]
async fn an_invalid_option_or_mode_changes_nothing_and_creates_no_queue() {
    let db = Db::new().await;
    db.configure("known", r#"{"leaseTime": 10}"#).await;
    for (options, state) in [
        (r#"{"leaseTime": 20, "lease_time": 1}"#, "QN007"),
        (r#"{"leaseTime": 20, "LeaseTime": 1}"#, "QN007"),
        (r#"{"leaseTime": 20, "retryLimit": "x"}"#, "QN006"),
        (r#"{"leaseTime": 20, "retryLimit": -1}"#, "QN006"),
        (r#"{"leaseTime": 20, "retryLimit": 1.5}"#, "QN006"),
        (r#"{"leaseTime": 0}"#, "QN006"),
        (r#"{"leaseTime": 604801}"#, "QN006"),
        (r#"{"leaseTime": 99999999999999999999}"#, "QN006"),
        (r#"{"leaseTime": 20, "deadLetterQueue": 1}"#, "QN006"),
        (r#"{"leaseTime": 20, "namespace": 1}"#, "QN006"),
        (r#"{"leaseTime": 20, "retentionSinkHold": "a b"}"#, "QN006"),
        (r#"{"leaseTime": 20, "retentionSinkHoldMaxSeconds": 59}"#, "QN006"),
        ("[]", "QN006"),
        ("5", "QN006"),
        ("null", "QN006"),
    ] {
        for queue in ["known", "unknown"] {
            let sql = format!("SELECT queen.configure('{queue}', {})", quote(options));
            assert_eq!(db.sqlstate(&sql).await, state, "{options}");
        }
    }
    for mode in ["'x'", "''", "'MERGE'"] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.configure('known', '{{}}', {mode})")).await, "22023", "{mode}");
    }
    assert_eq!(option(&db, "known", "leaseTime").await, "10");
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "1");
}

#[tokio::test]
async fn dedup_window_and_minimum_wait_time_are_adjusted_to_their_range() {
    let db = Db::new().await;
    db.configure("q", r#"{"dedupWindowSeconds": -1, "minPopWaitTime": 60001}"#).await;
    assert_eq!(option(&db, "q", "dedupWindowSeconds").await, "0");
    assert_eq!(option(&db, "q", "minPopWaitTime").await, "60000");
}

#[queen_tests::on_both_engines]
async fn null_arguments_mean_the_defaults() {
    let db = Db::new().await;
    db.run("SELECT queen.configure('q', NULL, NULL)").await;
    assert_eq!(option(&db, "q", "leaseTime").await, "300");
}

#[queen_tests::on_both_engines]
async fn changed_options_apply_in_every_session() {
    let db = Db::new().await;
    let other = db.session().await;
    db.push("q", "a").await;
    other.push("q", "b").await;
    db.configure("q", r#"{"retryLimit": 0}"#).await;
    let batch = other.pop("'q', batch => 2").await;
    assert_eq!(other.ack(&batch, "a", "failed").await, by_engine("ok released dlq", "ok dlq"));
}

#[queen_tests::on_both_engines]
async fn a_rolled_back_configure_changes_nothing() {
    let db = Db::new().await;
    db.configure("q", r#"{"leaseTime": 10}"#).await;
    db.run(r#"BEGIN; SELECT queen.configure('q', '{"leaseTime": 20}'); SELECT queen.configure('r'); ROLLBACK"#).await;
    assert_eq!(option(&db, "q", "leaseTime").await, "10");
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "1");
}

#[tokio::test]
async fn encryption_without_a_key_is_accepted_with_a_warning() {
    let db = Db::new().await;
    let output = shared_cluster()
        .try_psql(&db.name, r#"SELECT queen.configure('q', '{"encryptionEnabled": true}') -> 'encryptionEnabled'"#);
    assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), "true");
    let warning = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(warning.starts_with("WARNING:") && warning.contains("no usable key"), "{warning}");
    let output = shared_cluster().try_psql(&db.name, "SELECT queen.configure('r')");
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
}
