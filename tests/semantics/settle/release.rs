//! The status `release` gives a message back without counting anything.

use crate::support::{Db, INVALID_LEASE};

const POP: &str = "'q', 'g', batch => 10, subscription_mode => 'all'";

#[queen_tests::on_both_engines]
async fn a_released_delivery_is_no_attempt_failure_or_deferral() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxDeliveries": 2, "retryBackoff": "none"}"#).await;
    db.push("q", "a").await;
    let nack = |status: &str| {
        format!(
            "SELECT m.delivery_attempt, m.failures, m.deferrals, n.success, n.settled
               FROM queen.pop({POP}) m, queen.nack(m.lease_id, m.transaction_id, status => '{status}') n"
        )
    };
    for (status, seen) in [("release", "1|0|0"), ("release", "1|0|0"), ("failed", "1|0|0"), ("Release", "2|1|0")] {
        assert_eq!(db.rows(&nack(status)).await, format!("{seen}|t|0"));
    }
    let batch = db.pop(POP).await;
    assert_eq!(db.ack_without_lease(&batch, "a", "release").await, INVALID_LEASE);
    assert_eq!(db.ack(&batch, "a", "release").await, "ok released");
    assert_eq!(db.ack(&batch, "a", "release").await, INVALID_LEASE);
    // An expired lease still counts.
    assert_eq!(db.pop(POP).await.attempt, 2);
    db.expire_leases().await;
    assert_eq!(db.pop(POP).await.ids, "");
    assert_eq!(db.rows("SELECT reason, attempts FROM queen.dlq()").await, "max_deliveries|2");
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn the_rest_of_a_batch_is_released_after_its_completed_messages() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxDeliveries": 1}"#).await;
    db.push("q", "a b c").await;
    let batch = db.pop(POP).await;
    db.ack_all(&batch, &[("a", "completed"), ("b", "release"), ("c", "release")]).await;
    let again = format!("SELECT transaction_id, delivery_attempt FROM queen.pop({POP}) ORDER BY 1");
    assert_eq!(db.rows(&again).await, "b|1\nc|1");
}

#[queen_tests::on_both_engines]
async fn the_delay_of_a_release_holds_also_if_the_partition_becomes_parallel() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let lease = db.pop(POP).await.lease;
    db.run(&format!("SELECT queen.nack('{lease}', 'a', status => 'release', delay => '1 hour')")).await;
    assert_eq!(db.pop(POP).await.ids, "");
    db.configure("q", r#"{"parallel": "all"}"#).await;
    assert_eq!(db.pop(POP).await.ids, "");
    db.expire_leases().await;
    let batch = db.pop(POP).await;
    assert_eq!((batch.ids.as_str(), batch.attempt), ("a", 1));
}
