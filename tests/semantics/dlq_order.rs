//! The order of replayed messages: dead letters whose group has already processed later messages of the partition.

use crate::dlq_plans::query_json;
use crate::support::Db;
use serde_json::json;

/// Pops each message of partition `p` as group `g`. Files those with these ids as dead letters, and completes the others.
async fn consume(db: &Db, dead: &[&str]) {
    loop {
        let batch = db.pop("'q', 'g', partition => 'p', batch => 1, subscription_mode => 'all'").await;
        if batch.ids.is_empty() {
            return;
        }
        let status = if dead.contains(&batch.ids.as_str()) { "dlq" } else { "completed" };
        assert!(db.ack(&batch, &batch.ids, status).await.starts_with("ok"));
    }
}

async fn overtaken(db: &Db) -> serde_json::Value {
    query_json(
        db,
        "SELECT jsonb_build_object('count', o -> 'count', 'sample', (SELECT jsonb_object_agg(s ->> 'transactionId', s -> 'later')
                                                                       FROM jsonb_array_elements(o -> 'sample') s))
           FROM (SELECT queen.dlq_plan('r', 'c', filter => '{\"queue\": \"q\"}', dry_run => true) -> 'overtaken') p(o)",
    )
    .await
}

#[queen_tests::on_ordered_engine]
async fn dry_run_counts_dead_letters_with_later_processed_messages() {
    let db = Db::new().await;
    db.push_to("q", "p", "a b c d e").await;
    consume(&db, &["a", "c", "e"]).await;
    // Message c is a dead letter too, so only b and d were processed after a. No message follows e.
    assert_eq!(overtaken(&db).await, json!({"count": 2, "sample": {"a": 2, "c": 1}}));
    db.push_to("q", "p", "f").await;
    assert_eq!(overtaken(&db).await["count"], 2, "f waits");
    consume(&db, &[]).await;
    assert_eq!(overtaken(&db).await, json!({"count": 3, "sample": {"a": 3, "c": 2, "e": 1}}));

    let planned =
        "SELECT (queen.dlq_plan('r', 'c', filter => '{\"queue\": \"q\", \"overtaken\": \"no\"}') ->> 'planned')";
    assert_eq!(db.rows(planned).await, "0");
    let bad = "SELECT queen.dlq_plan('r', 'c', filter => '{\"overtaken\": \"yes\"}')";
    assert_eq!(db.sqlstate(bad).await, "22023");
}

#[queen_tests::on_ordered_engine]
async fn filter_overtaken_keeps_dead_letters_at_the_end_of_their_partition() {
    let db = Db::new().await;
    db.push_to("q", "p", "a b c").await;
    consume(&db, &["a", "c"]).await;
    let plan = db.rows("SELECT queen.dlq_plan('r', 'c', filter => '{\"overtaken\": \"no\"}') ->> 'planId'").await;
    let ids = format!("SELECT transaction_id FROM queen.dlq_plan_records('{plan}')");
    assert_eq!(db.rows(&ids).await, "c");
}

#[queen_tests::on_parallel_engine]
async fn parallel_partitions_have_no_order() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.push_to("q", "p", "a b").await;
    consume(&db, &["a"]).await;
    assert_eq!(overtaken(&db).await["count"], 0);
}
