//! Housekeeping skips idle partitions, and still deletes all that it must.

use crate::support::Db;

const STORED: &str = "SELECT (SELECT count(*) FROM queen.segment), (SELECT count(*) FROM queen.partition)";
const HELD: &str = "SELECT held -> 0 ->> 'messages' FROM queen.maintenance";
const CURSORS: &str = "SELECT (SELECT count(*) FROM queen.cursor) + (SELECT count(*) FROM queen.parallel_cursor)";
const TIDY: &str = "UPDATE queen.maintenance_progress SET tidied_at = NULL";

async fn prepare(db: Db, options: &str) -> Db {
    db.run("SET statement_timeout = 0; SET queen.summary_min_partitions = 1").await;
    db.configure("q", options).await;
    db.pop("'q', 'g', subscription_mode => 'all'").await;
    db
}

async fn push_keys(db: &Db, first: i32, last: i32) {
    db.run(&format!(
        "SELECT count(queen.push('q', '1', to_char(n, 'fm0000'))) FROM generate_series({first}, {last}) n"
    ))
    .await;
}

async fn settle_keys(db: &Db, first: i32, last: i32) {
    let pop = "queen.pop('q', 'g', partition => to_char(n, 'fm0000'), auto_ack => true)";
    db.run(&format!("SELECT count(*) FROM generate_series({first}, {last}) n, {pop}")).await;
}

async fn round_after(db: &Db, seconds: i32) {
    db.run(&format!("SELECT pg_sleep({seconds})")).await;
    db.run("UPDATE queen.maintenance_progress SET due_at = '-infinity'").await;
    db.run("CALL queen.run_maintenance(600000)").await;
}

/// Each deletion from this table then ends its step.
async fn slow_down_deletions(db: &Db, table: &str) {
    db.run(&format!(
        "CREATE OR REPLACE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.3); RETURN NULL; END';
         CREATE TRIGGER pause AFTER DELETE ON queen.{table} FOR EACH ROW EXECUTE FUNCTION pause()"
    ))
    .await;
}

