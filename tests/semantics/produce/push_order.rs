//! A call that stores at once does not overtake the earlier pushes of its transaction.

use crate::support::Db;

fn push(partition: &str, n: i32) -> String {
    format!("SELECT queen.push('q', '{n}', '{partition}')")
}

fn batch(n: i32) -> String {
    format!(r#"SELECT queen.push_batch('[{{"queue": "q", "partition": "p", "payload": {n}}}]')"#)
}

const STORED: &str =
    r#"SELECT string_agg(partition || payload_text, ' ' ORDER BY partition, "offset") FROM queen.messages('q')"#;
const SPILL: &str = "SELECT count(queen.push('large', to_jsonb(repeat('private', 150000)))) FROM generate_series(1, 5)";

#[tokio::test]
async fn earlier_pushes_come_first_and_other_partitions_stay_free() {
    let operations =
        r#"SELECT queen.transaction('[{"type": "push", "items": [{"queue": "q", "partition": "p", "payload": 5}]}]')"#;
    for between in ["", SPILL] {
        let db = Db::new().await;
        let steps =
            ["BEGIN", &push("p", 1), &push("x", 1), between, &push("p", 2), &batch(3), &push("p", 4), operations];
        db.run(&steps.join("; ")).await;
        assert_eq!(db.rows(STORED).await, "p1 p2 p3 p4 p5");
        db.run(&[&push("p", 6), &push("x", 2), "COMMIT"].join("; ")).await;
        assert_eq!(db.rows(STORED).await, "p1 p2 p3 p4 p5 p6 x1 x2");
    }
}

#[tokio::test]
async fn a_rollback_makes_the_pushes_pending_again_that_were_taken_along() {
    let db = Db::new().await;
    let id = db.rows("BEGIN; SELECT message_id FROM queen.push('q', '1', 'p')").await;
    db.run(
        &["SAVEPOINT s", &push("p", 2), &batch(3), "SELECT queen.flush()", "ROLLBACK TO s", &push("p", 4)].join("; "),
    )
    .await;
    assert_eq!(db.rows(&format!("SELECT queen.job_state('q', '{id}')")).await, "waiting");
    db.run(&[&batch(5), "SAVEPOINT t", &push("p", 6), &batch(7), "ROLLBACK TO t", &push("p", 8), "COMMIT"].join("; "))
        .await;
    assert_eq!(db.rows(STORED).await, "p1 p4 p5 p8");
}

#[tokio::test]
async fn the_temporary_file_has_no_readable_payload_if_there_are_keys() {
    let db = Db::new().await;
    let is_readable = "SELECT bool_or(position('private' IN pg_read_binary_file('base/pgsql_tmp/' || f)) > 0)
                         FROM pg_ls_dir('base/pgsql_tmp') f WHERE f LIKE 'pgsql_tmp' || pg_backend_pid() || '.%'";
    db.run(&format!("BEGIN; {SPILL}")).await;
    assert_eq!(db.rows(is_readable).await, "t");
    db.run(&format!("ROLLBACK; SET queen.encryption_keys = 'k:{}'", "7".repeat(64))).await;
    db.configure("large", r#"{"encryptionEnabled": true}"#).await;
    db.run(&format!("BEGIN; {SPILL}; SAVEPOINT s; {SPILL}; ROLLBACK TO s; {SPILL}")).await;
    assert_eq!(db.rows(is_readable).await, "f");
    db.run("COMMIT").await;
    let intact =
        "SELECT count(*) FROM queen.pop('large', batch => 99) WHERE payload = to_jsonb(repeat('private', 150000))";
    assert_eq!(db.rows(intact).await, "10");
}

#[tokio::test]
async fn a_search_for_an_id_does_not_read_all_pending_pushes_again() {
    let db = Db::new().await;
    db.run("BEGIN; CREATE TABLE ids AS SELECT (queen.push('q', to_jsonb(repeat('x', 2000)))).message_id FROM generate_series(1, 5000)").await;
    let search = "SELECT queen.cancel('q', gen_random_uuid()) FROM generate_series(1, 20)";
    db.run(search).await;
    let plan: serde_json::Value =
        serde_json::from_str(&db.rows(&format!("EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) {search}")).await).unwrap();
    assert_eq!(plan[0]["Plan"]["Temp Read Blocks"], 0);
    assert_eq!(
        db.rows("SELECT DISTINCT queen.job_state('q', message_id) FROM (TABLE ids OFFSET 900 LIMIT 130) i").await,
        "waiting"
    );
}
