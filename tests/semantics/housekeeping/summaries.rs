//! Housekeeping summarizes idle partitions. `verify` compares each summary with its messages.

use crate::support::Db;
use queen_tests::clock::Clock;

async fn with_keys(options: &str) -> (Db, Clock) {
    let (db, clock) = Db::with_clock().await;
    db.run("SET queen.summary_min_partitions = 3; SET queen.automatic_maintenance = on").await;
    db.configure("q", options).await;
    for key in ["a", "b", "c"] {
        db.push_to("q", key, "m1 m2").await;
    }
    (db, clock)
}

async fn round_after(db: &Db, seconds: i32) {
    db.run(&format!("SELECT pg_sleep({seconds}); UPDATE queen.maintenance_progress SET due_at = '-infinity'")).await;
    db.run("CALL queen.run_maintenance(60000)").await;
}

/// Returns each idle partition with its number of messages.
async fn idle(db: &Db) -> String {
    db.verify().await;
    db.rows(
        "SELECT coalesce(string_agg(p.name || s.messages, ' ' ORDER BY p.name), '')
           FROM queen.partition_summary s JOIN queen.partition p USING (qid, pid) JOIN queen.queue_summary USING (qid)
          WHERE pid NOT IN (SELECT pid FROM queen.changed_partition)",
    )
    .await
}

const CHANGES: &str = "SELECT count(*) FROM queen.changed_partition";

#[queen_tests::on_both_engines]
async fn only_the_first_push_to_an_idle_partition_writes_a_row() {
    let (db, _clock) = with_keys("{}").await;
    round_after(&db, 1).await;
    assert_eq!(idle(&db).await, "");
    round_after(&db, 20).await;
    assert_eq!(idle(&db).await, "a2 b2 c2");
    for id in ["m3", "m4"] {
        db.push_to("q", "b", id).await;
        db.push_to("q", "new", id).await;
    }
    assert_eq!(db.rows(CHANGES).await, "1");
    round_after(&db, 1).await;
    assert_eq!(idle(&db).await, "a2 c2");
    round_after(&db, 20).await;
    assert_eq!(idle(&db).await, "a2 b4 c2 new2");
    assert_eq!(db.rows(CHANGES).await, "0");
}

#[tokio::test]
async fn a_small_queue_and_a_long_partition_get_no_summary() {
    let (db, _clock) = with_keys("{}").await;
    db.push_to("small", "d", "m1").await;
    db.run("SELECT count(queen.push('q', '1', 'b')) FROM generate_series(1, 20000)").await;
    round_after(&db, 20).await;
    assert_eq!(idle(&db).await, "a2 c2");
}

#[queen_tests::on_both_engines]
async fn summaries_follow_retention_an_erasure_and_a_drop() {
    let (db, _clock) = with_keys(r#"{"retentionSeconds": 100}"#).await;
    round_after(&db, 50).await;
    db.push_to("q", "a", "m3").await;
    db.push_to("q", "b", "m3").await;
    round_after(&db, 20).await;
    assert_eq!(idle(&db).await, "a3 b3 c2");

    // Retention deletes from one partition that is idle, and from one that is not.
    db.run("SELECT pg_sleep(40)").await;
    db.push_to("q", "b", "m4").await;
    round_after(&db, 0).await;
    assert_eq!(idle(&db).await, "a1 c0");
    assert_eq!(db.rows(CHANGES).await, "1");
    round_after(&db, 20).await;
    assert_eq!(idle(&db).await, "a1 b2");

    db.run("SELECT queen.erase('q', 'b', 'on request')").await;
    assert_eq!(idle(&db).await, "a1");
    db.run("SELECT queen.drop_queue('q')").await;
    round_after(&db, 0).await;
    for table in ["queue_summary", "partition_summary", "changed_partition"] {
        assert_eq!(db.rows(&format!("SELECT count(*) FROM queen.{table}")).await, "0", "{table}");
    }
}

#[queen_tests::on_both_engines]
async fn an_open_append_keeps_its_partition_active() {
    for (ending, expected) in [("COMMIT", "a3 b2 c2 new1"), ("ROLLBACK", "a2 b2 c2")] {
        let (db, _clock) = with_keys("{}").await;
        let producer = db.session().await;
        producer
            .run("BEGIN; SELECT queen.push('q', '1', 'a'), queen.push('q', '1', 'new'); SELECT queen.flush()")
            .await;
        round_after(&db, 20).await;
        round_after(&db, 20).await;
        producer.run(ending).await;
        assert_eq!(idle(&db).await, "b2 c2");
        round_after(&db, 0).await;
        assert_eq!(idle(&db).await, expected);
        assert_eq!(db.rows(CHANGES).await, "0");
    }
}

#[queen_tests::on_both_engines]
async fn a_push_outdates_an_uncommitted_summary_without_waiting() {
    for (ending, expected) in [("COMMIT", "b2 c2"), ("ROLLBACK", "")] {
        let (db, _clock) = with_keys("{}").await;
        let producer = db.session().await;
        producer.push_to("q", "a", "m3").await;
        db.run("BEGIN; SELECT pg_sleep(0.01); SELECT queen.maintain()").await;
        producer.push_to("q", "a", "m4").await;
        db.run(ending).await;
        assert_eq!(idle(&db).await, expected);
        round_after(&db, 20).await;
        assert_eq!(idle(&db).await, "a4 b2 c2");
    }
}

#[tokio::test]
async fn summaries_stay_exact_after_a_step_of_the_clock() {
    for (step, expected) in [(-600, "b2 c2 new1"), (-7200, "new1"), (7200, "a3 b2 c2 new1")] {
        let (db, clock) = with_keys("{}").await;
        round_after(&db, 20).await;
        clock.step(step);
        db.push_to("q", "a", "m3").await;
        db.push_to("q", "new", "m1").await;
        assert_eq!(idle(&db).await, "b2 c2");
        round_after(&db, 20).await;
        assert_eq!(idle(&db).await, expected, "{step}");
    }
}

#[tokio::test]
async fn verify_names_a_wrong_summary_and_its_remedy() {
    for damage in [
        "UPDATE queen.queue_summary SET messages = 7",
        "UPDATE queen.partition_summary SET oldest_at = '2000-01-01'",
        "SELECT queen.push('q', '1', 'a'); SELECT queen.flush(); DELETE FROM queen.changed_partition",
    ] {
        let (db, _clock) = with_keys("{}").await;
        round_after(&db, 20).await;
        db.run(damage).await;
        let remedy = db
            .rows("SELECT substring(problem, 'DELETE .*') FROM queen.verify() WHERE problem LIKE 'the summaries%'")
            .await;
        assert!(remedy.starts_with("DELETE"), "{damage}");
        db.run(&remedy).await;
        round_after(&db, 20).await;
        assert!(idle(&db).await.ends_with(" b2 c2"));
    }
}
