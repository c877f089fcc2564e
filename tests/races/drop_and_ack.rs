//! The drop of a group or a queue beside acknowledgments in both kinds of partitions.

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

#[tokio::test(flavor = "multi_thread")]
async fn the_drop_of_a_queue_makes_no_worker_fail() {
    let timer = "SELECT queen.push('q', '1', delay => '1 h', timer_key => 'k')";
    for parallel in ["none", "all"] {
        for then in [None, Some(timer), Some("SELECT queen.cancel_timer('q', 'k')")] {
            let [worker, admin, observer] = sessions().await;
            create(&worker, json!({"parallel": parallel})).await;
            worker.run(timer).await;
            let mut acks = Vec::new();
            for partition in ["first", "second"] {
                worker.append("q", partition, &["x"]).await;
                acks.push(ack(&pop(&worker, &format!("partition => '{partition}'")).await[0], "completed"));
            }
            succeed(&worker, &format!("BEGIN; {}", acks[1])).await;
            let (dropping, waits) = admin.start_and_watch(&observer, "SELECT queen.drop_queue('q')").await;
            assert!(waits);
            worker.run(then.unwrap_or(&acks[0])).await;
            worker.run("COMMIT").await;
            assert_eq!(text(dropping.result().await), "t");
            assert_eq!(observer.number("SELECT count(*) FROM queen.partition").await, 0);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_drop_of_a_queue_obeys_lock_timeout_across_its_attempts() {
    let [worker, admin] = sessions().await;
    create(&worker, json!({})).await;
    push(&worker, "a").await;
    let message = pop(&worker, "").await;
    succeed(&worker, &format!("BEGIN; {}", ack(&message[0], "completed"))).await;
    admin.run("SET deadlock_timeout = '100ms'; SET lock_timeout = '400ms'").await;
    let begun = std::time::Instant::now();
    let error = admin.try_rows("SELECT queen.drop_queue('q')").await.expect_err("a timeout");
    assert_eq!(queen_tests::session::sqlstate(&error), "55P03");
    assert!(begun.elapsed().as_millis() >= 400);
}
