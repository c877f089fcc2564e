//! Dead letters: how they are filed, listed and deleted.

use crate::support::{Batch, Db, file_dead_letter, move_dead_letter, push_and_file_dead_letter, quote};
use serde_json::json;

#[queen_tests::on_both_engines]
async fn a_dead_letter_contains_the_message_and_its_failure() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    let trace = "0190aaaa-0000-7000-8000-00000000000f";
    db.run(&format!(
        r#"SELECT queen.push_batch('[{{"queue":"q","partition":"p","payload":{{"b" : 1.50}},"transactionId":"a","traceId":"{trace}","headers":{{"h":1}}}}]')"#
    ))
    .await;
    let id = db.rows("SELECT message_id FROM queen.messages()").await;
    let batch = db.pop("'q', 'g', subscription_mode => 'all'").await;
    assert_eq!(db.ack_with(&batch, "a", "failed", &batch.lease, "'first'").await, "ok released");
    let batch = db.pop("'q', 'g'").await;
    let verdict = db
        .rows(&format!(
            "SELECT success, dlq FROM queen.ack('{}', 'a', 'dlq', 'g', '{}', 'it broke', 'no_handler')",
            batch.partition_id, batch.lease
        ))
        .await;
    assert_eq!(verdict, "t|t");
    let record = db
        .rows(
            "SELECT queue, partition, partition_id, consumer_group, \"offset\", message_id, transaction_id, payload, payload_text,
                    headers, trace_id, producer, error, reason, retry_count, is_encrypted FROM queen.dlq()",
        )
        .await;
    assert_eq!(
        record,
        format!(
            "q|p|{}|g|0|{id}|a|{{\"b\": 1.50}}|{{\"b\" : 1.50}}|{{\"h\": 1}}|{trace}|~|it broke|no_handler|1|f",
            batch.partition_id
        )
    );
    let times = db
        .rows(
            "SELECT d.enqueued_at = m.created_at, d.enqueued_at < d.first_failed_at, d.first_failed_at < d.failed_at
               FROM queen.dlq() d, queen.messages() m",
        )
        .await;
    assert_eq!(times, "t|t|t");
}

#[queen_tests::on_ordered_engine]
async fn the_error_is_that_of_the_failed_item_or_the_first_of_the_call_or_a_default() {
    for (errors, wanted) in [
        ([None, Some("own")], "own"),
        ([Some("first"), Some("own")], "own"),
        ([Some("first"), None], "first"),
        ([None, None], "Retries exhausted"),
    ] {
        let db = Db::new().await;
        db.configure("q", r#"{"retryLimit": 0}"#).await;
        db.push("q", "a b").await;
        let batch = db.pop("'q', batch => 2").await;
        let item = |id: &str, status: &str, error: Option<&str>| json!({"transactionId": id, "partitionId": batch.partition_id, "leaseId": batch.lease, "status": status, "error": error});
        let items = json!([item("a", "completed", errors[0]), item("b", "failed", errors[1])]);
        db.run(&format!("SELECT queen.ack_batch({})", quote(&items.to_string()))).await;
        assert_eq!(db.rows("SELECT transaction_id, error FROM queen.dlq()").await, format!("b|{wanted}"));
    }
}

#[queen_tests::on_both_engines]
async fn the_reason_defaults_to_fatal_or_retries_exhausted() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryLimit": 0}"#).await;
    for (status, reason, wanted) in [
        ("dlq", "NULL", "fatal"),
        ("failed", "NULL", "retries_exhausted"),
        ("failed", "'decode_error'", "decode_error"),
    ] {
        db.run("SELECT queen.push('q', '1')").await;
        let batch = db.pop("'q'").await;
        db.run(&format!("SELECT queen.nack('{}', '{}', 'e', '{status}', {reason})", batch.lease, batch.ids)).await;
        assert_eq!(db.rows("SELECT reason FROM queen.dlq(max_rows => 1)").await, wanted);
    }
}

