//! The drop of a group beside acknowledgments in both kinds of partitions.

use crate::one_queue::*;
use queen_tests::session::quote;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_of_acks_does_not_deadlock_with_the_drop_of_its_group() {
    let [consumer, open, admin, observer] = sessions().await;
    create(&consumer, json!({"parallel": "default"})).await;
    consumer.append("q", "ordered", &["x"]).await;
    push(&consumer, "a b").await;
    let a = pop(&consumer, "partition => 'Default'").await;
    let b = pop(&consumer, "partition => 'Default'").await;
    succeed(&open, &format!("BEGIN; {}", ack(&b[0], "completed"))).await;
    let (dropping, waits) = admin.start_and_watch(&observer, "SELECT queen.drop_consumer_group('g', 'q')").await;
    assert!(waits);
    let x = pop(&consumer, "").await;
    let items = x.iter().chain(&a);
    let items: Value = items
        .map(|m| json!({"transactionId": m.transaction_id, "partitionId": m.partition_id, "leaseId": m.lease}))
        .collect();
    let acks = format!("SELECT queen.ack_batch({}, 'g')", quote(&items.to_string()));
    let (acking, _) = consumer.start_and_watch(&observer, &acks).await;
    open.run("COMMIT").await;
    acking.result().await;
    dropping.result().await;
    assert_eq!(observer.number("SELECT count(*) FROM queen.consumer_groups").await, 0);
    observer.run("SELECT queen.maintain()").await;
    assert_eq!(text(observer.rows("SELECT problem FROM queen.verify()").await), "");
    assert_eq!(drain(&consumer).await, "a b x");
}
