//! A message whose delivery was given back is still the one that lists show, and that `fail_jobs` takes.

use crate::support::{Db, PRESETS, Preset, jobs, quote};
use serde_json::json;

/// Pushes `a`, `b` and `c`, pops one message, and gives it back.
async fn give_back(preset: Preset, conflates: bool, status: &str, delay: Option<u32>) -> Db {
    let db = Db::new().await;
    db.create("q", preset).await;
    db.push("q", "a b c").await;
    let batch = db.pop(&format!("'q', 'g', conflation => {conflates}, subscription_mode => 'all'")).await;
    let items = json!([{"transactionId": batch.ids, "partitionId": batch.partition_id, "leaseId": batch.lease,
                        "status": status, "delay": delay}]);
    assert_eq!(db.rows(&format!("SELECT success FROM queen.ack_batch({}, 'g')", quote(&items.to_string()))).await, "t");
    db
}

async fn expect_retrying(db: &Db, ids: &str, case: &str) {
    assert_eq!(db.rows(&format!(r#"SELECT "transactionId" FROM {}"#, jobs("retrying"))).await, ids, "{case}");
    assert_eq!(db.rows("SELECT retrying FROM queen.job_counts()").await, ids.len().to_string(), "{case}");
    db.run(r#"SELECT queen.fail_jobs('{"queue": "q", "consumerGroup": "g"}')"#).await;
    assert_eq!(db.rows("SELECT transaction_id FROM queen.dlq('q')").await, ids, "{case}");
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn a_retried_message_is_retrying_until_its_next_delivery_and_a_released_one_only_in_its_pause() {
    for preset in PRESETS {
        for (status, delay, retrying) in [
            ("retry", Some(3600), "a"),
            ("retry", Some(1), "a"),
            ("retry", None, "a"),
            ("release", Some(3600), "a"),
            ("release", Some(1), ""),
            ("release", None, ""),
        ] {
            let db = give_back(preset, false, status, delay).await;
            db.run("SELECT pg_sleep(2)").await;
            expect_retrying(&db, retrying, &format!("{preset:?} {status} {delay:?}")).await;
        }
    }
}

#[queen_tests::on_ordered_engine]
async fn a_conflating_group_retries_the_message_that_it_has_got() {
    for preset in PRESETS {
        for (status, delay, retrying, next) in [
            ("retry", Some(3600), "c", ""),
            ("retry", Some(1), "c", ""),
            ("release", Some(3600), "c", ""),
            ("release", Some(1), "", "c"),
            ("release", None, "", "c"),
        ] {
            let (db, case) = (give_back(preset, true, status, delay).await, format!("{preset:?} {status} {delay:?}"));
            db.run("SELECT pg_sleep(2)").await;
            expect_retrying(&db, retrying, &case).await;
            assert_eq!(db.pop("'q', 'g', conflation => true").await.ids, next, "{case}");
        }
    }
}

#[queen_tests::on_ordered_engine]
async fn run_now_of_a_skipped_message_also_ends_the_pause_of_a_conflating_release() {
    for id in ["a", "b", "c"] {
        let db = give_back(Preset::Recommended, true, "release", Some(3600)).await;
        let hurry = format!(
            "SELECT queen.run_now('q', message_id, 'g') FROM queen.messages('q') WHERE transaction_id = '{id}'"
        );
        assert_eq!(db.rows(&hurry).await, "due", "{id}");
        assert_eq!(db.pop("'q', 'g', conflation => true").await.ids, "c");
    }
}