#[queen_tests::on_both_engines]
async fn an_error_text_is_cut_at_four_kibibytes_between_characters() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let batch = db.pop("'q'").await;
    let text = format!("x{}", "é".repeat(3000));
    db.ack_with(&batch, "a", "dlq", &batch.lease, &quote(&text)).await;
    let stored = db.rows("SELECT octet_length(error), left(error, 3), right(error, 1) FROM queen.dlq()").await;
    assert_eq!(stored, "4095|xéé|é");
}

#[queen_tests::on_both_engines]
async fn each_group_has_its_own_dead_letter_of_a_message() {
    let db = Db::new().await;
    let one = push_and_file_dead_letter(&db, "g1").await;
    let two = file_dead_letter(&db, "g2").await;
    assert_ne!(one, two);
    assert_eq!(db.rows("SELECT consumer_group, dead_letters FROM queen.dlq_depth ORDER BY 1").await, "g1|1\ng2|1");
    assert_eq!(db.rows("SELECT dead_letters FROM queen.queues").await, "2");
    // Moving or deleting a dead letter does not affect those of other groups.
    assert_eq!(db.rows(&format!("SELECT queen.dlq_delete_row('{one}')")).await, "1");
    assert_eq!(db.rows(&format!("SELECT queen.dlq_delete_row('{one}')")).await, "0");
    assert_eq!(db.rows("SELECT consumer_group FROM queen.dlq()").await, "g2");
    file_dead_letter(&db, "g3").await;
    assert_eq!(move_dead_letter(&db, &format!("'{two}', 'elsewhere'")).await["result"], "moved");
    assert_eq!(db.rows("SELECT consumer_group FROM queen.dlq()").await, "g3");
}

#[queen_tests::on_both_engines]
async fn dlq_delete_removes_the_dead_letters_of_all_groups_for_one_message() {
    let db = Db::new().await;
    push_and_file_dead_letter(&db, "g1").await;
    file_dead_letter(&db, "g2").await;
    db.push("q", "b").await;
    let batch = db.pop("'q', 'g1'").await;
    db.ack(&batch, "b", "dlq").await;
    let delete = format!("SELECT queen.dlq_delete('{}', 'a')", batch.partition_id);
    assert_eq!(db.rows(&delete).await, "2");
    assert_eq!(db.rows(&delete).await, "0");
    assert_eq!(db.rows("SELECT transaction_id FROM queen.dlq()").await, "b");
    assert_eq!(db.stored_ids("q").await, "a b", "the messages stay in the queue");
}

#[queen_tests::on_both_engines]
async fn dlq_purge_needs_an_exact_queue_name_and_accepts_a_group() {
    let db = Db::new().await;
    push_and_file_dead_letter(&db, "g1").await;
    file_dead_letter(&db, "g2").await;
    for unmatched in ["'Q'", "'%'", "'q', 'g'", "'unknown'"] {
        assert_eq!(db.rows(&format!("SELECT queen.dlq_purge({unmatched})")).await, "0", "{unmatched}");
    }
    assert_eq!(db.sqlstate("SELECT queen.dlq_purge(NULL)").await, "22023");
    assert_eq!(db.sqlstate("SELECT queen.dlq_purge('')").await, "QN001");
    assert_eq!(db.rows("SELECT queen.dlq_purge('q', 'g1')").await, "1");
    assert_eq!(db.rows("SELECT queen.dlq_purge('q')").await, "1");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "0");
}

