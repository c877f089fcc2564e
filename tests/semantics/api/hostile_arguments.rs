//! NULL, negative, zero and very large arguments are accepted or refused with a specific SQLSTATE.

use crate::support::Db;
use queen_tests::by_engine;

const ID: &str = "'0190aaaa-0000-7000-8000-00000000000f'";

#[queen_tests::on_both_engines]
async fn null_for_an_optional_argument_means_its_default() {
    let db = Db::new().await;
    db.run("SELECT queen.push('q', '1', NULL, NULL, NULL, NULL); SELECT queen.push_many('q', ARRAY['1']::jsonb[], NULL, NULL)").await;
    assert_eq!(db.rows("SELECT partition, last_offset FROM queen.partitions").await, "Default|1");
    let batch = db.pop("'q', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL").await;
    assert_eq!((batch.group.as_str(), batch.attempt), ("__QUEUE_MODE__", 1));
    assert_ne!(batch.lease, "", "auto_ack is off");
    let verdict = db
        .rows(&format!(
            "SELECT success, lease_released FROM queen.ack('{}', '{}', NULL, NULL, '{}', NULL, NULL)",
            batch.partition_id, batch.ids, batch.lease
        ))
        .await;
    assert_eq!(verdict, "t|t");
    let batch = db.pop("'q'").await;
    assert_eq!(db.rows(&format!("SELECT queen.renew_lease('{}', NULL) IS NOT NULL", batch.lease)).await, "t");
    db.run(&format!("SELECT queen.nack('{}', '{}', NULL, NULL, NULL)", batch.lease, batch.ids)).await;
    db.run(
        "SELECT queen.dlq(NULL, NULL, NULL, NULL); SELECT queen.verify(NULL); SELECT queen.configure('q', NULL, NULL)",
    )
    .await;
    assert_eq!(db.rows("SELECT queen.drop_consumer_group('__QUEUE_MODE__', NULL, NULL)").await, "1");
    assert_eq!(db.sqlstate("SELECT queen.pop_matching(NULL, NULL)").await, "22023");
    assert_eq!(db.sqlstate("SELECT queen.seek('q', NULL)").await, "QN015");
    assert_eq!(db.rows("SELECT queen.seek('q', NULL, true, NULL, NULL)").await, "1");
}

#[queen_tests::on_both_engines]
async fn numbers_out_of_range_are_refused_with_their_value() {
    let db = Db::new().await;
    db.push("q", "a").await;
    for call in [
        "queen.pop('q', batch => 0)".to_owned(),
        "queen.pop('q', batch => -1)".to_owned(),
        "queen.pop('q', batch => -2147483648)".to_owned(),
        "queen.pop('q', lease_seconds => 0)".to_owned(),
        "queen.pop('q', lease_seconds => -5)".to_owned(),
        "queen.pop('q', lease_seconds => 604801)".to_owned(),
        "queen.pop('q', lease_seconds => 2147483647)".to_owned(),
        "queen.pop_json('q', batch => 0)".to_owned(),
        "queen.pop_matching('', batch => 0)".to_owned(),
        "queen.pop_matching('', lease_seconds => 0)".to_owned(),
        "queen.pop_matching_json('', batch => -7)".to_owned(),
        format!("queen.renew_lease({ID}, 0)"),
        format!("queen.renew_lease({ID}, -1)"),
        format!("queen.renew_lease({ID}, 2147483647)"),
        "queen.dlq(max_rows => -1)".to_owned(),
        "queen.dlq(skip => -1)".to_owned(),
        "queen.messages(max_rows => -1)".to_owned(),
        "queen.messages(skip => -2147483648)".to_owned(),
        format!("queen.read({ID}, -1)"),
        format!("queen.read({ID}, -9223372036854775808)"),
        format!("queen.read({ID}, 0, -1)"),
    ] {
        let (state, message) = db.error(&format!("SELECT {call}")).await;
        assert_eq!(state, "22023", "{call}");
        assert!(message.contains(|c: char| c.is_ascii_digit()), "the message contains the value: {message}");
    }
    assert_eq!(db.sqlstate("CALL queen.wait('q', 'g', -1)").await, "22023");
    for argument in ["batch => 0", "lease_seconds => 0", "timeout_ms => -1", "gather_ms => -1", "gather_ms => 1000"] {
        assert_eq!(db.sqlstate(&format!("CALL queen.next('q', {argument})")).await, "22023", "{argument}");
    }
    for queues in ["NULL", "'{}'", "'{q,NULL}'", "'{{q},{p}}'"] {
        assert_eq!(db.sqlstate(&format!("CALL queen.wait_any({queues}, 'g', 0)")).await, "22023", "{queues}");
    }
    assert_eq!(db.sqlstate("CALL queen.wait_any(ARRAY[''], 'g', 0)").await, "QN001");
    assert_eq!(db.rows("SELECT count(*) FROM queen.cursor").await, "0");
}

