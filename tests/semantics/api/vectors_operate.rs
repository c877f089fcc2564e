//! As `vectors.rs`, for transactions, configuration, dead letters and groups.

use crate::support::{Batch, Db, INVALID_LEASE, LEASES, verdict_columns};

/// Pushes m1 m2 m3 and leases them.
async fn lease_three(db: &Db) -> Batch {
    db.push("q", "m1 m2 m3").await;
    db.pop("'q', batch => 3").await
}

#[queen_tests::on_both_engines]
async fn renewing_an_unknown_lease_returns_null() {
    let db = Db::new().await;
    assert_eq!(db.rows("SELECT queen.renew_lease('0190aaaa-0000-7000-8000-00000000000f')").await, "~");
}

#[queen_tests::on_both_engines]
async fn a_duplicate_push_undoes_the_transaction() {
    let db = Db::new().await;
    db.push("out", "x").await;
    let batch = lease_three(&db).await;
    let response = db
        .rows(&format!(
            r#"SELECT t ->> 'success', t ->> 'reason', t -> 'results' FROM queen.transaction('[
                {{"type":"ack","transactionId":"m1","partitionId":"{}","leaseId":"{}"}},
                {{"type":"push","queue":"out","payload":1,"transactionId":"x"}}]') t"#,
            batch.partition_id, batch.lease
        ))
        .await;
    assert_eq!(response, "false|duplicate|[]");
    assert_eq!(db.cursor("q", "__QUEUE_MODE__").await, "-1|0|t");
}

#[queen_tests::on_both_engines]
async fn a_new_id_may_be_repeated_in_a_transaction() {
    let db = Db::new().await;
    let response = db
        .rows(
            r#"SELECT t ->> 'success', t #>> '{results,0,duplicate}', t #>> '{results,1,duplicate}' FROM queen.transaction('[
               {"type":"push","queue":"q","payload":1,"transactionId":"x"},{"type":"push","queue":"q","payload":1,"transactionId":"x"}]') t"#,
        )
        .await;
    assert_eq!(response, "true|~|true");
}

#[queen_tests::on_both_engines]
async fn an_empty_transaction_is_refused() {
    assert_eq!(Db::new().await.sqlstate("SELECT queen.transaction('{}')").await, "QN008");
}

