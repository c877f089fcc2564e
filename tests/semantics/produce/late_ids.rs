//! Messages that are stored long after their push are found by their ids, through few rows of `transaction_id`.

use crate::support::Db;
use queen_core::segment::transaction_hash;

const ROWS: &str = "SELECT count(*) FROM queen.transaction_id";

/// Pushes twice `half` messages late, and between them one that is rolled back. Returns its id.
async fn push_late(db: &Db, half: usize) -> String {
    db.configure("q", r#"{"dedupWindowSeconds": 3600, "retentionEnabled": true, "retentionSeconds": 500}"#).await;
    let push = format!("SELECT FROM queen.push_many('q', array_fill('1'::jsonb, '{{{half}}}'))");
    db.run(&format!("BEGIN; {push}; SAVEPOINT s")).await;
    let undone = db.rows("SELECT message_id FROM queen.push('q', '1')").await;
    db.run(&format!("ROLLBACK TO s; {push}; SELECT pg_sleep(0.02); COMMIT")).await;
    db.run(r#"CREATE TABLE stored AS SELECT message_id, "offset" FROM queen.pop('q', batch => 10000)"#).await;
    undone
}

/// Counts the stored messages whose id, as a transaction id, leads a push to their offset.
async fn found(db: &Db) -> String {
    db.rows(
        r#"SELECT count(*) FROM stored s, queen.push('q', '2', transaction_id => s.message_id::text) p
            WHERE p.status = 'duplicate' AND p."offset" = s."offset""#,
    )
    .await
}

async fn expire(db: &Db) {
    db.run("SELECT queen.seek('q', '__QUEUE_MODE__', to_end => true)").await;
    db.age("q", 10_000).await;
    db.run("SELECT queen.maintain()").await;
}

#[queen_tests::on_both_engines]
async fn a_late_batch_needs_a_row_for_each_block_of_ids_until_retention() {
    let db = Db::new().await;
    let undone = push_late(&db, 520).await;
    // The ids begin at a random number, so they lie in two blocks or in three. One that spans both segments has two rows.
    assert_eq!(db.rows("SELECT count(*) FROM queen.segment").await, "2");
    let block = "(left(message_id::text, -3), ('x' || right(message_id::text, 3))::bit(2))";
    let of_messages = r#"FROM stored JOIN queen.segment ON "offset" - base BETWEEN 0 AND frames - 1"#;
    assert_eq!(db.rows(&format!("SELECT count(DISTINCT {block}) BETWEEN 2 AND 3 FROM stored")).await, "t");
    assert_eq!(db.rows(ROWS).await, db.rows(&format!("SELECT count(DISTINCT (base, {block})) {of_messages}")).await);
    assert_eq!(found(&db).await, "1040");
    assert_eq!(db.rows(&format!("SELECT queen.cancel('q', '{undone}')")).await, "unknown");
    expire(&db).await;
    assert_eq!(db.rows(ROWS).await, "0");
}

#[queen_tests::on_both_engines]
async fn a_row_for_each_late_message_is_still_read_and_deleted() {
    let db = Db::new().await;
    push_late(&db, 2).await;
    db.run("DELETE FROM queen.transaction_id").await;
    for (offset, id) in db.rows(r#"SELECT message_id FROM stored ORDER BY "offset""#).await.lines().enumerate() {
        let hash = transaction_hash(id) as i64;
        db.run(&format!("INSERT INTO queen.transaction_id SELECT pid, {hash}, {offset} FROM queen.partition")).await;
    }
    assert_eq!(found(&db).await, "4");
    expire(&db).await;
    assert_eq!(db.rows(ROWS).await, "0");
}
