//! Retention: which messages maintenance removes, and how consumers continue afterwards.

use crate::support::Db;

/// Runs maintenance and returns the number of removed messages.
async fn maintain(db: &Db) -> String {
    db.rows("SELECT queen.maintain() ->> 'messagesRemoved'").await
}

/// Pushes three segments: a b and c, which are 1000 seconds old, and d, which is new.
async fn push_old_and_new(db: &Db, options: &str) {
    db.configure("q", options).await;
    db.push("q", "a b").await;
    db.push("q", "c").await;
    db.age("q", 1000).await;
    db.push("q", "d").await;
}

#[queen_tests::on_both_engines]
async fn by_default_no_message_is_removed() {
    let db = Db::new().await;
    push_old_and_new(&db, "{}").await;
    db.push("pushed", "x").await;
    db.age("q", 1_000_000_000).await;
    db.age("pushed", 1_000_000_000).await;
    assert_eq!(maintain(&db).await, "0");
    assert_eq!(db.stored_ids("q").await, "a b c d");
}

#[queen_tests::on_both_engines]
async fn retention_seconds_removes_old_messages_even_if_not_consumed() {
    let db = Db::new().await;
    push_old_and_new(&db, r#"{"retentionEnabled": true, "retentionSeconds": 500}"#).await;
    assert_eq!(maintain(&db).await, "3");
    assert_eq!(db.stored_ids("q").await, "d");
    assert_eq!(maintain(&db).await, "0", "a second run removes nothing");
    assert_eq!(db.rows("SELECT log_start, last_offset FROM queen.partitions").await, "3|3");
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn messages_younger_than_the_limit_are_kept() {
    let db = Db::new().await;
    push_old_and_new(&db, r#"{"retentionEnabled": true, "retentionSeconds": 1005}"#).await;
    assert_eq!(maintain(&db).await, "0");
    db.age("q", 6).await;
    assert_eq!(maintain(&db).await, "3");
}

#[queen_tests::on_both_engines]
async fn both_limits_apply_only_with_retention_enabled() {
    let db = Db::new().await;
    push_old_and_new(&db, r#"{"retentionEnabled": false, "retentionSeconds": 500, "completedRetentionSeconds": 500}"#)
        .await;
    db.pop("'q', batch => 9, auto_ack => true").await;
    assert_eq!(maintain(&db).await, "0");
    db.configure("q", r#"{"retentionEnabled": true}"#).await;
    assert_eq!(maintain(&db).await, "3");
}

#[queen_tests::on_both_engines]
async fn max_wait_time_removes_old_messages_even_if_leased() {
    let db = Db::new().await;
    push_old_and_new(&db, r#"{"maxWaitTimeSeconds": 500}"#).await;
    let batch = db.pop("'q', batch => 2").await;
    assert_eq!(batch.ids, "a b");
    assert_eq!(maintain(&db).await, "3");
    assert_eq!(db.stored_ids("q").await, "d");
    db.expire_leases().await;
    assert_eq!(db.pop("'q', batch => 9").await.ids, "d");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "0", "removed messages do not become dead letters");
}

#[queen_tests::on_both_engines]
async fn completed_retention_removes_only_messages_settled_by_every_group() {
    let db = Db::new().await;
    push_old_and_new(&db, r#"{"retentionEnabled": true, "completedRetentionSeconds": 500}"#).await;
    assert_eq!(maintain(&db).await, "0", "there is no group yet");
    let fast = db.pop("'q', 'fast', batch => 9, subscription_mode => 'all'").await;
    assert_eq!(db.ack_through(&fast, "d", "completed").await, "ok released");
    let slow = db.pop("'q', 'slow', batch => 9, subscription_mode => 'all'").await;
    assert_eq!(maintain(&db).await, "0", "leased messages are not settled");
    assert_eq!(db.ack_through(&slow, "b", "completed").await, "ok");
    assert_eq!(maintain(&db).await, "2", "slow has settled the first segment");
    assert_eq!(db.ack_through(&slow, "d", "completed").await, "ok released");
    assert_eq!(maintain(&db).await, "1", "c is removed, d is too young");
    assert_eq!(db.stored_ids("q").await, "d");
}

#[queen_tests::on_both_engines]
async fn completed_retention_waits_for_a_subscribed_group_that_has_not_read_the_partition_yet() {
    let db = Db::new().await;
    db.push_to("q", "first", "x").await;
    push_old_and_new(&db, r#"{"retentionEnabled": true, "completedRetentionSeconds": 500}"#).await;
    db.pop("'q', 'fast', batch => 9, max_partitions => 0, subscription_mode => 'all', auto_ack => true").await;
    assert_eq!(db.pop("'q', 'late', subscription_mode => 'all', auto_ack => true").await.ids, "x");
    assert_eq!(maintain(&db).await, "1", "only x is removed, because late has not read the others");
    db.pop("'q', 'late', batch => 9, auto_ack => true").await;
    assert_eq!(maintain(&db).await, "3");
}

/// Regression: retention removed jobs from a new partition when all named groups had read them.
#[queen_tests::on_both_engines]
async fn completed_retention_waits_for_consumers_that_name_no_group() {
    let db = Db::new().await;
    db.push_to("q", "first", "x").await;
    assert_eq!(db.pop("'q', auto_ack => true").await.ids, "x");
    push_old_and_new(&db, r#"{"retentionEnabled": true, "completedRetentionSeconds": 500}"#).await;
    db.pop("'q', 'audit', batch => 9, max_partitions => 0, subscription_mode => 'all', auto_ack => true").await;
    assert_eq!(maintain(&db).await, "1", "only x is removed");
    assert_eq!(db.pop("'q', batch => 9").await.ids, "a b c d");
}

#[queen_tests::on_both_engines]
async fn an_error_in_one_queue_does_not_stop_the_retention_of_others() {
    let db = Db::new().await;
    for queue in ["broken", "q"] {
        db.configure(queue, r#"{"retentionSeconds": 500}"#).await;
        db.push(queue, "a").await;
        db.age(queue, 1000).await;
    }
    // No function can read a queue with damaged options.
    db.run("UPDATE queen.queue SET options = '{\"retryLimit\": []}' WHERE name = 'broken'").await;
    db.run("CALL queen.run_maintenance()").await;
    assert_eq!(db.stored_ids("q").await, "");
}

/// Regression: a group prevented the removal of messages older than its subscription until it had read a message of the
/// partition.
#[queen_tests::on_both_engines]
async fn completed_retention_does_not_wait_for_groups_subscribed_after_the_messages() {
    let db = Db::with_groups_starting_at_the_end().await;
    push_old_and_new(&db, r#"{"retentionEnabled": true, "completedRetentionSeconds": 500}"#).await;
    db.pop("'q', 'all', batch => 9, subscription_mode => 'all', auto_ack => true").await;
    db.pop("'q', 'new'").await;
    assert_eq!(maintain(&db).await, "3");
    db.push("q", "e").await;
    assert_eq!(db.pop("'q', 'new', batch => 9").await.ids, "e");
}

#[queen_tests::on_both_engines]
async fn a_segment_is_kept_until_all_its_messages_are_settled() {
    let db = Db::new().await;
    push_old_and_new(&db, r#"{"retentionEnabled": true, "completedRetentionSeconds": 500}"#).await;
    let batch = db.pop("'q', batch => 9").await;
    assert_eq!(db.ack(&batch, "a", "completed").await, "ok");
    assert_eq!(maintain(&db).await, "0", "b, in the same segment, is not settled");
}

#[queen_tests::on_both_engines]
async fn only_the_oldest_segments_of_a_partition_are_removed() {
    let db = Db::new().await;
    db.configure("q", r#"{"retentionEnabled": true, "retentionSeconds": 500}"#).await;
    db.push("q", "a").await;
    db.push("q", "b").await;
    // The clock was set back between the pushes, so that only the second segment looks old.
    db.run("UPDATE queen.segment SET created_at = created_at - interval '1000 s' WHERE base = 1").await;
    assert_eq!(maintain(&db).await, "0");
    assert_eq!(db.stored_ids("q").await, "a b");
}

#[queen_tests::on_both_engines]
async fn a_group_whose_next_messages_were_removed_continues_with_the_first_stored_one() {
    let db = Db::new().await;
    db.push("q", "a").await;
    for group in ["behind", "leased"] {
        db.pop(&format!("'q', '{group}', subscription_mode => 'all'")).await;
    }
    db.expire_leases().await;
    db.pop("'q', 'leased'").await;
    push_old_and_new(&db, r#"{"maxWaitTimeSeconds": 500, "dedupWindowSeconds": 0}"#).await;
    assert_eq!(maintain(&db).await, "4");
    for group in ["behind", "fresh"] {
        let batch = db.pop(&format!("'q', '{group}', batch => 9, subscription_mode => 'all'")).await;
        assert_eq!(batch.ids, "d", "{group}");
        assert_eq!(db.ack(&batch, "d", "completed").await, "ok released", "{group}");
    }
    // A group whose leased message was removed continues too.
    db.expire_leases().await;
    assert_eq!(db.pop("'q', 'leased', batch => 9").await.ids, "d");
    let id = db.partition_id("q", "Default").await;
    assert_eq!(db.rows(&format!("SELECT \"offset\", transaction_id FROM queen.read('{id}', 0)")).await, "4|d");
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn offsets_continue_after_all_messages_were_removed() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxWaitTimeSeconds": 500}"#).await;
    for round in 0..3 {
        db.push("q", "a b").await;
        let batch = db.pop("'q', 'g', batch => 9, subscription_mode => 'all'").await;
        assert_eq!(batch.ids, "a b");
        assert_eq!(db.ack_through(&batch, "b", "completed").await, "ok released");
        db.age("q", 501).await;
        assert_eq!(maintain(&db).await, "2");
        let next = (round + 1) * 2;
        assert_eq!(
            db.rows("SELECT log_start, last_offset, last_write_at FROM queen.partitions").await,
            format!("{next}|{}|~", next - 1)
        );
        assert_eq!(db.rows("SELECT messages, pending FROM queen.queues").await, "0|0");
    }
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn an_emptied_partition_delivers_new_messages_to_old_and_new_groups() {
    let db = Db::with_groups_starting_at_the_end().await;
    db.configure("q", r#"{"maxWaitTimeSeconds": 500}"#).await;
    db.push("q", "a b c").await;
    db.pop("'q', 'old'").await;
    let leased = db.pop("'q', 'half', batch => 3, subscription_mode => 'all'").await;
    assert_eq!(db.ack(&leased, "a", "completed").await, "ok");
    db.age("q", 501).await;
    assert_eq!(maintain(&db).await, "3");
    // A lease over removed messages can still be acknowledged.
    assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{}')", leased.lease)).await, "2");
    db.push("q", "d").await;
    for group in ["old", "half", "fresh"] {
        assert_eq!(
            db.pop(&format!("'q', '{group}', batch => 9, subscription_mode => 'all'")).await.ids,
            "d",
            "{group}"
        );
    }
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn each_queue_and_partition_has_its_own_retention() {
    let db = Db::new().await;
    db.configure("q", r#"{"retentionEnabled": true, "retentionSeconds": 500}"#).await;
    db.push_to("q", "p1", "a").await;
    db.push("kept", "x").await;
    db.age("q", 501).await;
    db.age("kept", 501).await;
    db.push_to("q", "p2", "b").await;
    assert_eq!(maintain(&db).await, "1");
    assert_eq!(db.stored_ids("q").await, "b");
    assert_eq!(db.stored_ids("kept").await, "x");
}

#[queen_tests::on_both_engines]
async fn maintain_returns_what_it_removed_and_can_be_rolled_back() {
    let db = Db::new().await;
    push_old_and_new(&db, r#"{"retentionEnabled": true, "retentionSeconds": 500}"#).await;
    let result = db
        .rows("BEGIN; SELECT m ->> 'segmentsRemoved', m ->> 'messagesRemoved', m ->> 'skipped' FROM queen.maintain() m; ROLLBACK")
        .await;
    assert_eq!(result, "2|3|false");
    assert_eq!(db.stored_ids("q").await, "a b c d");
}

#[queen_tests::on_both_engines]
async fn a_concurrent_second_maintain_is_skipped() {
    let db = Db::new().await;
    push_old_and_new(&db, r#"{"retentionEnabled": true, "retentionSeconds": 500}"#).await;
    db.run("BEGIN; SELECT queen.maintain()").await;
    let other = db.session().await;
    assert_eq!(other.rows("SELECT m ->> 'skipped', m ->> 'messagesRemoved' FROM queen.maintain() m").await, "true|0");
    db.run("COMMIT").await;
    assert_eq!(db.stored_ids("q").await, "d");
}

#[queen_tests::on_ordered_engine]
async fn after_removed_messages_a_lease_contains_only_delivered_ones() {
    let db = Db::new().await;
    push_old_and_new(&db, r#"{"retentionEnabled": true, "retentionSeconds": 500}"#).await;
    db.pop("'q', 'g', subscription_mode => 'all'").await;
    db.expire_leases().await;
    assert_eq!(maintain(&db).await, "3");
    let batch = db.pop("'q', 'g', batch => 9").await;
    assert_eq!(batch.ids, "d");
    assert_eq!(db.cursor("q", "g").await, "2|0|t", "removed messages count as settled");
    assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await, "1");
}

/// That saves some of the reserve for a full disk.
#[queen_tests::on_both_engines]
async fn tables_that_are_written_to_free_space_have_a_page_from_the_start() {
    let db = Db::new().await;
    let without = "SELECT string_agg(c.relname, ' ') FROM pg_class c
                    WHERE pg_relation_size(c.oid) = 0 AND (c.relname IN ('trimmed', 'dlq_event')
                       OR c.oid IN (SELECT indexrelid FROM pg_index
                                     WHERE indrelid IN ('queen.trimmed'::regclass, 'queen.dlq_event'::regclass)))";
    assert_eq!(db.rows(without).await, "~");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq_event").await, "0");
}
