//! Housekeeping deletes all that has expired, however much that is, and says when it is behind.

use crate::support::Db;

const STORED: &str = "SELECT (SELECT count(*) FROM queen.segment), (SELECT count(*) FROM queen.transaction_id)";
const ROUND: &str = "CALL queen.run_maintenance(600000)";
const STEP: &str = "CALL queen.run_maintenance(0)";
const ATTENTION: &str = "SELECT a ->> 'kind' FROM json_array_elements(queen.status() -> 'attention') a
                          WHERE a ->> 'kind' <> 'no_reader'";

/// Stores expired messages with keys, each in a segment of its own, as single pushes do.
async fn push_expired(db: &Db, queue: &str, messages: u32) {
    db.configure(queue, r#"{"retentionSeconds": 500}"#).await;
    db.run(&format!(
        "SELECT count(*) FROM generate_series(1, {messages}) n,
                queen.push_batch(json_build_array(json_build_object('queue', '{queue}', 'payload', n, 'transactionId', 'k' || n)))"
    ))
    .await;
    db.age(queue, 1000).await;
}

/// Makes the deletion of a partition's first segment last this long.
async fn slow_down_deletion(db: &Db, seconds: f64) {
    db.run(&format!(
        "CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep({seconds}); RETURN NULL; END';
         CREATE TRIGGER pause AFTER DELETE ON queen.segment FOR EACH ROW WHEN (OLD.base = 0) EXECUTE FUNCTION pause()"
    ))
    .await;
}

#[tokio::test]
async fn a_round_and_a_call_of_maintain_each_delete_all_expired_segments_of_a_partition() {
    let db = Db::new().await;
    push_expired(&db, "q", 10_500).await;
    db.push("q", "fresh").await;
    db.run("BEGIN").await;
    assert_eq!(db.rows("SELECT queen.maintain() ->> 'segmentsRemoved'").await, "10500");
    assert_eq!(db.rows(STORED).await, "1|1");
    db.run("ROLLBACK").await;

    db.run(ROUND).await;
    assert_eq!(db.rows(STORED).await, "1|1");
    assert_eq!(db.rows("SELECT log_start, last_offset FROM queen.partitions").await, "10500|10500");
    db.verify().await;
}

#[tokio::test]
async fn partitions_take_turns_until_the_round_is_done_and_status_says_if_it_is_behind() {
    let db = Db::new().await;
    push_expired(&db, "q", 1200).await;
    push_expired(&db, "r", 1).await;
    slow_down_deletion(&db, 0.3).await;
    db.run(STEP).await;
    assert_eq!(db.rows(STORED).await, "201|201");
    db.run(STEP).await;
    assert_eq!(db.rows(STORED).await, "200|200");
    db.verify().await;

    db.run("UPDATE queen.maintenance_progress SET due_at = now() - interval '1 minute'").await;
    assert_eq!(db.rows(ATTENTION).await, "");
    db.run("UPDATE queen.maintenance_progress SET due_at = now() - interval '6 minutes'").await;
    assert_eq!(db.rows(ATTENTION).await, "retention_behind");
    db.run(ROUND).await;
    assert_eq!(db.rows(STORED).await, "0|0");
    assert_eq!(db.rows(ATTENTION).await, "");
}

#[tokio::test]
async fn the_time_for_deleting_does_not_put_off_the_next_round() {
    let db = Db::new().await;
    push_expired(&db, "q", 1).await;
    slow_down_deletion(&db, 1.6).await;
    db.run(ROUND).await;
    let pause = "SELECT took >= '1.6 s', next_at - ended_at <= greatest('30 s', 20 * (took - '1.599 s')) FROM queen.maintenance";
    assert_eq!(db.rows(pause).await, "t|t");
}

#[tokio::test]
async fn a_round_and_a_call_of_maintain_each_forget_all_old_entries_of_process_once() {
    let db = Db::new().await;
    db.run(
        "INSERT INTO queen.processed_message (tenant, consumer, message_id, at)
         SELECT queen.current_tenant(), 'c', lpad(n::text, 32, '0')::uuid, '2000-01-01' FROM generate_series(1, 100001) n;
         SELECT queen.process_once('c', gen_random_uuid())",
    )
    .await;
    db.run("BEGIN").await;
    assert_eq!(db.rows("SELECT queen.maintain() ->> 'processedForgotten'").await, "100001");
    db.run("ROLLBACK").await;
    db.run(ROUND).await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.processed_message").await, "1");
}
