//! Consumer groups that are paused by an operator, or automatically after several equal failures.

use crate::support::{Batch, Db, quote};
use queen_tests::by_engine;

async fn pop_as(db: &Db, group: &str) -> Batch {
    db.pop(&format!("'q', '{group}', subscription_mode => 'all'")).await
}

/// Pushes a message and lets it become a dead letter with this error.
async fn push_and_fail(db: &Db, id: &str, error: &str) {
    db.push("q", id).await;
    let batch = pop_as(db, "g").await;
    assert_eq!(batch.ids, id);
    assert_eq!(db.ack_with(&batch, id, "dlq", &batch.lease, &quote(error)).await, "ok released dlq");
}

/// Returns whether a group of queue `q` is paused, and the reason.
async fn pause_state(db: &Db, group: &str) -> String {
    db.rows(&format!(
        "SELECT paused_at IS NOT NULL, pause_reason FROM queen.consumer_groups WHERE queue = 'q' AND consumer_group = '{group}'"
    ))
    .await
}

const AUTO_PAUSE: &str = r#"{"autoPauseCount": 3, "autoPauseSeconds": 60}"#;

#[queen_tests::on_both_engines]
async fn pops_of_a_paused_group_return_no_messages_and_use_up_no_retries() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    db.push("q", by_engine("a b", "a")).await;
    let batch = pop_as(&db, "g").await;
    assert_eq!(db.ack(&batch, "a", "failed").await, "ok released");
    assert_eq!(pause_state(&db, "g").await, "f|~");
    assert_eq!(db.rows("SELECT queen.pause_group('q', 'g', 'the provider is down')").await, "t");
    assert_eq!(pause_state(&db, "g").await, "t|the provider is down");
    for arguments in ["'q', 'g'", "'q', 'g', partition => 'Default'", "'q', 'g', auto_ack => true"] {
        assert_eq!(db.pop(arguments).await.ids, "", "{arguments}");
    }
    db.configure("q", r#"{"namespace": "n"}"#).await;
    assert_eq!(db.pop_from("queen.pop_matching('n', consumer_group => 'g')").await.ids, "");
    assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "f");
    assert_eq!(db.rows(r#"SELECT queen.due_json('[["q", "g"], ["q", "g", "Default"]]')"#).await, "[null,null]");
    assert_eq!(db.cursor("q", "g").await, "-1|1|f");
    assert_eq!(pop_as(&db, "h").await.ids, "a", "other groups are not paused");
    assert_eq!(db.rows("SELECT queen.resume_group('q', 'g')").await, "t");
    assert_eq!(pause_state(&db, "g").await, "f|~");
    assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "t");
    let batch = pop_as(&db, "g").await;
    assert_eq!((batch.ids.as_str(), batch.attempt), ("a", 2));
}

/// While a pause replaces the group's row, a concurrent push may not find the group and creates no delivery hint.
#[queen_tests::on_both_engines]
async fn messages_pushed_without_a_delivery_hint_during_a_pause_are_found_after_it() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let batch = pop_as(&db, "g").await;
    assert_eq!(db.ack(&batch, "a", "completed").await, "ok released");
    db.run("SELECT queen.pause_group('q', 'g')").await;
    db.push("q", "b").await;
    db.run("DELETE FROM queen.ready").await;
    db.run("SELECT queen.resume_group('q', 'g')").await;
    assert_eq!(pop_as(&db, "g").await.ids, "b");
}

#[queen_tests::on_both_engines]
async fn a_paused_group_can_renew_and_acknowledge_its_leases() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    let batch = pop_as(&db, "g").await;
    db.run("SELECT queen.pause_group('q', 'g')").await;
    assert_ne!(db.rows(&format!("SELECT queen.renew_lease('{}')", batch.lease)).await, "~");
    assert_eq!(db.ack(&batch, "a", "completed").await, "ok released");
    assert_eq!(pop_as(&db, "g").await.ids, "");
    db.run("SELECT queen.resume_group('q', 'g')").await;
    assert_eq!(pop_as(&db, "g").await.ids, "b");
}

