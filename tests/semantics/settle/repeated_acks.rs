//! An acknowledgment that is repeated, because its answer was lost, settles nothing more, and says that it is done.

use crate::support::{Batch, Db, ack_items};

const PUSH: &str = "SELECT queen.push('q', '1', transaction_id => 'sync', unique_until => 'settled')";

async fn complete_first(db: &Db, push: &str) -> Batch {
    db.run(push).await;
    let batch = db.pop("'q', 'g', subscription_mode => 'all'").await;
    assert_eq!(db.ack(&batch, "sync", "completed").await, "ok released");
    batch
}

#[queen_tests::on_both_engines]
async fn a_repeat_does_not_complete_a_later_message_with_its_key() {
    for push in [PUSH, "SELECT queen.push('q', '1', transaction_id => 'sync')"] {
        let db = Db::new().await;
        db.configure("q", r#"{"dedupWindowSeconds": 0}"#).await;
        db.retry_at_once("q").await;
        let first = complete_first(&db, push).await;
        db.push("q", "between").await;
        db.run(push).await;
        assert_eq!(db.ack_without_lease(&first, "sync", "completed").await, "ok noop");
        assert_eq!(db.ack(&first, "sync", "completed").await, "no: invalid or expired lease noop");
        assert_eq!(db.pop("'q', 'g', auto_ack => true").await.ids, "between");

        db.ack(&db.pop("'q', 'g'").await, "sync", "failed").await;
        assert_eq!(db.ack_without_lease(&first, "sync", "completed").await, "ok noop");
        let leased = db.pop("'q', 'g'").await;
        assert_eq!(db.ack_without_lease(&leased, "sync", "completed").await, "ok released");
    }
}

#[queen_tests::on_both_engines]
async fn a_key_keeps_one_mark_of_its_reuse_until_its_last_message_is_deleted() {
    let db = Db::new().await;
    db.configure("q", r#"{"completedRetentionSeconds": 1}"#).await;
    complete_first(&db, PUSH).await;
    let second = complete_first(&db, PUSH).await;
    db.run(PUSH).await;
    db.run("SELECT pg_sleep(2); SELECT queen.maintain()").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.transaction_id").await, "2");
    assert_eq!(db.ack_without_lease(&second, "sync", "completed").await, "ok noop");
    assert_eq!(db.pop("'q', 'g', auto_ack => true").await.ids, "sync");
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.transaction_id").await, "0");
}

#[queen_tests::on_both_engines]
async fn an_ended_lease_tells_whether_its_message_comes_again() {
    let db = Db::new().await;
    let done = complete_first(&db, PUSH).await;
    db.run(PUSH).await;
    let expired = db.pop("'q', 'g', lease_seconds => 1").await;
    db.run("SELECT pg_sleep(2); SELECT queen.pop('q', batch => 9, auto_ack => true)").await;
    for (batch, expected) in [(done, "f|t"), (expired, "f|f")] {
        let Batch { lease, partition_id, .. } = &batch;
        for call in [
            format!("ack('{partition_id}', 'sync', lease_id => '{lease}')"),
            format!("ack_with_result('{lease}', 'sync', '1')"),
            format!("ack_batch('{}')", ack_items(&batch, &[("sync", "completed")])),
        ] {
            assert_eq!(db.rows(&format!("SELECT success, noop FROM queen.{call}")).await, expected, "{call}");
        }
    }
}

/// This is the contract of Queen MQ.
#[tokio::test]
async fn without_a_lease_id_an_ack_moves_an_ordered_group_also_after_a_seek() {
    let db = Db::new().await;
    db.push_to("q", "p", "a b c").await;
    let batch = db.pop("'q', 'g', 2, subscription_mode => 'all'").await;
    db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    assert_eq!(db.ack(&batch, "b", "completed").await, "no: invalid or expired lease");
    assert_eq!(db.ack_without_lease(&batch, "b", "completed").await, "ok");
    assert_eq!(db.pop("'q', 'g', 9").await.ids, "c");
}