#[queen_tests::on_both_engines]
async fn merge_keeps_the_lease_time_of_a_pushed_queue_and_replace_does_not() {
    let db = Db::new().await;
    db.run(r#"SELECT queen.push_batch_json('[{"queue": "q", "payload": 1}]')"#).await;
    assert_eq!(db.rows("SELECT queen.configure('q') ->> 'leaseTime'").await, "60");
    assert_eq!(db.rows("SELECT queen.configure('q', '{}', 'replace') ->> 'leaseTime'").await, "300");
}

#[queen_tests::on_both_engines]
async fn a_second_configure_keeps_the_options_of_the_first() {
    let db = Db::new().await;
    db.configure("q", r#"{"leaseTime": 10}"#).await;
    let options = db
        .rows(r#"SELECT o ->> 'leaseTime', o ->> 'retryLimit' FROM queen.configure('q', '{"retryLimit": 5}') o"#)
        .await;
    assert_eq!(options, "10|5");
}

#[queen_tests::on_both_engines]
async fn configure_with_an_unknown_mode_changes_nothing() {
    let db = Db::new().await;
    assert_eq!(db.sqlstate("SELECT queen.configure('q', '{}', 'x')").await, "22023");
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "0");
}

#[queen_tests::on_both_engines]
async fn dropping_an_unknown_queue_returns_false() {
    assert_eq!(Db::new().await.rows("SELECT queen.drop_queue('q')").await, "f");
}

#[queen_tests::on_both_engines]
async fn a_dead_letter_can_be_moved_once() {
    let db = Db::new().await;
    let batch = lease_three(&db).await;
    db.ack(&batch, "m1", "dlq").await;
    let id = db.rows("SELECT id FROM queen.dlq()").await;
    let verdict =
        format!("SELECT v ->> 'result', v ->> 'transactionId', v ->> 'offset' FROM queen.dlq_move_v1('{id}') v");
    assert_eq!(db.rows(&verdict).await, format!("moved|dlq:{id}|3"));
    assert_eq!(db.rows(&verdict).await, "gone|~|~");
}

#[queen_tests::on_both_engines]
async fn dead_letters_are_moved_singly_and_deleted_for_all_groups() {
    let db = Db::new().await;
    db.push("q", "m1").await;
    for group in ["g1", "g2", "g3"] {
        let batch = db.pop(&format!("'q', '{group}', subscription_mode => 'all'")).await;
        db.ack(&batch, "m1", "dlq").await;
    }
    db.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq(max_rows => 1)").await;
    assert_eq!(db.rows("SELECT consumer_group FROM queen.dlq() ORDER BY 1").await, "g1\ng2");
    assert_eq!(db.rows("SELECT queen.dlq_delete(partition_id, 'm1') FROM queen.dlq(max_rows => 1)").await, "2");
}

#[queen_tests::on_both_engines]
async fn a_dead_letter_cannot_be_moved_to_a_blank_name() {
    let db = Db::new().await;
    assert_eq!(db.sqlstate("SELECT queen.dlq_move_v1('0190aaaa-0000-7000-8000-00000000000f', '  ')").await, "QN001");
}

#[queen_tests::on_both_engines]
async fn a_purge_needs_a_queue() {
    assert_eq!(Db::new().await.sqlstate("SELECT queen.dlq_purge(NULL)").await, "22023");
}

#[queen_tests::on_both_engines]
async fn a_seek_to_the_end_ends_the_lease() {
    let db = Db::new().await;
    let batch = lease_three(&db).await;
    assert_eq!(db.rows("SELECT queen.seek('q', '__QUEUE_MODE__', to_end => true)").await, "1");
    assert_eq!(db.pop("'q', batch => 9").await.ids, "");
    assert_eq!(db.ack(&batch, "m3", "completed").await, format!("{INVALID_LEASE} noop"));
    db.push("q", "m4").await;
    assert_eq!(db.pop("'q', batch => 9").await.ids, "m4");
}

#[queen_tests::on_both_engines]
async fn a_seek_needs_a_target() {
    let db = Db::new().await;
    db.push("q", "m1").await;
    assert_eq!(db.sqlstate("SELECT queen.seek('q', 'g')").await, "QN015");
}

#[queen_tests::on_both_engines]
async fn each_group_gets_every_message() {
    let db = Db::new().await;
    db.push("q", "m1 m2").await;
    for group in ["g1", "g2"] {
        assert_eq!(db.pop(&format!("'q', '{group}', batch => 9, subscription_mode => 'all'")).await.ids, "m1 m2");
    }
}

#[queen_tests::on_both_engines]
async fn a_pop_leases_several_partitions_together() {
    let db = Db::new().await;
    for partition in ["p1", "p2", "p3"] {
        db.push_to("q", partition, partition).await;
    }
    let batch = db.pop("'q', batch => 10, max_partitions => 2").await;
    let claimed: Vec<&str> = batch.partitions.split(' ').collect();
    assert_eq!(claimed.len(), 2);
    assert_eq!(db.rows(&format!("SELECT count(*), count(DISTINCT lease_id) FROM {LEASES} l")).await, "2|1");
    // A message of the first partition is to be retried, which releases only that partition.
    assert_eq!(db.ack(&batch, claimed[0], "retry").await, "ok released");
    let next = db.pop("'q', batch => 10, max_partitions => 0").await;
    let mut ids: Vec<&str> = next.ids.split(' ').collect();
    ids.sort_unstable();
    let mut wanted = vec![claimed[0]];
    wanted.extend(["p1", "p2", "p3"].iter().filter(|p| !claimed.contains(p)));
    wanted.sort_unstable();
    assert_eq!(ids, wanted);
}

#[queen_tests::on_both_engines]
async fn pop_matching_needs_a_filter() {
    assert_eq!(Db::new().await.sqlstate("SELECT queen.pop_matching_json()").await, "22023");
}

#[queen_tests::on_both_engines]
async fn a_delayed_message_is_delivered_after_its_delay() {
    let db = Db::new().await;
    db.configure("q", r#"{"delayedProcessing": 2}"#).await;
    db.push("q", "m1").await;
    assert_eq!(db.pop("'q'").await.ids, "");
    db.run("SELECT pg_sleep(2.05)").await;
    assert_eq!(db.pop("'q'").await.ids, "m1");
}

#[queen_tests::on_both_engines]
async fn unknown_and_malformed_ids_are_refused() {
    let db = Db::new().await;
    assert_eq!(db.rows("SELECT queen.dlq_move_v1('0190aaaa-0000-7000-8000-00000000000f') ->> 'result'").await, "gone");
    assert_eq!(db.sqlstate("SELECT queen.dlq_move_v1('not-a-uuid')").await, "22P02");
    let verdict = db
        .rows(&format!(
            "SELECT {} FROM queen.ack_batch('[{{\"transactionId\":\"m1\",\"partitionId\":\"not-a-uuid\",\"leaseId\":\"x\"}}]') a",
            verdict_columns("a")
        ))
        .await;
    assert_eq!(verdict, "no: partitionId is not a UUID");
}