#[queen_tests::on_both_engines]
async fn pausing_a_paused_group_or_resuming_a_running_one_changes_nothing() {
    let db = Db::new().await;
    db.push("q", "a").await;
    assert_eq!(db.rows("SELECT queen.pause_group('q', 'g')").await, "f", "the group does not exist yet");
    pop_as(&db, "g").await;
    assert_eq!(db.rows("SELECT queen.resume_group('q', 'g')").await, "f");
    assert_eq!(db.rows("SELECT queen.pause_group('q', 'g', 'first')").await, "t");
    assert_eq!(db.rows("SELECT queen.pause_group('q', 'g', 'second')").await, "f");
    assert_eq!(pause_state(&db, "g").await, "t|first");
    assert_eq!(db.sqlstate("SELECT queen.pause_group('nowhere', 'g')").await, "QN013");
    assert_eq!(db.sqlstate("SELECT queen.resume_group('nowhere', 'g')").await, "QN013");
    assert_eq!(db.sqlstate("SELECT queen.pause_group('q', '')").await, "QN001");
    assert_eq!(db.sqlstate("SELECT queen.pause_group('q', NULL)").await, "22023");
}

#[queen_tests::on_both_engines]
async fn a_pause_applies_to_one_queue_and_lasts_until_the_group_is_resumed_or_dropped() {
    let db = Db::new().await;
    for queue in ["q", "other"] {
        db.push(queue, "a").await;
        db.pop(&format!("'{queue}', 'g', partition => 'Default', subscription_mode => 'all'")).await;
    }
    db.expire_leases().await;
    db.run("SELECT queen.pause_group('q', 'g', 'why')").await;
    assert_eq!(db.pop("'other', 'g'").await.ids, "a");
    // The pause remains after a pop without a partition, a changed subscription and a seek.
    assert_eq!(db.pop("'q', 'g'").await.ids, "");
    db.run("SELECT queen.set_subscription('g', '-infinity'), queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    assert_eq!(pause_state(&db, "g").await, "t|why");
    assert_eq!(
        db.rows("SELECT registered, mode FROM queen.subscription s JOIN queen.queue q USING (qid) WHERE q.name = 'q'")
            .await,
        "t|timestamp"
    );
    db.run("SELECT queen.resume_group('q', 'g')").await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "a");
    // A dropped group is no longer paused.
    db.run("SELECT queen.pause_group('q', 'g'), queen.drop_consumer_group('g', 'q')").await;
    assert_eq!(pop_as(&db, "g").await.ids, "a");
}

#[queen_tests::on_both_engines]
async fn the_audit_log_records_pausing_and_resuming() {
    let db = Db::new().await;
    db.push("q", "a").await;
    pop_as(&db, "g").await;
    db.run("SELECT queen.pause_group('q', 'g', 'why')").await;
    db.run("SELECT queen.pause_group('q', 'g', 'again')").await;
    db.run("SELECT queen.resume_group('q', 'g')").await;
    assert_eq!(
        db.rows("SELECT action, actor = session_user, queue, consumer_group, detail ->> 'reason' FROM queen.dlq_event ORDER BY seq").await,
        "group_paused|t|q|g|why\ngroup_resumed|t|q|g|~"
    );
}

#[queen_tests::on_both_engines]
async fn several_dead_letters_with_the_same_failure_pause_the_group() {
    let db = Db::new().await;
    db.configure("q", AUTO_PAUSE).await;
    push_and_fail(&db, "a", "boom").await;
    push_and_fail(&db, "b", "another thing").await;
    push_and_fail(&db, "c", "boom").await;
    assert_eq!(pause_state(&db, "g").await, "f|~");
    push_and_fail(&db, "d", "boom").await;
    let reason = pause_state(&db, "g").await;
    assert!(reason.starts_with("t|3 dead letters with the same kind of error (fingerprint "), "{reason}");
    db.push("q", "e").await;
    assert_eq!(pop_as(&db, "g").await.ids, "");
    let event = db
        .rows("SELECT action, actor, queue, consumer_group, detail ->> 'count', detail ->> 'reason' LIKE '%(fingerprint ' || (detail ->> 'fingerprint') || ')' FROM queen.dlq_event WHERE actor = 'queen'")
        .await;
    assert_eq!(event, "group_auto_paused|queen|q|g|3|t");
    // After resuming, the earlier dead letters do not count.
    db.run("SELECT queen.resume_group('q', 'g')").await;
    let batch = pop_as(&db, "g").await;
    assert_eq!(db.ack_with(&batch, "e", "dlq", &batch.lease, "'boom'").await, "ok released dlq");
    assert_eq!(pause_state(&db, "g").await, "f|~");
}

