//! A queue is on one shard, so its priorities and its rate limit hold through a router.

use crate::{queue_of, shared};

#[tokio::test(flavor = "multi_thread")]
async fn priorities_and_rate_limit_hold_through_a_router() {
    let router = shared().await.session().await;
    let queue = queue_of(&router, 2, "limited").await;
    router.run(&format!(r#"SELECT queen.configure('{queue}', '{{"rateLimit": 3, "ratePeriodSeconds": 3600}}')"#)).await;
    for (partition, ids) in [("__LOW__", &["low1", "low2"][..]), ("Default", &["normal"]), ("__URGENT__", &["urgent"])]
    {
        router.append(&queue, partition, ids).await;
    }
    let pop =
        format!("SELECT coalesce(max(transaction_id), '') FROM queen.pop('{queue}', 'g', subscription_mode => 'all')");
    for expected in ["urgent", "normal", "low1", ""] {
        assert_eq!(shared().await.session().await.one(&pop).await, expected);
    }
    assert_eq!(router.one(&format!("CALL queen.wait('{queue}', 'g', 0)")).await, "f");
}
