//! What a pop from a parallel partition does with the retries that are due.

use crate::support::Db;

#[queen_tests::on_parallel_engine]
async fn a_pop_reads_on_after_retries_that_retention_has_deleted() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxWaitTimeSeconds": 600, "retryBackoff": "none"}"#).await;
    let push_and_pop = async |id: &str| {
        db.push("q", id).await;
        let lease = db.rows("SELECT lease_id FROM queen.pop('q')").await;
        format!("SELECT queen.release('{lease}')")
    };
    let mut releases = Vec::new();
    for id in ["a", "b", "c"] {
        releases.push(push_and_pop(id).await);
    }
    db.age("q", 3600).await;
    releases.push(push_and_pop("new").await);
    for release in releases {
        db.run(&release).await;
    }
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.stored_ids("q").await, "new");
    // A pop that names the partition reads it only once, however many delivery hints lead there.
    assert_eq!(db.pop("'q', partition => 'Default'").await.ids, "new");
}

#[tokio::test]
async fn a_returned_message_comes_first_but_does_not_starve_new_ones() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.push("q", "again new").await;
    for attempt in 0..200 {
        // Each pop has a session of its own, so that no backend sees a series.
        let batch = db.session().await.pop("'q'").await;
        if batch.ids == "new" {
            return assert!(attempt > 10, "{attempt}");
        }
        db.run(&format!("SELECT queen.release('{}')", batch.lease)).await;
    }
    panic!("the new message never came");
}

#[tokio::test]
async fn a_pop_reads_on_after_a_retry_that_a_new_delay_holds_back() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.push("q", "old").await;
    db.age("q", 7200).await;
    db.push("q", "young").await;
    let (old, young) = (db.pop("'q'").await, db.pop("'q'").await);
    db.run(&format!("SELECT queen.release('{}'); SELECT queen.release('{}')", young.lease, old.lease)).await;
    db.configure("q", r#"{"delayedProcessing": 3600}"#).await;
    // A pop that follows hints would come by a second time, because each retry has one.
    assert_eq!(db.pop("'q', partition => 'Default'").await.ids, "old");
}

#[tokio::test]
async fn a_last_delivery_does_not_wait_for_the_backlog_of_limited_partitions() {
    let db = Db::new().await;
    let mut late = Vec::new();
    // With 5 deliveries, the retry need not come alone, and the next pop has it.
    for (n, (limit, deliveries, pops)) in [(1, 2, 3), (2, 2, 3), (2, 5, 1)].into_iter().enumerate() {
        for (call, arguments) in [("pop", "10, max_partitions => 0"), ("pop_each", "10")] {
            let queue = format!("{call}{n}");
            let options = serde_json::json!({
                "parallel": "all", "partitionConcurrency": limit, "maxDeliveries": deliveries, "retryBackoff": "none",
            });
            db.configure(&queue, &options.to_string()).await;
            for key in ["a", "b", "c"] {
                db.push_to(&queue, key, &Vec::from_iter((0..30).map(|n| format!("{key}{n}"))).join(" ")).await;
            }
            let round = format!(
                "WITH taken AS MATERIALIZED (SELECT * FROM queen.{call}('{queue}', '__QUEUE_MODE__', {arguments}))
                 SELECT t.transaction_id FROM taken t, queen.ack(t.partition_id, t.transaction_id, lease_id => t.lease_id,
                        status => CASE WHEN (t.transaction_id, t.delivery_attempt) = ('c0', 1) THEN 'failed' ELSE 'completed' END)"
            );
            let mut rounds = Vec::new();
            for _ in 0..=pops {
                rounds.push(db.rows(&round).await);
                db.run("SELECT pg_sleep(0.2)").await;
            }
            if rounds.iter().filter(|ids| ids.lines().any(|id| id == "c0")).count() != 2 {
                late.push(format!("{call}, {options}: {rounds:?}"));
            }
        }
    }
    assert_eq!(late, Vec::<String>::new());
    db.verify().await;
}
