//! Acknowledgments of one pop in concurrent transactions.

use crate::one_queue::*;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn an_open_ack_blocks_the_rest_of_its_batch_but_not_the_messages_of_pop_each() {
    let [first, second, observer] = sessions().await;
    for (function, shares_lease) in [("pop", true), ("pop_each", false)] {
        create(&first, json!({"parallel": "all"})).await;
        push(&first, "a b").await;
        let acks = first
            .rows(&format!(
                "SELECT format('SELECT success FROM queen.ack(%L, %L, consumer_group => ''g'', lease_id => %L)',
                               partition_id, transaction_id, lease_id)
                   FROM queen.{function}('q', consumer_group => 'g', batch => 2)"
            ))
            .await;
        let [a, b] = [0, 1].map(|n| text(acks[n..=n].to_vec()));
        succeed(&first, &format!("BEGIN; {a}")).await;
        let (acking, waits) = second.start_and_watch(&observer, &b).await;
        assert_eq!(waits, shares_lease, "{function}");
        first.run("COMMIT").await;
        assert_eq!(text(acking.result().await), "t", "{function}");
    }
}
