//! Invalid pushes are refused and store nothing. Values at a limit are accepted.

use crate::support::{Db, quote};

#[tokio::test]
async fn json_null_is_a_payload_and_sql_null_is_not() {
    let db = Db::new().await;
    db.run(
        "SELECT queen.push('q', 'null'); SELECT queen.push_many('q', ARRAY['null']::jsonb[]);
            SELECT queen.push_batch('[{\"queue\":\"q\",\"payload\":null}]')",
    )
    .await;
    assert_eq!(db.rows("SELECT payload_text FROM queen.messages('q')").await, "null\nnull\nnull");
    for sql in [
        "SELECT queen.push('q', NULL)",
        "SELECT queen.push_many('q', ARRAY['1', NULL]::jsonb[])",
        r#"SELECT queen.push_batch('[{"queue":"q"}]')"#,
    ] {
        assert_eq!(db.sqlstate(sql).await, "QN002", "{sql}");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q')").await, "3");
}

#[tokio::test]
async fn an_invalid_item_prevents_the_whole_push() {
    let db = Db::new().await;
    let long = "x".repeat(65_536);
    for (item, state) in [
        (r#"{"queue":"q"}"#.to_owned(), "QN002"),
        (r#"{"queue":"","payload":1}"#.to_owned(), "QN001"),
        (r#"{"queue":"a\u0001","payload":1}"#.to_owned(), "QN001"),
        (r#"{"queue":"q","partition":" ","payload":1}"#.to_owned(), "QN001"),
        (r#"{"queue":"q","payload":1,"transactionId":""}"#.to_owned(), "QN004"),
        (r#"{"queue":"q","payload":1,"transactionId":"\n"}"#.to_owned(), "QN004"),
        (format!(r#"{{"queue":"q","payload":1,"transactionId":"{long}"}}"#), "QN005"),
        (r#"{"queue":"q","payload":1,"traceId":"x"}"#.to_owned(), "22P02"),
        (r#"{"queue":"q","payload":1,"headers":[]}"#.to_owned(), "QN002"),
        (r#"{"queue":5,"payload":1}"#.to_owned(), "QN008"),
    ] {
        let sql = format!("SELECT queen.push_batch({})", quote(&format!(r#"[{{"queue":"fine","payload":1}},{item}]"#)));
        assert_eq!(db.sqlstate(&sql).await, state, "{item:.80}");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "0");
}

#[queen_tests::on_both_engines]
async fn a_transaction_id_may_have_65535_bytes() {
    let db = Db::new().await;
    let id = "é".repeat(32_767) + "x";
    assert_eq!(id.len(), 65_535);
    db.run(&format!("SELECT queen.push('q', '1', transaction_id => {})", quote(&id))).await;
    let again = db.rows(&format!("SELECT status FROM queen.push('q', '1', transaction_id => {})", quote(&id))).await;
    assert_eq!(again, "duplicate");
    let batch = db.pop("'q'").await;
    assert_eq!(db.ack(&batch, &id, "completed").await, "ok released");
}

#[tokio::test]
async fn a_payload_may_have_max_payload_bytes_but_not_more() {
    let db = Db::new().await;
    db.run("SET queen.max_payload_bytes = 100").await;
    let at_limit = format!("\"{}\"", "x".repeat(98));
    let over = format!("\"{}\"", "x".repeat(99));
    for (payload, accepted) in [(at_limit, true), (over, false)] {
        for sql in [
            format!("SELECT queen.push('q', {})", quote(&payload)),
            format!("SELECT queen.push_many('q', ARRAY[{}]::jsonb[])", quote(&payload)),
            format!(r#"SELECT queen.push_batch('[{{"queue":"q","payload":{payload}}}]')"#),
        ] {
            if accepted {
                db.run(&sql).await;
            } else {
                let (state, message) = db.error(&sql).await;
                assert_eq!(state, "QN003");
                assert!(message.contains("101") && message.contains("100"), "{message}");
                assert!(!message.contains("xxx"), "{message}");
            }
        }
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q')").await, "3");
}

#[tokio::test]
async fn a_push_without_items_is_accepted() {
    let db = Db::new().await;
    assert_eq!(db.rows("SELECT queen.push_batch('[]')").await, "");
    assert_eq!(db.rows("SELECT queen.push_batch_json('[]')").await, "[]");
    assert_eq!(db.rows("SELECT queen.push_many('q', '{}'::jsonb[])").await, "");
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "0");
}

#[tokio::test]
async fn push_many_needs_as_many_ids_as_payloads() {
    let db = Db::new().await;
    let state =
        db.sqlstate("SELECT queen.push_many('q', ARRAY['1','2']::jsonb[], transaction_ids => ARRAY['a'])").await;
    assert_eq!(state, "22023");
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "0");
}

/// The broker must check this itself, because it writes without PostgreSQL's executor.
#[queen_tests::on_both_engines]
async fn a_read_only_transaction_cannot_push_pop_or_acknowledge() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let batch = db.pop("'q'").await;
    db.push("q", "b").await;
    for sql in [
        "SELECT queen.push('q', '1')".to_owned(),
        "SELECT queen.push_many('q', ARRAY['1']::jsonb[])".to_owned(),
        r#"SELECT queen.push_batch('[{"queue":"q","payload":1}]')"#.to_owned(),
        "SELECT * FROM queen.pop('q', 'g')".to_owned(),
        format!("SELECT queen.ack('{}', 'a', lease_id => '{}')", batch.partition_id, batch.lease),
        format!("SELECT queen.ack_lease('{}')", batch.lease),
    ] {
        db.run("BEGIN READ ONLY").await;
        assert_eq!(db.sqlstate(&sql).await, "25006", "{sql}");
        db.run("ROLLBACK").await;
    }
    db.run("BEGIN READ ONLY").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q')").await, "2");
    db.run("COMMIT").await;
    assert_eq!(db.stored_ids("q").await, "a b");
}

/// A parallel worker does not commit, so the messages would be lost.
#[queen_tests::on_both_engines]
async fn a_push_in_a_parallel_worker_is_refused() {
    let db = Db::new().await;
    db.run(
        "CREATE FUNCTION claims(i int) RETURNS boolean LANGUAGE plpgsql PARALLEL SAFE AS
         $$ BEGIN PERFORM queen.push('q', to_jsonb(i)); RETURN true; END $$;
         CREATE TABLE many AS SELECT g AS i FROM generate_series(1, 1000) g",
    )
    .await;
    db.run("SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0").await;
    assert_eq!(db.sqlstate("SELECT count(*) FROM many WHERE claims(i)").await, "25000");
}
