//! The functions that take JSON obey each of queen's own keys, or refuse the call.

use crate::support::{Db, quote};
use serde_json::json;

#[tokio::test]
async fn a_push_refuses_the_keys_that_it_would_not_obey() {
    let db = Db::new().await;
    let plain = json!({"type": "push", "queue": "q", "payload": 1});
    for key in ["delaySeconds", "deliverAt", "timerKey", "uniqueUntil", "flowId", "unique_until", "transaction_id"] {
        let mut items = json!([plain, plain]);
        items[1][key] = "60".into();
        for function in ["push_batch", "transaction"] {
            let (state, message) = db.error(&format!("SELECT queen.{function}('{items}')")).await;
            assert!(state == "QN008" && message.contains("[1]") && message.contains(key), "{function}: {message}");
        }
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "0");
    let unset = json!([{"queue": "q", "payload": 1, "delaySeconds": 0, "flowId": null, "ttl": 5}]);
    assert_eq!(db.rows(&format!("SELECT status FROM queen.push_batch('{unset}')")).await, "queued");
}

#[queen_tests::on_both_engines]
async fn a_transaction_obeys_the_delay_and_the_class_of_an_acknowledgment() {
    let db = Db::new().await;
    for (queue, key, value) in [("later", "delay", json!(3600)), ("dead", "class", json!("permanent"))] {
        db.push(queue, "a").await;
        db.retry_at_once(queue).await;
        let batch = db.pop(&format!("'{queue}', 'g', subscription_mode => 'all'")).await;
        let ack = json!([{
            "type": "ack", "transactionId": "a", "partitionId": batch.partition_id, "leaseId": batch.lease,
            "consumerGroup": "g", "status": "failed", "error": "e", key: value,
        }]);
        db.run(&format!("SELECT queen.transaction({})", quote(&ack.to_string()))).await;
        assert_eq!(db.rows(&format!("SELECT count(*) FROM queen.pop('{queue}', 'g')")).await, "0", "{key}");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq_list_v2('dead', failure_class => 'permanent')").await, "1");
}

#[tokio::test]
async fn an_acknowledgment_with_a_misspelt_key_settles_nothing() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let batch = db.pop("'q', 'g', subscription_mode => 'all'").await;
    for (key, value) in [("Status", json!("failed")), ("delay_seconds", json!(60)), ("job_result", json!(1))] {
        let ack =
            json!([{"transactionId": "a", "partitionId": batch.partition_id, "leaseId": batch.lease, key: value}]);
        let (state, message) = db.error(&format!("SELECT queen.ack_batch('{ack}')")).await;
        assert!(state == "QN008" && message.contains("did you mean"), "{message}");
    }
    assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await, "1");
}

#[tokio::test]
async fn a_schedule_that_would_not_do_what_it_says_is_refused() {
    let db = Db::new().await;
    let schedule = |cron: &str, skips: &str| {
        format!(
            r#"SELECT status FROM queen.schedule('q', 's', '{cron}', '1', headers => '{{"x-skip-if-unfinished": {skips}}}')"#
        )
    };
    for (cron, skips) in [("*/90 * * * *", "true"), ("0 0 1-7 * */7", "true"), ("@yearly", "1")] {
        assert_eq!(db.sqlstate(&schedule(cron, skips)).await, "22023", "{cron} {skips}");
    }
    assert_eq!(db.rows(&schedule("0 0 * 2 SUN#1", "true")).await, "created");
}
