//! A message that kills its consumers takes no other message with it.

use crate::support::Db;

const POP: &str = "'q', batch => 50, max_partitions => 0, lease_seconds => 1";

#[queen_tests::on_both_engines]
async fn only_the_message_that_kills_its_consumers_becomes_a_dead_letter() {
    let db = Db::new().await;
    let cases = [1, 2, 5].into_iter().flat_map(|limit| [(limit, 1), (limit, 3), (limit, 12)]);
    for ((limit, partitions), killer) in cases.zip(["1", "8", "12", "5"].into_iter().cycle()) {
        db.configure("q", &format!(r#"{{"maxDeliveries": {limit}}}"#)).await;
        db.run(&format!(
            "SELECT queen.push('q', '1', (n % {partitions})::text, n::text) FROM generate_series(1, 12) n"
        ))
        .await;
        let (mut processed, mut deaths) = (0, 0);
        for _ in 0..40 {
            let batch = db.pop(POP).await;
            if batch.ids.split(' ').any(|id| id == killer) {
                deaths += 1;
                db.run("SELECT pg_sleep(2)").await;
            } else if !batch.ids.is_empty() {
                processed +=
                    db.rows(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await.parse::<i32>().unwrap();
            }
        }
        let case = format!("{limit} deliveries, {partitions} partitions");
        assert_eq!(
            (db.rows("SELECT transaction_id FROM queen.dlq('q')").await.as_str(), processed),
            (killer, 11),
            "{case}"
        );
        assert!((limit..=limit.max(2)).contains(&deaths), "{deaths} deaths with {case}");
        db.push("q", "a b c").await;
        assert_eq!(db.pop(POP).await.ids, "a b c", "{case}");
        db.run("SELECT queen.drop_queue('q')").await;
    }
}

#[queen_tests::on_both_engines]
async fn a_message_that_was_alone_gets_no_further_delivery_and_a_released_one_does() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxDeliveries": 1}"#).await;
    db.push("q", "alone").await;
    db.pop(POP).await;
    db.run("SELECT pg_sleep(2)").await;
    assert_eq!(db.pop(POP).await.ids, "");
    db.push("q", "a b").await;
    assert_eq!(db.pop(POP).await.ids, "a b");
    db.run("SELECT pg_sleep(2)").await;
    db.ack(&db.pop(POP).await, "a", "release").await;
    for _ in 0..2 {
        db.run(&format!("SELECT queen.ack_lease(lease_id) FROM queen.pop({POP})")).await;
    }
    assert_eq!(
        db.rows("SELECT transaction_id, (SELECT pending FROM queen.consumer_groups) FROM queen.dlq('q')").await,
        "alone|0"
    );
}
