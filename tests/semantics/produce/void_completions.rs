//! A completion behind a failure is void: its message comes again. A transaction must not store what was meant to go with it.

use crate::support::{Batch, Db};
use serde_json::{Value, json};

const FUNCTIONS: [&str; 2] = ["transaction", "transaction_json"];

async fn leased() -> (Db, Batch) {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    db.push_to("q", "key", "a b c").await;
    let batch = db.pop("'q', 'g', batch => 10").await;
    (db, batch)
}

fn acks(batch: &Batch, statuses: &[&str]) -> Vec<Value> {
    let ack = |(id, status): (&str, &&str)| {
        json!({"type": "ack", "partitionId": batch.partition_id, "transactionId": id, "leaseId": batch.lease,
               "consumerGroup": "g", "status": status})
    };
    ["a", "b", "c"].into_iter().zip(statuses).map(ack).collect()
}

fn with_invoice(mut operations: Vec<Value>) -> Value {
    operations.push(json!({"type": "push", "queue": "invoices", "payload": 1}));
    operations.into()
}

async fn send(db: &Db, function: &str, request: &Value) -> String {
    db.rows(&format!("SELECT coalesce(queen.{function}('{request}')::json ->> 'reason', 'ok')")).await
}

#[tokio::test]
async fn a_void_completion_leaves_only_the_failures_of_its_transaction() {
    for function in FUNCTIONS {
        for (status, again, failed) in [("retry", "a b c", "0|0"), ("failed", "a b c", "1|0"), ("dlq", "a", "0|1")] {
            let (db, batch) = leased().await;
            let request = with_invoice(acks(&batch, &["completed", status, "completed"]));
            assert_eq!(send(&db, function, &request).await, "ack_rejected");
            assert_eq!(db.stored_ids("invoices").await, "");
            let failures = "SELECT retries, (SELECT count(*) FROM queen.dlq()) FROM queen.group_partitions";
            assert_eq!(db.rows(failures).await, failed, "{function} {status}");
            assert_eq!(db.pop("'q', 'g', batch => 10").await.ids, again, "{function} {status}");
        }
    }
}

#[tokio::test]
async fn a_void_completion_stores_no_timer() {
    let (db, batch) = leased().await;
    let timer =
        json!({"op": "schedule", "queue": "invoices", "timerKey": "k", "txn": "t", "delayMs": 1000, "payload": "MQ=="});
    let request = json!({"operations": acks(&batch, &["failed", "completed"]), "timers": [timer]});
    assert_eq!(send(&db, "transaction_json", &request).await, "ack_rejected");
    assert_eq!(db.rows("SELECT count(*) FROM queen.timers").await, "0");
}

#[tokio::test]
async fn pushes_are_stored_with_completions_before_a_failure() {
    for function in FUNCTIONS {
        let (db, batch) = leased().await;
        assert_eq!(send(&db, function, &with_invoice(acks(&batch, &["completed", "failed", "release"]))).await, "ok");
        assert_ne!(db.stored_ids("invoices").await, "");
        assert_eq!(db.pop("'q', 'g', batch => 10").await.ids, "b c");
    }
}

#[tokio::test]
async fn without_pushes_a_completion_behind_a_failure_only_comes_again() {
    for function in FUNCTIONS {
        let (db, batch) = leased().await;
        assert_eq!(send(&db, function, &acks(&batch, &["completed", "failed", "completed"]).into()).await, "ok");
        assert_eq!(db.pop("'q', 'g', batch => 10").await.ids, "b c");
    }
}
