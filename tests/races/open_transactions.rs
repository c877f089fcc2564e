//! A transaction that has pushed and stays open blocks no other session. So an application can push in the transaction
//! that changes its data.

use queen_tests::session::{Session, batch};
use queen_tests::shared_cluster;

/// Returns the calls of the other sessions: name and SQL.
fn other_calls(round: usize) -> Vec<(&'static str, String)> {
    vec![
        ("push", "SELECT queen.push('orders', '{}')".to_owned()),
        (
            "push_batch",
            format!(
                "SELECT queen.push_batch({})",
                batch("orders", "Default", &[&format!("b{round}")])
            ),
        ),
        (
            "pop and ack",
            "DO $$ DECLARE m queen.message; BEGIN
                 FOR m IN SELECT * FROM queen.pop('orders', 'workers', 3, lease_seconds => 60) LOOP
                     PERFORM queen.ack(m.partition_id, m.transaction_id, consumer_group => 'workers', lease_id => m.lease_id);
                 END LOOP;
             END $$"
                .to_owned(),
        ),
        (
            "pop by name",
            "SELECT count(*) FROM queen.pop('orders', 'named', 2, 'Default', auto_ack => true, subscription_mode => 'all')"
                .to_owned(),
        ),
        ("maintain", "SELECT queen.maintain()".to_owned()),
    ]
}

/// Runs `begin` and `meanwhile` in a transaction that stays open, and checks that no other call waits for it.
async fn check_nothing_waits_for(begin: &str, meanwhile: &str) {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let a = Session::open(cluster, &db).await;
    a.append("orders", "Default", &["first", "second"]).await;
    a.run("SELECT count(*) FROM queen.pop('orders', 'workers', subscription_mode => 'all', lease_seconds => 1)").await;
    a.run("SELECT queen.seek('orders', 'workers', to_timestamp => '-infinity')").await;

    let other = Session::open(cluster, &db).await;
    let observer = Session::open(cluster, &db).await;
    a.run(begin).await;
    a.run(meanwhile).await;
    for round in 0..3 {
        for (name, sql) in other_calls(round) {
            let (call, waits) = other.start_and_watch(&observer, &sql).await;
            assert!(!waits, "{name} waits for \"{begin}; {meanwhile}\"");
            call.result().await;
        }
    }
    a.run("SELECT queen.push('orders', '\"last\"', transaction_id => 'last')").await;
    a.run("COMMIT").await;
    // The transaction was open all the time, so its pushes are stored last.
    let stored = a.stored_ids("orders").await;
    assert_eq!(stored["Default"].last().map(String::as_str), Some("last"));
    let held = stored["Default"].iter().filter(|t| *t == "held").count();
    assert_eq!(held, 1, "the push of the open transaction is stored once");
    assert_eq!(a.rows("SELECT * FROM queen.verify()").await, Vec::<Vec<_>>::new());
}

const PUSH: &str = "SELECT queen.push('orders', '\"held\"', transaction_id => 'held')";

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn open_transaction_with_a_push_blocks_no_other_session() {
    check_nothing_waits_for("BEGIN", PUSH).await;
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn open_savepoint_with_a_push_blocks_no_other_session() {
    check_nothing_waits_for("BEGIN", &format!("SAVEPOINT s; {PUSH}")).await;
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn open_repeatable_read_transaction_with_a_push_blocks_no_other_session() {
    check_nothing_waits_for("BEGIN ISOLATION LEVEL REPEATABLE READ", PUSH).await;
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn open_serializable_transaction_with_a_push_blocks_no_other_session() {
    check_nothing_waits_for("BEGIN ISOLATION LEVEL SERIALIZABLE", PUSH).await;
}

/// Returns each partition of a queue with the number of its segments and messages.
async fn segments(session: &Session, queue: &str) -> Vec<(String, i64, i64)> {
    session
        .rows(&format!(
            "SELECT p.name, count(*), sum(s.frames) FROM queen.queue q JOIN queen.partition p USING (qid)
               JOIN queen.segment s USING (pid) WHERE q.name = '{queue}' GROUP BY 1 ORDER BY 1"
        ))
        .await
        .into_iter()
        .map(|row| {
            let text = |i: usize| row[i].clone().expect("a column");
            (text(0), text(1).parse().expect("count"), text(2).parse().expect("sum"))
        })
        .collect()
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn row_trigger_of_a_large_insert_writes_full_segments() {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let a = Session::open(cluster, &db).await;
    a.run(
        "CREATE TABLE line (id int, customer int);
         CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
             PERFORM queen.push('lines', jsonb_build_object('id', new.id), 'c' || new.customer);
             RETURN new;
         END $$;
         CREATE TRIGGER tell AFTER INSERT ON line FOR EACH ROW EXECUTE FUNCTION tell()",
    )
    .await;
    a.run("INSERT INTO line SELECT i, i % 4 FROM generate_series(1, 10000) i").await;
    // About 860 of these messages fill a segment.
    let expected: Vec<_> = (0..4).map(|c| (format!("c{c}"), 3, 2500)).collect();
    assert_eq!(segments(&a, "lines").await, expected);
    // The messages are in the order of the rows.
    let ids = a
        .one(
            "SELECT bool_and(id > before) FROM (
                 SELECT (payload->>'id')::int AS id, lag((payload->>'id')::int, 1, 0) OVER (ORDER BY \"offset\") AS before
                   FROM queen.messages('lines', 'c1', max_rows => 10000)) x",
        )
        .await;
    assert_eq!(ids, "t");
    // An insert that is rolled back writes nothing.
    a.run("BEGIN; SAVEPOINT s; INSERT INTO line SELECT i, 7 FROM generate_series(1, 100) i; ROLLBACK TO s; COMMIT")
        .await;
    assert_eq!(segments(&a, "lines").await, expected);
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn open_transaction_that_has_used_an_ended_lease_does_not_block_the_partition() {
    let s = crate::first_contact::sessions(2).await;
    s[0].append("q", "p", &["a", "b"]).await;
    let lease = s[0].one("SELECT lease_id FROM queen.pop('q')").await;
    s[0].run(&format!("SELECT queen.ack_lease('{lease}')")).await;
    s[0].run(&format!("BEGIN; SELECT queen.ack_lease('{lease}'), queen.release('{lease}')")).await;
    assert_eq!(s[1].pop("'q'").await.len(), 1);
    s[0].run("COMMIT").await;
}
