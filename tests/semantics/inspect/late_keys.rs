//! A few late keys are told from a service that has stopped, and the worst key is named.

use crate::support::Db;

const FAIL: &str = "queen.nack(lease_id, transaction_id, '503', delay => '20 hours')";
const DIE: &str = "queen.ack(partition_id, transaction_id, 'dlq', 'g', lease_id)";
const COMPLETE: &str = "queen.ack_lease(lease_id)";
const TEXT: &str = "SELECT description FROM queen.problems() WHERE kind = 'behind'";

/// Gives each of so many keys a message, a second from now.
async fn publish(db: &Db, prefix: &str, keys: usize) {
    db.run("SELECT pg_sleep(1)").await;
    db.run(&format!(r#"SELECT queen.push('q', '{{"type": "a"}}', '{prefix}' || n) FROM generate_series(1, {keys}) n"#))
        .await;
}

async fn answer(db: &Db, times: usize, call: &str) {
    for _ in 0..times {
        db.run(&format!("SELECT {call} FROM queen.pop('q', 'g', lease_seconds => 86400)")).await;
    }
}

/// `shop-5` has three messages, and the first has got this answer. Then so many other keys have flowed.
async fn shop(first_answer: &str, others: usize) -> Db {
    let db = Db::new().await;
    db.run("SET statement_timeout = 0").await;
    db.run(r#"SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": true}')"#).await;
    db.push_to("q", "shop-5", "a b c").await;
    answer(&db, 1, first_answer).await;
    publish(&db, "order-", others).await;
    answer(&db, others, COMPLETE).await;
    db
}

/// Returns the severity, whether few keys are late, and how many, while a worker reports.
async fn verdict_after(db: &Db, seconds: i32) -> String {
    db.run(&format!("SELECT pg_sleep({seconds})")).await;
    db.run("SELECT queen.report_worker('w', 'g', '{q}')").await;
    db.rows("SELECT severity, details ->> 'fewKeysLate', details ->> 'lateKeys' FROM queen.problems() WHERE kind = 'behind'").await
}

#[tokio::test]
async fn one_late_key_stays_a_warning_through_a_quiet_night() {
    let db = shop(FAIL, 19).await;
    assert_eq!(verdict_after(&db, 30_000).await, "warning|true|1");
    assert_eq!(db.rows(TEXT).await, "Messages are late in 1 of 20 keys; most in shop-5. The other keys flow.");
    let named = "SELECT p.name FROM queen.problems() a JOIN queen.partition p
                     ON (p.name, p.partition_id::text) = (details ->> 'partition', details ->> 'partitionId')";
    assert_eq!(db.rows(named).await, "shop-5");
    db.run("SET queen.summary_min_partitions = 1; SET queen.automatic_maintenance = on; SELECT queen.maintain()").await;
    assert_eq!(db.rows("SELECT partitions FROM queen.queue_summary").await, "20");
    assert_eq!(verdict_after(&db, 1).await, "warning|true|1");
}

#[tokio::test]
async fn a_late_default_partition_is_never_a_few_keys() {
    for (key, verdict) in [("Default", "critical|false|2"), ("shop-6", "warning|true|2")] {
        let db = shop(FAIL, 0).await;
        db.push_to("q", key, "d").await;
        answer(&db, 1, FAIL).await;
        publish(&db, "order-", 6).await;
        answer(&db, 6, COMPLETE).await;
        assert_eq!(verdict_after(&db, 4000).await, verdict);
    }
}

#[tokio::test]
async fn a_key_whose_last_message_has_died_does_not_flow() {
    let db = shop(FAIL, 3).await;
    db.run(r#"SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": false}')"#).await;
    assert_eq!(verdict_after(&db, 4000).await, "warning|true|1");
    publish(&db, "order-", 3).await;
    answer(&db, 3, DIE).await;
    assert_eq!(verdict_after(&db, 1).await, "critical|false|1");
}

#[tokio::test]
async fn a_stop_after_a_good_day_is_critical_with_the_first_new_key() {
    for (times, call, late) in [(0, "", 2), (1, FAIL, 2), (1, "'hangs'", 2), (1, DIE, 1)] {
        let db = shop(FAIL, 19).await;
        assert_eq!(verdict_after(&db, 4000).await, "warning|true|1");
        publish(&db, "new-", 1).await;
        answer(&db, times, call).await;
        assert_eq!(verdict_after(&db, 301).await, format!("critical|false|{late}"), "{call}");
    }
}

#[tokio::test]
async fn a_stop_without_new_messages_shows_in_the_workers_or_the_next_retry() {
    let db = shop(FAIL, 19).await;
    db.run("SELECT pg_sleep(4000)").await;
    assert_eq!(db.rows("SELECT severity FROM queen.problems() WHERE kind = 'behind'").await, "critical");
    assert_eq!(verdict_after(&db, 68_010).await, "warning|true|1");
    assert_eq!(verdict_after(&db, 300).await, "critical|false|1");
}

#[tokio::test]
async fn a_burst_of_one_key_is_blamed_on_the_workers_only_if_they_leave_it() {
    let db = shop("set_config('test.lease', lease_id::text, false)", 19).await;
    assert_eq!(verdict_after(&db, 4000).await, "warning|true|1");
    db.run("SELECT queen.ack_lease(current_setting('test.lease')::uuid)").await;
    answer(&db, 1, COMPLETE).await;
    assert_eq!(verdict_after(&db, 1).await, "warning|true|1", "between two pops");
    assert_eq!(verdict_after(&db, 301).await, "critical|false|1");
    assert!(db.rows(TEXT).await.ends_with("The workers do not keep up."));
}

#[tokio::test]
async fn only_completed_messages_of_other_keys_show_that_a_service_works() {
    let db = shop(FAIL, 0).await;
    assert_eq!(verdict_after(&db, 4000).await, "critical|~|~");
    assert_eq!(db.rows(TEXT).await, "retry_pause");
    db.run(r#"SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": false}')"#).await;
    publish(&db, "dead-", 5).await;
    answer(&db, 5, DIE).await;
    publish(&db, "ignored-", 5).await;
    db.run(r#"SELECT queen.pop_events('q', 'g', '{"handlers": [{"types": ["b"]}]}')"#).await;
    assert_eq!(verdict_after(&db, 301).await, "critical|false|1");
    publish(&db, "busy-", 3).await;
    answer(&db, 3, COMPLETE).await;
    publish(&db, "busy-", 3).await;
    assert_eq!(verdict_after(&db, 1).await, "warning|true|1", "they need not have caught up");
}

#[tokio::test]
async fn a_blocked_key_is_named_also_as_the_cause_of_held_retention() {
    let db = shop(DIE, 0).await;
    publish(&db, "other-", 1).await;
    answer(&db, 1, DIE).await;
    db.configure("q", r#"{"completedRetentionSeconds": 60}"#).await;
    db.run("SELECT count(*) FROM queen.push_many('q', array_fill('1'::jsonb, '{10000}'), 'shop-5')").await;
    db.run("SELECT pg_sleep(100)").await;
    db.run("SELECT queen.maintain()").await;
    let named =
        "SELECT details ->> 'partition', description ~ 'shop-5', description ~ 'run_now|drop' FROM queen.problems()";
    for kind in ["keys_blocked", "retention_held"] {
        assert_eq!(db.rows(&format!("{named} WHERE kind = '{kind}'")).await, "shop-5|t|f", "{kind}");
    }
    db.run("SELECT queen.dlq_discard(ARRAY(SELECT id FROM queen.dlq()), 'test', 'n')").await;
    assert_eq!(db.rows(&format!("{named} WHERE kind = 'retention_held'")).await, "shop-5|t|t");
}
