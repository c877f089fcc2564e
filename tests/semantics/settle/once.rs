//! `begin_once`, `finish_once`, `fail_once` and `original_message`. The layer workers runs them through the libraries.

use crate::support::{Batch, Db};

const A: &str = "0190aaaa-0000-7000-8000-00000000000a";
const B: &str = "0190aaaa-0000-7000-8000-00000000000b";

async fn are_new(db: &Db, ids: &str, group: &str) -> String {
    db.rows(&format!("SELECT queen.begin_once('c', '{{{ids}}}', '{group}') -> 'isNew'")).await
}

fn finish(ids: &str, batch: &Batch, more: &str) -> String {
    format!("SELECT queen.finish_once(pg_current_xact_id()::text, 'c', '{{{ids}}}', 'g', '{}' {more})", batch.lease)
}

fn acks(batch: &Batch, members: &str) -> String {
    format!(r#", acks => '[{{"partitionId": "{}", "transactionId": "{}", {members}}}]'"#, batch.partition_id, batch.ids)
}

#[queen_tests::on_both_engines]
async fn only_the_finish_marks_and_it_shares_the_marks_of_process_once() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    let batch = db.pop("'q', batch => 2").await;
    for _ in 0..2 {
        assert_eq!(are_new(&db, &format!("{A},{B},{A}"), "g").await, "[true,true,false]");
    }
    db.run(&format!("SELECT queen.process_once('c', '{B}', 'g')")).await;
    assert_eq!(are_new(&db, &format!("{A},{B}"), "g").await, "[true,false]");
    assert_eq!(db.sqlstate(&finish(&format!("{A},{B}"), &batch, ", 2")).await, "QN034");
    assert_eq!(db.sqlstate(&finish(A, &batch, ", 1")).await, "QN033");
    db.run(&finish(A, &batch, ", 2")).await;
    assert_eq!(db.rows(&format!("SELECT queen.process_once('c', '{A}', 'g')")).await, "f");
    assert_eq!(are_new(&db, A, "other").await, "[true]");
    db.expire_leases().await;
    assert_eq!(db.pop("'q'").await.ids, "");
}

