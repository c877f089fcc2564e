//! A batch of a parallel partition that fails as a whole does not say which of its messages is bad.

use crate::support::Db;

/// Pops with `call`, and answers with the class `permanent` for the messages that meet the condition. Returns their number.
async fn consume(db: &Db, call: &str, fails: &str) -> String {
    db.rows(&format!(
        "WITH m AS (SELECT *, bool_or(transaction_id = 'bad') OVER () AS has_bad FROM queen.{call})
         SELECT count(*) FROM queen.ack_batch((
             SELECT coalesce(json_agg(json_build_object(
                 'partitionId', partition_id, 'transactionId', transaction_id, 'leaseId', lease_id, 'class', 'permanent',
                 'status', CASE WHEN {fails} THEN 'failed' ELSE 'completed' END)), '[]') FROM m))"
    ))
    .await
}

async fn queue_with_a_bad_message(options: &str) -> Db {
    let db = Db::new().await;
    db.configure("q", r#"{"retryBackoff": "none", "parallel": "all"}"#).await;
    db.configure("q", options).await;
    db.push_to("q", "one", "a b bad").await;
    db.push_to("q", "two", "c").await;
    db
}

async fn dead(db: &Db) -> String {
    db.rows("SELECT string_agg(transaction_id, ' ' ORDER BY transaction_id) FROM queen.dlq()").await
}

const POP: &str = "pop('q', 'g', 10, max_partitions => 0)";

#[tokio::test]
async fn a_class_makes_only_the_failure_of_a_single_message_final() {
    for options in ["{}", r#"{"maxDeliveries": 0}"#] {
        let db = queue_with_a_bad_message(options).await;
        let mut sizes = Vec::new();
        for _ in 0..6 {
            sizes.push(consume(&db, POP, "has_bad").await);
        }
        assert_eq!((sizes.join(" ").as_str(), dead(&db).await.as_str()), ("4 1 1 1 1 0", "bad"));
    }
}

#[tokio::test]
async fn a_consumer_that_tells_its_messages_apart_is_believed() {
    let db = queue_with_a_bad_message("{}").await;
    consume(&db, POP, "transaction_id IN ('a', 'bad')").await;
    assert_eq!(dead(&db).await, "a bad");
}

#[tokio::test]
async fn a_worker_judges_each_job() {
    let db = queue_with_a_bad_message("{}").await;
    while consume(&db, "pop_jobs('q', 'g', batch => 10)", "true").await != "0" {}
    assert_eq!(dead(&db).await, "a b bad c");
    assert_eq!(db.rows("SELECT max(retry_count) FROM queen.dlq()").await, "0");
}

#[tokio::test]
async fn a_queue_that_allows_no_second_try_gets_none() {
    for options in [r#"{"maxDeliveries": 1}"#, r#"{"retryLimit": 0}"#] {
        let db = queue_with_a_bad_message(options).await;
        consume(&db, POP, "has_bad").await;
        assert_eq!(dead(&db).await, "a b bad c", "{options}");
    }
}
