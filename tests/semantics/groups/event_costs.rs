//! The index searches and rows that an event with its own key costs, and the duplicate of a unique job.

use crate::support::Db;

const KEYS: i64 = 40;

/// Returns by how much the statement raises a counter of `pg_stat_xact_user_tables` for these tables.
async fn count(db: &Db, counter: &str, tables: &str, statement: &str) -> i64 {
    let sum = format!("SELECT sum({counter}) FROM pg_stat_xact_user_tables WHERE relname = ANY ('{{{tables}}}')");
    db.run("BEGIN").await;
    let before: i64 = db.rows(&sum).await.parse().expect("a number");
    db.run(statement).await;
    let after: i64 = db.rows(&sum).await.parse().expect("a number");
    db.run("COMMIT").await;
    after - before
}

async fn publish_to_keys(db: &Db, keys: i64) {
    db.run(&format!(r#"SELECT queen.push('q', '{{"type": "a"}}', n::text) FROM generate_series(1, {keys}) n"#)).await;
}

#[tokio::test]
async fn popping_and_completing_an_event_takes_five_index_searches() {
    for handler in [r#"{"types": ["a"]}"#, r#"{"types": ["a"], "batch": 100}"#] {
        let db = Db::new().await;
        let pop = format!(r#"SELECT lease_id FROM queen.pop_events('q', 'g', '{{"handlers": [{handler}]}}', {KEYS})"#);
        let handle = format!("SELECT queen.ack_leases(ARRAY({pop}))");
        db.run(&handle).await;
        publish_to_keys(&db, KEYS).await;
        db.run(&handle).await;
        publish_to_keys(&db, KEYS).await;
        let searches = count(&db, "idx_scan", "cursor,segment,ready,delivery", &handle).await;
        assert!(searches < 6 * KEYS, "{handler}: {searches}");
        assert_eq!(db.rows("SELECT count(*) FROM queen.cursor WHERE committed = 1").await, KEYS.to_string());
        assert_eq!(db.rows("SELECT count(*) FROM queen.ready").await, "0");
    }
}

#[queen_tests::on_ordered_engine]
async fn a_batch_is_acknowledged_in_place_and_its_lease_locks_nothing_afterwards() {
    let db = Db::new().await;
    publish_to_keys(&db, 5).await;
    let lease = db.pop("'q', 'g', 9, max_partitions => 0, subscription_mode => 'all'").await.lease;
    assert_eq!(count(&db, "n_tup_hot_upd", "cursor", &format!("SELECT queen.ack_lease('{lease}')")).await, 5);
    db.run(&format!("BEGIN; SELECT queen.nack('{lease}', 'late')")).await;
    let free =
        "SELECT count(*) FROM (SELECT FROM queen.cursor WHERE indexed_lease_id IS NOT NULL FOR UPDATE SKIP LOCKED) c";
    assert_eq!(db.session().await.rows(free).await, "4");
    db.run("COMMIT").await;
    db.verify().await;
}

#[tokio::test]
async fn the_duplicate_of_a_waiting_job_reads_the_position_once_in_its_call() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.push("q", "first").await;
    db.pop("'q'").await;
    let push = "SELECT queen.push('q', '0', NULL, 'key', unique_until => 'started')";
    db.run(push).await;
    db.run(push).await;
    // The second search is for open pops.
    assert_eq!(count(&db, "idx_scan", "parallel_cursor,delivery", push).await, 2);
    assert_eq!(db.stored_ids("q").await, "first key");
}