#[queen_tests::on_both_engines]
async fn a_finish_needs_its_transaction_and_its_lease() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let first = db.pop("'q'").await;
    let begun = db.rows("BEGIN; SAVEPOINT s; SELECT queen.begin_once('c', '{}', 'g') ->> 'transaction'").await;
    assert_eq!(db.rows("SELECT pg_current_xact_id()").await, begun);
    db.run("COMMIT").await;
    let late = format!("SELECT queen.finish_once('{begun}', 'c', '{{{A}}}', 'g', '{}')", first.lease);
    assert_eq!(db.sqlstate(&late).await, "QN032");
    assert_eq!(db.sqlstate(&finish("NULL", &first, "")).await, "22023");
    for bad in [", acks => '[]'".to_owned(), acks(&first, r#""status": "failed""#)] {
        assert_eq!(db.sqlstate(&finish(A, &first, &bad)).await, "QN008");
    }
    db.expire_leases().await;
    let second = db.pop("'q'").await;
    let completion = acks(&first, r#""status": "completed""#);
    for more in ["", &completion] {
        assert_eq!(db.sqlstate(&finish(A, &first, more)).await, "QN033");
    }
    db.run(&finish(A, &second, &completion)).await;
    assert_eq!(db.sqlstate(&finish(B, &second, &completion)).await, "QN033");
}

#[queen_tests::on_both_engines]
async fn an_uncommitted_mark_skips_nothing_and_delays_no_begin() {
    let db = Db::new().await;
    let other = db.session().await;
    other.run(&format!("BEGIN; SELECT queen.process_once('c', '{A}', 'g')")).await;
    assert_eq!(are_new(&db, A, "g").await, "[true]");
    other.run("COMMIT").await;
    assert_eq!(are_new(&db, A, "g").await, "[false]");
}

#[queen_tests::on_both_engines]
async fn only_the_result_of_an_exactly_once_handler_outlasts_a_seek() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    let batch = db.pop("'q'").await;
    db.run(&finish(A, &batch, &acks(&batch, r#""status": "completed", "jobResult": 7"#))).await;
    db.run("SELECT queen.ack_with_result(lease_id, transaction_id, '8') FROM queen.pop('q')").await;
    let results = "SELECT string_agg(coalesce(r.result::text, '-'), ' ' ORDER BY m.transaction_id)
                     FROM queen.messages('q') m, queen.job_result('q', m.message_id) r";
    let seek = "SELECT queen.seek('q', '__QUEUE_MODE__', to_timestamp => '-infinity')";
    assert_eq!(db.rows(results).await, "7 8");
    db.run(seek).await;
    assert_eq!(db.rows(results).await, "- -");
    db.run(&finish("", &db.pop("'q', batch => 2").await, ", 2")).await;
    assert_eq!(db.rows(results).await, "7 -");
    db.run(&format!("SELECT pg_sleep(1); {seek}")).await;
    db.run("SELECT queen.ack_with_result(lease_id, transaction_id, '9') FROM queen.pop('q')").await;
    assert_eq!(db.rows(results).await, "9 -");
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn a_batch_that_has_committed_early_dies_whole_and_does_not_come_again() {
    let db = Db::new().await;
    db.push_to("q", "one", "a old b").await;
    db.push_to("q", "two", "c d").await;
    let lease = db.rows("SELECT DISTINCT lease_id FROM queen.pop('q', batch => 9, max_partitions => 2)").await;
    db.push_to("q", "one", "later").await;
    let fail = |failure: &str| {
        format!(
            "SELECT queen.fail_once('{lease}', array_agg(message_id), '{failure}')
               FROM queen.messages('q') WHERE transaction_id <> 'old'"
        )
    };
    assert_eq!(db.sqlstate(&fail("{}")).await, "QN008");
    for filed in ["4", "0"] {
        assert_eq!(
            db.rows(&fail(r#"{"error": "early", "class": "permanent", "code": "committed_early"}"#)).await,
            filed
        );
    }
    let dead = "SELECT string_agg(transaction_id, ' ' ORDER BY transaction_id), error, error_code FROM queen.dlq('q') GROUP BY 2, 3";
    assert_eq!(db.rows(dead).await, "a b c d|early|committed_early");
    let outcomes = "SELECT string_agg(r.outcome, ' ' ORDER BY m.transaction_id)
                      FROM queen.messages('q') m, queen.job_result('q', m.message_id) r";
    assert_eq!(db.rows(outcomes).await, "dead dead dead dead completed");
    assert_eq!(db.pop_all("'q', batch => 9").await, "later");
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn replays_and_repairs_keep_the_original_and_a_producer_cannot_imitate_them() {
    let db = Db::new().await;
    let fail = r#"SELECT o ->> 'messageId', o ->> 'transactionId' FROM queen.pop('q') m,
                         queen.original_message(m.partition_id, m."offset") o,
                         queen.nack(m.lease_id, m.transaction_id, 'e', 'dlq')"#;
    let headers = format!(r#"{{"x-causation-id": "{A}", "x-original-transaction-id": "t", "x-replay-hops": "1"}}"#);
    let push =
        format!("SELECT message_id FROM queen.push('q', '1', transaction_id => 'repair:1', headers => '{headers}')");
    let original = format!("{}|repair:1", db.rows(&push).await);
    assert_eq!(db.rows(fail).await, original);
    for call in ["dlq_move_v1(id)", "dlq_repair(id, '2', 'why')"] {
        db.run(&format!("SELECT queen.{call} FROM queen.dlq('q')")).await;
        assert_eq!(db.rows(fail).await, original);
    }
    let partition = db.partition_id("q", "Default").await;
    for offset in [-1, 3, i64::MAX] {
        assert_eq!(db.rows(&format!("SELECT queen.original_message('{partition}', {offset}) IS NULL")).await, "t");
    }
}

#[tokio::test]
async fn the_transaction_watches_its_client_unless_somebody_has_chosen() {
    let db = Db::new().await;
    let show = "SHOW client_connection_check_interval";
    for (choice, during, after) in
        [("DEFAULT", "1s", "0"), ("0", "0", "0"), ("'7s'", "7s", "7s"), ("DEFAULT", "1s", "0")]
    {
        db.run(&format!("SET client_connection_check_interval = {choice}")).await;
        db.run("BEGIN").await;
        are_new(&db, A, "g").await;
        assert_eq!(db.rows(show).await, during);
        db.run("COMMIT").await;
        assert_eq!(db.rows(show).await, after);
    }
}