#[queen_tests::on_both_engines]
async fn keys_expire_alike_with_and_without_summaries_and_take_their_cursors_along() {
    for (minimum, summaries) in [(1, "6"), (100, "0")] {
        let db = prepare(Db::new().await, r#"{"completedRetentionSeconds": 60}"#).await;
        db.run(&format!("SET queen.summary_min_partitions = {minimum}")).await;
        slow_down_deletions(&db, "segment").await;
        slow_down_deletions(&db, "partition").await;
        push_keys(&db, 1, 6).await;
        settle_keys(&db, 1, 4).await;
        round_after(&db, 40).await;
        assert_eq!(db.rows("SELECT count(*) FROM queen.partition_summary").await, summaries);
        push_keys(&db, 4, 5).await;
        round_after(&db, 30).await;
        assert_eq!([db.rows(STORED).await, db.rows(HELD).await], ["4|6", "2"]);
        round_after(&db, 1).await;
        assert_eq!([db.rows(STORED).await, db.rows(HELD).await, db.rows(CURSORS).await], ["4|3", "2", "1"]);
        db.verify().await;
    }
}

#[tokio::test]
async fn many_held_keys_keep_their_count_and_delay_no_key_that_expires() {
    let db = prepare(Db::new().await, r#"{"completedRetentionSeconds": 60}"#).await;
    push_keys(&db, 1, 300).await;
    round_after(&db, 30).await;
    push_keys(&db, 301, 310).await;
    settle_keys(&db, 301, 310).await;
    round_after(&db, 40).await;
    assert_eq!([db.rows(STORED).await, db.rows(HELD).await], ["310|310", "300"]);

    // The oldest keys, and those that expire now, go at once. One behind many others waits for a complete pass.
    settle_keys(&db, 1, 5).await;
    settle_keys(&db, 300, 300).await;
    round_after(&db, 30).await;
    assert_eq!([db.rows(STORED).await, db.rows(HELD).await], ["295|310", "300"]);
    round_after(&db, 61).await;
    assert_eq!([db.rows(STORED).await, db.rows(HELD).await], ["294|295", "294"]);

    db.configure("q", r#"{"retentionSeconds": 100}"#).await;
    round_after(&db, 1).await;
    assert_eq!([db.rows(STORED).await, db.rows(HELD).await], ["0|294", "~"]);
}

#[tokio::test]
async fn an_empty_partition_goes_behind_many_that_have_dead_letters() {
    let db = prepare(Db::new().await, r#"{"retentionSeconds": 20}"#).await;
    push_keys(&db, 1, 150).await;
    let pop = "queen.pop('q', 'g', partition => to_char(n, 'fm0000'))";
    db.run(&format!("SELECT queen.nack(lease_id, transaction_id, 'no', 'dlq') FROM generate_series(1, 150) n, {pop}"))
        .await;
    round_after(&db, 30).await;
    push_keys(&db, 151, 151).await;
    for _ in 0..4 {
        round_after(&db, 16).await;
    }
    assert_eq!(db.rows(STORED).await, "0|150");
}

#[tokio::test]
async fn an_idle_key_that_is_dated_ahead_expires_by_its_real_age() {
    let (db, clock) = Db::with_clock().await;
    let db = prepare(db, r#"{"retentionSeconds": 100}"#).await;
    push_keys(&db, 1, 2).await;
    round_after(&db, 20).await;
    clock.step(-86_400);
    round_after(&db, 1).await;
    assert_eq!(db.rows(STORED).await, "2|2");
    round_after(&db, 101).await;
    assert_eq!(db.rows(STORED).await, "0|2");
}

#[tokio::test]
async fn a_pause_for_a_deleted_message_ends_in_an_idle_partition() {
    for reader in ["'q', 'g'", "'q', 'by_name', partition => 'p', subscription_mode => 'all'"] {
        let db = prepare(Db::new().await, r#"{"retentionSeconds": 100, "parallel": "none"}"#).await;
        db.push_to("q", "p", "old").await;
        db.run(&format!(
            "SELECT queen.nack(lease_id, transaction_id, 'no', delay => '1 day') FROM queen.pop({reader})"
        ))
        .await;
        db.run("SELECT pg_sleep(80)").await;
        db.push_to("q", "p", "new").await;
        let other = db.session().await;
        other.run("BEGIN; SELECT FROM queen.cursor FOR UPDATE").await;
        round_after(&db, 30).await;
        other.run("ROLLBACK").await;
        assert_eq!(db.rows("SELECT messages FROM queen.partition_summary").await, "1");
        assert_eq!(db.pop(reader).await.ids, "");
        round_after(&db, 1).await;
        assert_eq!(db.pop(reader).await.ids, "new", "{reader}");
    }
}

#[tokio::test]
async fn the_search_for_pauses_passes_the_hint_of_a_sweep() {
    let db = prepare(Db::new().await, r#"{"retentionSeconds": 100, "parallel": "none"}"#).await;
    db.push_to("q", "p", "old").await;
    db.run("SELECT queen.nack(lease_id, transaction_id, 'no', delay => '1 day') FROM queen.pop('q', 'g')").await;
    db.run("SELECT pg_sleep(80)").await;
    db.push_to("q", "p", "new").await;
    let other = db.session().await;
    other.run("BEGIN; SELECT FROM queen.cursor FOR UPDATE").await;
    round_after(&db, 30).await;
    other.run("ROLLBACK").await;
    // Under this negative number, the table `trimmed` can hold a count of the queue.
    db.run("INSERT INTO queen.ready SELECT gid, now() + interval '1 hour', -qid FROM queen.subscription").await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "");
    round_after(&db, 1).await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "new");
}

#[queen_tests::on_both_engines]
async fn the_slices_reach_a_cursor_that_was_locked_when_its_partition_went() {
    let db = prepare(Db::new().await, r#"{"completedRetentionSeconds": 60}"#).await;
    push_keys(&db, 1, 150).await;
    settle_keys(&db, 1, 150).await;
    push_keys(&db, 1, 149).await;
    let other = db.session().await;
    other.run("BEGIN; SELECT FROM queen.cursor FOR UPDATE; SELECT FROM queen.parallel_cursor FOR UPDATE").await;
    round_after(&db, 70).await;
    round_after(&db, 1).await;
    other.run("ROLLBACK").await;
    assert_eq!([db.rows(STORED).await, db.rows(CURSORS).await], ["149|149", "150"]);
    for cursors in ["150", "149"] {
        db.run("SELECT queen.maintain()").await;
        assert_eq!(db.rows(CURSORS).await, cursors);
    }
}

#[tokio::test]
async fn a_large_unused_group_is_dropped_and_its_rows_follow() {
    let db = prepare(Db::new().await, r#"{"groupIdleSeconds": 60}"#).await;
    push_keys(&db, 1, 2100).await;
    settle_keys(&db, 1, 10).await;
    round_after(&db, 1).await;
    round_after(&db, 100).await;
    assert_eq!([db.rows("SELECT count(*) FROM queen.consumer_groups").await, db.rows(CURSORS).await], ["0", "10"]);
    db.verify().await;
    db.run(TIDY).await;
    round_after(&db, 1).await;
    assert_eq!([db.rows("SELECT count(*) FROM queen.ready").await, db.rows(CURSORS).await], ["0", "0"]);
}

#[queen_tests::on_both_engines]
async fn a_pop_passes_a_partition_whose_removal_is_not_committed() {
    let db = prepare(Db::new().await, r#"{"retentionSeconds": 20}"#).await;
    push_keys(&db, 1, 1).await;
    settle_keys(&db, 1, 1).await;
    push_keys(&db, 1, 1).await;
    round_after(&db, 30).await;
    db.run(
        "CREATE FUNCTION stop() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END';
         CREATE TRIGGER stop AFTER UPDATE OF spent ON queen.maintenance_progress EXECUTE FUNCTION stop()",
    )
    .await;
    let consumer = db.session().await;
    consumer.run("SELECT pg_advisory_lock(1)").await;
    let pop_meanwhile = async {
        while consumer.rows("SELECT count(*) FROM pg_locks WHERE NOT granted").await == "0" {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
        assert_eq!(consumer.pop("'q', 'g'").await.ids, "");
        assert_eq!(consumer.pop("'q', 'g', partition => '0001'").await.ids, "");
        consumer.run("SELECT pg_advisory_unlock(1)").await;
    };
    tokio::join!(round_after(&db, 1), pop_meanwhile);
    assert_eq!([db.rows(STORED).await, db.rows(CURSORS).await], ["0|0", "0"]);
}
