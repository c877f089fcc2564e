//! PostgreSQL's JIT compiler would need longer for one of queen's views than the query takes.

use crate::support::Db;

async fn is_compiled(db: &Db, query: &str) -> bool {
    db.rows(&format!("EXPLAIN (ANALYZE, FORMAT JSON) {query}")).await.contains(r#""JIT""#)
}

#[tokio::test]
async fn queries_on_the_views_are_not_compiled_and_other_queries_are() {
    let db = Db::new().await;
    db.push("q", "a").await;
    db.run(
        "SET jit = on; SET jit_above_cost = 0;
         CREATE TABLE payment AS SELECT generate_series(1, 10) AS number;
         CREATE TABLE queen.own_table AS TABLE payment;
         CREATE VIEW own_view AS SELECT partition, pending FROM queen.partitions;
         PREPARE prepared AS SELECT * FROM queen.group_partitions",
    )
    .await;
    for query in [
        "SELECT * FROM queen.partitions",
        "SELECT * FROM queen.queues",
        "SELECT * FROM own_view JOIN payment ON number = pending",
        "EXECUTE prepared",
        "EXECUTE prepared",
    ] {
        assert!(!is_compiled(&db, query).await, "{query}");
    }
    let has_compiler = db.rows("SELECT pg_jit_available()").await == "t";
    for query in [
        "SELECT sum(number) FROM payment",
        "SELECT sum(number) FROM queen.own_table",
        "SELECT count(queen.push('q', to_jsonb(number))) FROM payment",
    ] {
        assert_eq!(is_compiled(&db, query).await, has_compiler, "{query}");
    }
    assert_eq!(db.rows("SHOW jit").await, "on");
}

#[tokio::test]
async fn a_schema_that_is_only_named_queen_keeps_the_compiler() {
    let db = Db::new().await;
    db.run(
        "DROP EXTENSION queen; CREATE SCHEMA IF NOT EXISTS queen; CREATE VIEW queen.bee AS SELECT 1 AS wings;
         SET jit = on; SET jit_above_cost = 0",
    )
    .await;
    let has_compiler = db.rows("SELECT pg_jit_available()").await == "t";
    assert_eq!(is_compiled(&db, "SELECT sum(wings) FROM queen.bee").await, has_compiler);
}