#[queen_tests::on_both_engines]
async fn dlq_lists_the_newest_failure_first_with_filters_and_pages() {
    let db = Db::new().await;
    db.push("q", "a b c d e").await;
    for id in ["a", "b", "c", "d", "e"] {
        let batch = db.pop("'q', 'g', subscription_mode => 'all'").await;
        db.ack(&batch, id, "dlq").await;
    }
    // The order is stable even if two failures have the same time.
    db.run("UPDATE queen.dead_letter_record SET failed_at = (SELECT max(failed_at) FROM queen.dead_letter_record) WHERE transaction_id IN ('d', 'e')").await;
    let list = |arguments: &str| format!("SELECT string_agg(transaction_id, ' ') FROM queen.dlq({arguments})");
    assert_eq!(db.rows(&list("")).await, "e d c b a");
    assert_eq!(db.rows(&list("max_rows => 2, skip => 1")).await, "d c");
    assert_eq!(db.rows(&list("max_rows => 0")).await, "~");
    assert_eq!(db.rows(&list("'q', 'g', skip => 4")).await, "a");
    assert_eq!(db.rows(&list("'q', 'h'")).await, "~");
    assert_eq!(db.rows(&list("'r'")).await, "~");
    for bad in ["max_rows => -1", "skip => -1"] {
        assert_eq!(db.sqlstate(&list(bad)).await, "22023", "{bad}");
    }
}

#[queen_tests::on_both_engines]
async fn a_dead_letter_is_stored_in_the_transaction_that_reports_the_failure() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let batch = db.pop("'q'").await;
    db.run("BEGIN").await;
    assert_eq!(db.ack(&batch, "a", "dlq").await, "ok released dlq");
    let other = db.session().await;
    assert_eq!(other.rows("SELECT count(*) FROM queen.dlq()").await, "0");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "1");
    db.run("COMMIT").await;
    assert_eq!(other.rows("SELECT count(*) FROM queen.dlq()").await, "1");
}

#[queen_tests::on_both_engines]
async fn retention_keeps_dead_letters_and_they_can_still_be_moved() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxWaitTimeSeconds": 10}"#).await;
    let id = push_and_file_dead_letter(&db, "g").await;
    db.age("q", 11).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.stored_ids("q").await, "");
    assert_eq!(db.rows("SELECT transaction_id, payload FROM queen.dlq()").await, "a|0");
    assert_eq!(move_dead_letter(&db, &quote(&id)).await["offset"], 1, "the queue does not reuse offsets");
}

#[queen_tests::on_both_engines]
async fn dropping_a_queue_removes_its_dead_letters_but_dropping_a_group_does_not() {
    let db = Db::new().await;
    push_and_file_dead_letter(&db, "g").await;
    db.run("SELECT queen.drop_consumer_group('g'); SELECT queen.seek('q', 'g', to_timestamp => '-infinity'); SELECT queen.maintain()").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "1");
    db.push("r", "x").await;
    assert_eq!(db.rows("SELECT queen.drop_queue('r')").await, "t");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "1");
    assert_eq!(db.rows("SELECT queen.drop_queue('q')").await, "t");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "0");
}

#[queen_tests::on_both_engines]
async fn a_message_that_is_filed_twice_has_one_dead_letter() {
    let db = Db::new().await;
    let first = push_and_file_dead_letter(&db, "g").await;
    db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    let batch: Batch = db.pop("'q', 'g'").await;
    assert_eq!(db.ack(&batch, "a", "dlq").await, "ok released dlq");
    assert_eq!(db.rows("SELECT id FROM queen.dlq()").await, first);
}

/// An index entry has a limited size, so the index on dead letters must not contain the transaction id itself.
#[queen_tests::on_both_engines]
async fn a_message_with_the_longest_transaction_id_can_be_filed() {
    let db = Db::new().await;
    let id = "(SELECT left(string_agg(md5(g::text), ''), 65535) FROM generate_series(1, 2100) g)";
    db.run("SELECT queen.configure('q', '{\"retryLimit\": 0}')").await;
    db.run(&format!("SELECT queen.push('q', '1', transaction_id => {id}); SELECT queen.push('q', '2')")).await;
    let nack = "SELECT n.dlq FROM queen.pop('q', 'g', subscription_mode => 'all') p, \
                queen.nack(p.lease_id, p.transaction_id, 'x') n";
    assert_eq!(db.rows(nack).await, "t");
    assert_eq!(db.rows("SELECT payload FROM queen.pop('q', 'g')").await, "2", "the group continues after it");
    let delete = format!("SELECT queen.dlq_delete(partition_id, {id}) FROM queen.partitions");
    assert_eq!(db.rows(&delete).await, "1");
}
