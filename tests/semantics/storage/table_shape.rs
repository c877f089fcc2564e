//! A table or index that has lost its shape gives a clear error, and `verify` names it.

use crate::support::Db;

const PROBLEMS: &str = "SELECT problem FROM queen.verify()";

#[tokio::test]
async fn a_changed_shape_is_refused_and_reported() {
    let cases = [
        ("DROP INDEX queen.partition_tag_idx", "index queen.partition_tag_idx is missing"),
        (
            "ALTER TABLE queen.transaction_id ALTER at_offset TYPE text",
            "column at_offset of table queen.transaction_id must have the type bigint",
        ),
        ("ALTER TABLE queen.transaction_id DROP at_offset", "table queen.transaction_id has lost its column number 3"),
        (
            "UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'queen.segment_pkey'::regclass",
            "index queen.segment_pkey is invalid",
        ),
        (
            "DROP INDEX queen.transaction_id_pid_hash_idx; CREATE INDEX transaction_id_pid_hash_idx ON queen.transaction_id USING brin (pid, hash)",
            "index queen.transaction_id_pid_hash_idx is not the B-tree",
        ),
    ];
    let db = Db::new().await;
    db.push("q", "a").await;
    for (change, problem) in cases {
        db.run(&format!("BEGIN; {change}")).await;
        assert!(db.rows(PROBLEMS).await.starts_with(problem), "{change}");
        let (state, text) = db.error("SELECT queen.push('q', '1', 'new', 'key'), queen.flush()").await;
        assert!(state == "55000" && text.starts_with(problem), "{change}: {state} {text}");
        db.run("ROLLBACK").await;
    }
    db.run("ALTER TABLE queen.failed_attempt ALTER error TYPE varchar").await;
    db.push("q", "b").await;
    db.verify().await;
}

#[tokio::test]
async fn verify_names_a_foreign_key_to_rows_that_are_replaced() {
    let db = Db::new().await;
    db.run(
        "CREATE TABLE mine (gid bigint, pid bigint, seq bigint, FOREIGN KEY (gid, pid, seq) REFERENCES queen.cursor)",
    )
    .await;
    assert!(
        db.rows(PROBLEMS).await.starts_with("the foreign key mine_gid_pid_seq_fkey refers to the table queen.cursor")
    );
}

#[tokio::test]
async fn verify_gives_the_statement_that_creates_any_dropped_index() {
    let db = Db::new().await;
    let definitions = "SELECT indexdef FROM pg_indexes WHERE schemaname = 'queen' ORDER BY indexname";
    let before = db.rows(definitions).await;
    let drops = "SELECT string_agg('DROP INDEX ' || indexrelid::regclass, '; ') FROM pg_index i JOIN pg_class c ON c.oid = indrelid
                  WHERE relnamespace = 'queen'::regnamespace AND NOT EXISTS (SELECT FROM pg_constraint WHERE conindid = indexrelid)";
    db.run(&db.rows(drops).await).await;
    // The first answer has only the indexes without which nothing can be checked.
    for _ in 0..2 {
        db.run(&db.rows("SELECT split_part(problem, 'Create it again: ', 2) FROM queen.verify()").await).await;
    }
    assert_eq!(db.rows(definitions).await, before);
}