#[queen_tests::on_both_engines]
async fn failures_that_differ_only_in_numbers_count_together_even_if_discarded() {
    let db = Db::new().await;
    db.configure("q", AUTO_PAUSE).await;
    push_and_fail(&db, "a", "order 17 is gone").await;
    push_and_fail(&db, "b", "order 18 is gone").await;
    db.run("SELECT queen.dlq_discard(ARRAY(SELECT id FROM queen.dlq()), 'obsolete', 'nobody needs them')").await;
    assert_eq!(pause_state(&db, "g").await, "f|~");
    db.configure("q", r#"{"deadLetterRules": [{"pattern": "is gone", "class": "poison"}]}"#).await;
    push_and_fail(&db, "c", "order 19 is gone").await;
    assert!(pause_state(&db, "g").await.starts_with("t|3 dead letters"));
    assert_eq!(
        db.rows("SELECT count(DISTINCT fingerprint), count(DISTINCT failure_class) FROM queen.dead_letter_record")
            .await,
        "1|2"
    );
}

#[queen_tests::on_both_engines]
async fn dead_letters_older_than_the_window_do_not_pause_the_group() {
    let db = Db::new().await;
    db.configure("q", AUTO_PAUSE).await;
    for id in ["a", "b"] {
        push_and_fail(&db, id, "boom").await;
    }
    db.run("UPDATE queen.dead_letter_record SET failed_at = failed_at - interval '61 seconds'").await;
    push_and_fail(&db, "c", "boom").await;
    push_and_fail(&db, "d", "boom").await;
    assert_eq!(pause_state(&db, "g").await, "f|~");
    push_and_fail(&db, "e", "boom").await;
    assert!(pause_state(&db, "g").await.starts_with("t|"));
}

#[queen_tests::on_both_engines]
async fn undeliverable_messages_count_towards_an_automatic_pause() {
    let db = Db::new().await;
    db.configure("q", r#"{"autoPauseCount": 2, "maxDeliveries": 1}"#).await;
    db.push("q", "a b c").await;
    for _ in 0..2 {
        db.pop("'q', 'g', subscription_mode => 'all'").await;
        db.expire_leases().await;
    }
    assert_eq!(db.pop_all("'q', 'g'").await, "c");
    assert!(pause_state(&db, "g").await.starts_with("t|2 dead letters"));
}

#[queen_tests::on_both_engines]
async fn only_committed_dead_letters_pause_the_group() {
    let db = Db::new().await;
    db.configure("q", r#"{"autoPauseCount": 1}"#).await;
    db.push("q", "a").await;
    let batch = pop_as(&db, "g").await;
    for undo in ["ROLLBACK", "ROLLBACK TO s; COMMIT"] {
        db.run("BEGIN; SAVEPOINT s").await;
        assert_eq!(db.ack(&batch, "a", "dlq").await, "ok released dlq");
        db.run(undo).await;
        assert_eq!(pause_state(&db, "g").await, "f|~");
        assert_eq!(db.rows("SELECT count(*) FROM queen.dlq_event WHERE actor = 'queen'").await, "0");
    }
    // The transaction may also contain other changes.
    db.run("BEGIN; SELECT queen.push('other', '1')").await;
    db.ack(&batch, "a", "dlq").await;
    db.run("COMMIT").await;
    assert!(pause_state(&db, "g").await.starts_with("t|"));
}