#[queen_tests::on_both_engines]
async fn the_smallest_and_largest_numbers_are_accepted() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    for pop in [
        "batch => 2147483647",
        "max_partitions => 2147483647",
        "max_partitions => -2147483648",
        "lease_seconds => 1",
        "lease_seconds => 604800",
        "batch => 1",
    ] {
        let batch = db.pop(&format!("'q', {pop}")).await;
        assert!(batch.ids.starts_with(by_engine(&['a'][..], &['a', 'b'])), "{pop}");
        db.run(&format!("SELECT queen.release('{}')", batch.lease)).await;
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages(max_rows => 2147483647)").await, "2");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages(skip => 2147483647)").await, "0");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq(max_rows => 2147483647, skip => 2147483647)").await, "0");
    let id = db.partition_id("q", "Default").await;
    assert_eq!(
        db.rows(&format!("SELECT count(*) FROM queen.read('{id}', 9223372036854775807, 2147483647)")).await,
        "0"
    );
    db.verify().await;
}

#[tokio::test]
async fn arrays_must_have_one_dimension_but_may_have_any_bounds() {
    let db = Db::new().await;
    assert_eq!(db.sqlstate("SELECT queen.push_many('q', ARRAY[ARRAY['1'],ARRAY['2']]::jsonb[])").await, "22023");
    assert_eq!(
        db.sqlstate(
            "SELECT queen.push_many('q', ARRAY['1','2']::jsonb[], transaction_ids => ARRAY[ARRAY['a'],ARRAY['b']])"
        )
        .await,
        "22023"
    );
    db.run("SELECT queen.push_many('q', '[5:6]={1,2}'::jsonb[], transaction_ids => '[0:1]={a,b}'::text[])").await;
    assert_eq!(db.stored_ids("q").await, "a b");
}

#[tokio::test]
async fn decode_segment_refuses_bytes_that_are_not_a_segment() {
    let db = Db::new().await;
    for bytes in [
        "''",
        "'\\x00'",
        "'\\xffffffffffffffffffffffffffffffffffffffff'",
        "repeat('queen', 1000)::bytea",
        "convert_to(repeat(E'\\x7f', 100000), 'UTF8')",
    ] {
        let state = db.sqlstate(&format!("SELECT queen.decode_segment({bytes})")).await;
        assert!(["QN011", "QN012"].contains(&state.as_str()), "{bytes} {state}");
    }
}

#[queen_tests::on_both_engines]
async fn wait_is_refused_in_a_transaction_and_returns_at_once_with_timeout_zero() {
    let db = Db::new().await;
    db.push("q", "a").await;
    assert_eq!(db.rows("CALL queen.wait('q', '__QUEUE_MODE__', 0)").await, "t");
    db.pop("'q'").await;
    assert_eq!(db.rows("CALL queen.wait('q', '__QUEUE_MODE__', 0)").await, "f");
    assert_eq!(db.rows("CALL queen.wait('unknown', 'g', 0)").await, "f");
    db.run("BEGIN").await;
    assert_eq!(db.sqlstate("CALL queen.wait('q', 'g', 0)").await, "25001");
    db.run("ROLLBACK").await;
    db.run("CREATE FUNCTION waits() RETURNS boolean LANGUAGE plpgsql AS $$ DECLARE r boolean; BEGIN CALL queen.wait('q', 'g', 0, r); RETURN r; END $$").await;
    assert_eq!(db.sqlstate("SELECT waits()").await, "25001");
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "1", "waiting creates no queue");
}

#[queen_tests::on_both_engines]
async fn an_error_rolled_back_to_a_savepoint_keeps_pending_pushes() {
    let db = Db::new().await;
    db.run("BEGIN; SELECT queen.push('q', '1', transaction_id => 'a')").await;
    for (n, call) in [
        "queen.push('', '1')",
        "queen.push('q', NULL)",
        "queen.pop('q', batch => 0)",
        "queen.push_batch('5')",
        "queen.configure('q', '{\"x\": 1}')",
    ]
    .iter()
    .enumerate()
    {
        db.run(&format!("SAVEPOINT s{n}")).await;
        db.sqlstate(&format!("SELECT {call}")).await;
        db.run(&format!("ROLLBACK TO s{n}")).await;
    }
    db.run("SELECT queen.push('q', '1', transaction_id => 'b'); COMMIT").await;
    assert_eq!(db.stored_ids("q").await, "a b");
    db.verify().await;
}
