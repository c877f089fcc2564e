//! Queen MQ's routes commit a cursor. What a consumer reports afterwards about an earlier message of its lease is not lost.

use crate::support::{Batch, Db, ack_items};
use queen_tests::sidecar_sql::acknowledge;
use serde_json::Value;

async fn leased(db: &Db) -> Batch {
    db.create_as_queen_mq("q").await;
    db.push_to("q", "key", "a b c d").await;
    db.pop("'q', 'g', batch => 10, lease_seconds => 60").await
}

/// Returns `success` and `dlq`.
async fn report(db: &Db, batch: &Batch, id: &str, status: &str) -> (bool, bool) {
    let text = db.rows(&format!("SELECT {}", acknowledge(ack_items(batch, &[(id, status)]), "g"))).await;
    let answer: Value = serde_json::from_str(&text).unwrap();
    (answer[0]["success"] == true, answer[0]["dlq"] == true)
}

async fn dead_letters(db: &Db) -> String {
    db.rows("SELECT transaction_id, reason FROM queen.dlq() ORDER BY 1").await
}

#[tokio::test]
async fn each_late_failure_files_one_dead_letter() {
    for status in ["failed", "dlq", "retry", "release"] {
        // The lease goes on, has ended with its last message, or has ended with a final failure.
        for (id, first) in [("c", "completed"), ("d", "completed"), ("c", "dlq")] {
            let db = Db::new().await;
            let batch = leased(&db).await;
            assert!(report(&db, &batch, id, first).await.0);
            assert_eq!(report(&db, &batch, "a", status).await, (false, true), "{status} after {id} {first}");
            assert_eq!(report(&db, &batch, "a", status).await, (false, false));
            assert_eq!(report(&db, &batch, "b", "completed").await, (true, false));
            assert_eq!(report(&db, &batch, "b", status).await, (false, false), "its consumer has completed it");
            assert_eq!(dead_letters(&db).await.trim_end_matches("\nc|fatal"), "a|reported_late");
            let outcome = format!("SELECT outcome FROM queen.message_outcomes('{}', 0)", batch.partition_id);
            assert_eq!(db.rows(&outcome).await, "dead");
        }
    }
}

#[tokio::test]
async fn a_transaction_keeps_the_dead_letter_of_a_late_failure() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    report(&db, &batch, "d", "completed").await;
    let mut operations: Value = serde_json::from_str(&ack_items(&batch, &[("a", "failed")])).unwrap();
    (operations[0]["type"], operations[0]["consumerGroup"]) = ("ack".into(), "g".into());
    assert_eq!(db.rows(&format!("SELECT queen.transaction_json('{operations}')::json -> 'success'")).await, "true");
    assert_eq!(dead_letters(&db).await, "a|reported_late");
}

#[tokio::test]
async fn a_late_failure_blocks_no_key() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    db.run(r#"SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": true}')"#).await;
    report(&db, &batch, "d", "completed").await;
    assert_eq!(report(&db, &batch, "b", "failed").await, (false, true));
    db.push_to("q", "key", "e").await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "e");
}

#[tokio::test]
async fn the_messages_are_kept_until_their_lease_would_have_expired() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    db.configure("q", r#"{"retentionEnabled": true, "completedRetentionSeconds": 1}"#).await;
    report(&db, &batch, "d", "completed").await;
    let wait = format!("SELECT pg_sleep(50); SELECT queen.maintain(); SELECT queen.renew_lease('{}', 60)", batch.lease);
    db.run(&wait).await;
    db.run("SELECT pg_sleep(50); SELECT queen.maintain()").await;
    assert_eq!(report(&db, &batch, "a", "failed").await, (false, true));
    db.run("SELECT pg_sleep(11)").await;
    assert_eq!(report(&db, &batch, "b", "failed").await, (false, false));
    db.run("SELECT queen.maintain()").await;
    assert_eq!((db.stored_ids("q").await.as_str(), dead_letters(&db).await.as_str()), ("", "a|reported_late"));
    assert_eq!(db.rows("SELECT count(*) FROM queen.passed_message").await, "0");
}

#[tokio::test]
async fn a_message_that_comes_again_after_a_seek_gets_no_late_dead_letter() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    report(&db, &batch, "d", "completed").await;
    db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    assert_eq!(report(&db, &batch, "a", "failed").await, (false, false));
    assert_eq!(db.pop("'q', 'g', batch => 10").await.ids, "a b c d");
}

#[tokio::test]
async fn a_completion_without_a_lease_id_does_not_pass_a_reported_failure() {
    for status in ["failed", "retry"] {
        let db = Db::new().await;
        let batch = leased(&db).await;
        assert_eq!(report(&db, &batch, "a", status).await, (true, false));
        let without_lease = Batch { lease: String::new(), ..batch };
        assert_eq!(report(&db, &without_lease, "c", "completed").await, (false, false), "{status}");
        assert_eq!(db.pop("'q', 'g', batch => 10").await.ids, "a b c d");
    }
}

#[tokio::test]
async fn a_completion_without_a_lease_id_does_not_pass_the_messages_before_a_dead_letter() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    // Only SQL leaves them unsettled.
    assert_eq!(db.rows(&format!("SELECT dlq FROM queen.nack('{}', 'c', 'no', 'dlq')", batch.lease)).await, "t");
    let without_lease = Batch { lease: String::new(), ..batch };
    assert_eq!(report(&db, &without_lease, "c", "completed").await, (false, false));
    let again = db.pop("'q', 'g', batch => 2").await;
    assert_eq!(again.ids, "a b");
    // Nor does it pass them while a new lease holds them.
    assert_eq!(report(&db, &without_lease, "c", "completed").await, (false, false));
    assert_eq!(report(&db, &again, "a", "retry").await, (true, false));
    assert_eq!(db.pop("'q', 'g', batch => 1").await.ids, "a");
}

#[tokio::test]
async fn a_conflating_group_completes_its_failed_message_without_a_lease_id() {
    let db = Db::new().await;
    db.create_as_queen_mq("q").await;
    db.push_to("q", "key", "a b c").await;
    let batch = db.pop("'q', 'g', conflation => true").await;
    assert_eq!(report(&db, &batch, "c", "failed").await, (true, false));
    assert_eq!(report(&db, &Batch { lease: String::new(), ..batch }, "c", "completed").await, (true, false));
}
