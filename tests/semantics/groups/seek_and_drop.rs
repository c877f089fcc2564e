//! Moving a consumer group with `seek`, its preview, and dropping groups and queues.

use crate::support::{Batch, Db, INVALID_LEASE};
use queen_tests::by_engine;

/// Pushes a b, c and d, with a day between them.
async fn push_on_three_days(db: &Db) {
    for ids in ["a b", "c", "d"] {
        db.push("q", ids).await;
    }
    db.run(
        "UPDATE queen.segment SET created_at = CASE base WHEN 0 THEN '2026-01-01'::timestamptz WHEN 2 THEN '2026-01-02' ELSE '2026-01-03' END",
    )
    .await;
}

#[queen_tests::on_both_engines]
async fn a_seek_to_a_time_continues_with_the_first_segment_stored_at_or_after_it() {
    let db = Db::new().await;
    push_on_three_days(&db).await;
    db.pop("'q', 'g', batch => 9, auto_ack => true, subscription_mode => 'all'").await;
    for (time, wanted) in [
        ("-infinity", "a b c d"),
        ("2025-01-01", "a b c d"),
        ("2026-01-01 00:00:00+00", "a b c d"),
        ("2026-01-01 12:00:00+00", "c d"),
        ("2026-01-02 00:00:00+00", "c d"),
        ("2026-01-02 00:00:01+00", "d"),
        ("2026-01-04", ""),
        ("infinity", ""),
    ] {
        assert_eq!(
            db.rows(&format!("SELECT queen.seek('q', 'g', to_timestamp => '{time}', allow_skip => true)")).await,
            "1"
        );
        let batch = db.pop("'q', 'g', batch => 9").await;
        assert_eq!(batch.ids, wanted, "{time}");
    }
}

#[queen_tests::on_both_engines]
async fn after_a_seek_to_the_end_only_new_messages_are_delivered() {
    let db = Db::new().await;
    push_on_three_days(&db).await;
    db.pop("'q', 'g', subscription_mode => 'all'").await;
    assert_eq!(db.rows("SELECT queen.seek('q', 'g', to_end => true)").await, "1");
    assert_eq!(db.pop("'q', 'g'").await.ids, "");
    db.push("q", "e").await;
    assert_eq!(db.pop("'q', 'g', batch => 9").await.ids, "e");
}

#[queen_tests::on_both_engines]
async fn a_seek_ends_leases_and_resets_retries_and_attempts() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    db.push("q", "a b").await;
    for round in 0..2 {
        let batch = db.pop("'q', 'g', batch => 2, subscription_mode => 'all'").await;
        // In a parallel partition, b keeps the first lease.
        let verdict = if round == 0 { by_engine("ok released", "ok") } else { "ok released" };
        assert_eq!(db.ack(&batch, "a", "failed").await, verdict);
    }
    let batch = db.pop("'q', 'g', batch => 2").await;
    assert_eq!((batch.attempt, db.cursor("q", "g").await.as_str()), (3, "-1|2|t"));
    db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    assert_eq!(db.cursor("q", "g").await, "-1|0|f");
    for status in ["completed", "failed", "dlq"] {
        assert_eq!(db.ack(&batch, "a", status).await, INVALID_LEASE);
    }
    let again = db.pop("'q', 'g', batch => 2").await;
    assert_eq!((again.ids.as_str(), again.attempt), ("a b", 1));
}

#[queen_tests::on_both_engines]
async fn a_seek_moves_one_or_all_partitions_and_returns_their_number() {
    let db = Db::new().await;
    for partition in ["p1", "p2", "p3"] {
        db.push_to("q", partition, partition).await;
    }
    db.pop("'q', 'g', batch => 9, max_partitions => 0, auto_ack => true, subscription_mode => 'all'").await;
    assert_eq!(db.rows("SELECT queen.seek('q', 'g', to_timestamp => '-infinity', partition => 'p2')").await, "1");
    assert_eq!(db.pop("'q', 'g', batch => 9, max_partitions => 0, auto_ack => true").await.ids, "p2");
    assert_eq!(db.rows("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await, "3");
    let all: Batch = db.pop("'q', 'g', batch => 9, max_partitions => 0").await;
    assert_eq!(all.ids.split(' ').count(), 3);
}

#[queen_tests::on_both_engines]
async fn a_seek_needs_exactly_one_target_and_an_existing_queue() {
    let db = Db::new().await;
    db.push("q", "a").await;
    for (arguments, state) in [
        ("'q', 'g'", "QN015"),
        ("'q', 'g', to_end => false", "QN015"),
        ("'q', 'g', to_end => true, to_timestamp => now()", "QN015"),
        ("'nowhere', 'g', to_end => true", "QN013"),
        ("'q', 'g', to_end => true, partition => 'nowhere'", "QN014"),
        ("'', 'g', to_end => true", "QN001"),
        ("'q', '', to_end => true", "QN001"),
        ("NULL, 'g', to_end => true", "22023"),
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.seek({arguments})")).await, state, "{arguments}");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.subscription").await, "0");
    assert_eq!(db.rows("SELECT queen.seek('q', 'g', to_end => false, to_timestamp => 'infinity')").await, "1");
}

#[queen_tests::on_both_engines]
async fn a_seek_subscribes_an_unknown_group() {
    let db = Db::new().await;
    push_on_three_days(&db).await;
    assert_eq!(db.rows("SELECT queen.seek('q', 'g', to_timestamp => '2026-01-02 00:00:00+00')").await, "1");
    assert_eq!(db.pop("'q', 'g', batch => 9").await.ids, "c d");
    db.run("SELECT queen.seek('q', 'h', to_end => true)").await;
    assert_eq!(db.pop("'q', 'h', batch => 9, subscription_mode => 'all'").await.ids, "");
    // Partitions created after the seek are read from their start.
    db.push_to("q", "later", "x").await;
    assert_eq!(db.pop("'q', 'h', batch => 9").await.ids, "x");
}

#[queen_tests::on_both_engines]
async fn a_seek_below_the_log_start_stays_at_the_log_start() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxWaitTimeSeconds": 500}"#).await;
    db.push("q", "a b").await;
    db.age("q", 501).await;
    db.push("q", "c").await;
    db.run("SELECT queen.maintain(); SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    assert_eq!(db.cursor("q", "g").await, "1|0|f");
    assert_eq!(db.pop("'q', 'g', batch => 9").await.ids, "c");
}

/// The preview of a seek counts the same messages as the view, before and after the seek.
#[queen_tests::on_both_engines]
async fn a_preview_of_a_seek_predicts_its_effect() {
    let db = Db::new().await;
    for partition in ["x", "y", "z"] {
        db.push_to("q", partition, "a b c").await;
        db.push_to("q", partition, "d e").await;
    }
    db.run("UPDATE queen.segment SET created_at = now() - interval '1 hour' WHERE base = 0").await;
    // The group has settled 4 messages of x, has a lease on 2 messages of y, and has not read z.
    db.pop("'q', 'g', 4, partition => 'x', subscription_mode => 'all', auto_ack => true").await;
    db.pop("'q', 'g', 2, partition => 'y'").await;
    for (to, wanted) in [
        ("to_end => true", "3|0|11"),
        ("to_timestamp => now() - interval '1 minute'", "3|1|6"),
        ("to_timestamp => '-infinity'", "1|4|0"),
        ("to_end => true, partition => 'x'", "1|0|1"),
    ] {
        assert_eq!(db.rows(&format!("SELECT * FROM queen.seek_preview('q', 'g', {to})")).await, wanted, "{to}");
    }
    let unsettled = "SELECT sum(last_offset - settled) FROM queen.group_partitions WHERE consumer_group = 'g'";
    assert_eq!(db.rows("SELECT total_lag FROM queen.consumer_groups").await, "6", "the group reads x and y");
    db.run("SELECT queen.seek('q', 'g', to_timestamp => now() - interval '1 minute', allow_skip => true)").await;
    assert_eq!(db.rows(unsettled).await, "6", "11 before + 1 again - 6 skipped");
    assert_eq!(db.rows("SELECT * FROM queen.seek_preview('q', 'new', to_end => true)").await, "3|0|15");
    assert_eq!(db.rows("SELECT count(*) FROM queen.consumer_groups").await, "1", "a preview creates no group");
}

#[queen_tests::on_both_engines]
async fn a_dropped_group_is_subscribed_again_by_its_next_pop() {
    let db = Db::with_groups_starting_at_the_end().await;
    db.push("q", "a").await;
    db.push_to("q", "p2", "b").await;
    let batch = db.pop("'q', 'g', batch => 9, max_partitions => 0, subscription_mode => 'all'").await;
    assert_eq!(db.rows("SELECT queen.drop_consumer_group('g')").await, "2");
    assert_eq!(db.rows("SELECT queen.drop_consumer_group('g')").await, "0");
    assert_eq!(db.rows("SELECT count(*) FROM queen.consumer_groups").await, "0");
    assert_eq!(db.ack(&batch, "a", "completed").await, "no: consumer not found");
    assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await, "0");
    assert_eq!(db.pop("'q', 'g'").await.ids, "", "the group has lost its mode");
    db.push("q", "c").await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "c");
}

#[queen_tests::on_both_engines]
async fn a_group_dropped_without_its_subscription_starts_at_the_subscription_again() {
    let db = Db::with_groups_starting_at_the_end().await;
    db.push("q", "old").await;
    db.pop("'q', 'new'").await;
    db.pop("'q', 'all', batch => 9, auto_ack => true, subscription_mode => 'all'").await;
    db.push("q", "a b").await;
    db.pop("'q', 'new', batch => 9, auto_ack => true").await;
    for (group, wanted) in [("new", "a b"), ("all", "old a b")] {
        assert_eq!(
            db.rows(&format!("SELECT queen.drop_consumer_group('{group}', delete_metadata => false)")).await,
            "1"
        );
        assert_eq!(
            db.rows(&format!("SELECT count(*) FROM queen.consumer_groups WHERE consumer_group = '{group}'")).await,
            "1"
        );
        assert_eq!(db.pop(&format!("'q', '{group}', batch => 9")).await.ids, wanted, "{group}");
    }
}

#[queen_tests::on_both_engines]
async fn drop_consumer_group_drops_a_group_in_one_queue_or_in_all() {
    let db = Db::new().await;
    for queue in ["q", "r"] {
        db.push(queue, "a").await;
        db.pop(&format!("'{queue}', 'g', subscription_mode => 'all'")).await;
        db.pop(&format!("'{queue}', 'other', subscription_mode => 'all'")).await;
    }
    assert_eq!(db.rows("SELECT queen.drop_consumer_group('g', 'r')").await, "1");
    assert_eq!(db.rows("SELECT queen.drop_consumer_group('g', 'unknown')").await, "0");
    assert_eq!(db.rows("SELECT queen.drop_consumer_group('g')").await, "1");
    let left = db.rows("SELECT consumer_group, queue FROM queen.consumer_groups ORDER BY 2").await;
    assert_eq!(left, "other|q\nother|r");
    for (bad, state) in [("NULL", "22023"), ("''", "QN001")] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.drop_consumer_group({bad})")).await, state);
    }
}

#[queen_tests::on_both_engines]
async fn dropping_a_queue_removes_all_its_data() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    let batch = db.pop("'q', 'g', batch => 2, subscription_mode => 'all'").await;
    db.ack(&batch, "a", "dlq").await;
    assert_eq!(db.rows("SELECT queen.drop_queue('q')").await, "t");
    assert_eq!(db.rows("SELECT queen.drop_queue('q')").await, "f");
    for table in [
        "queue",
        "partition",
        "segment",
        "trimmed",
        "transaction_id",
        "subscription",
        "cursor",
        "ready",
        "dead_letter_record",
    ] {
        assert_eq!(db.rows(&format!("SELECT count(*) FROM queen.{table}")).await, "0", "{table}");
    }
    assert_eq!(db.ack(&batch, "b", "completed").await, "no: partition not found");
    db.push("q", "a").await;
    let again = db.pop("'q', 'g', subscription_mode => 'all'").await;
    assert_eq!(again.ids, "a", "the transaction id can be used again");
    assert_ne!(again.partition_id, batch.partition_id);
    assert_eq!(db.rows("SELECT last_offset FROM queen.partitions").await, "0");
}

#[queen_tests::on_both_engines]
async fn maintenance_drops_groups_that_do_not_pop_their_messages() {
    let db = Db::new().await;
    db.configure("q", r#"{"groupIdleSeconds": 3600}"#).await;
    let pop =
        async |group: &str, rest: &str| db.pop(&format!("'q', '{group}', subscription_mode => 'all'{rest}")).await;
    // Each pop subscribes a group. Queue mode is never dropped, nor are groups that are paused, pop one partition, or
    // have no messages.
    for group in ["gone", "paused", "named", "leased", "behind", "__QUEUE_MODE__"] {
        assert_eq!(pop(group, "").await.ids, "");
    }
    db.push("q", "a").await;
    assert_eq!(pop("idle without messages", ", auto_ack => true").await.ids, "a");
    db.run("SELECT queen.pause_group('q', 'paused')").await;
    let groups = "SELECT string_agg(consumer_group, ' ' ORDER BY consumer_group) FROM queen.consumer_groups";
    let all = db.rows(groups).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows(groups).await, all, "they have not been idle long enough");

    db.age("q", 7200).await;
    db.run(
        "UPDATE queen.group_activity a SET at = at - interval '2 hours'
           FROM queen.subscription s WHERE s.gid = a.gid AND s.name <> 'behind'",
    )
    .await;
    assert_eq!(pop("named", ", partition => 'Default', auto_ack => true").await.ids, "a");
    assert_eq!(pop("leased", ", partition => 'Default'").await.ids, "a");
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows(groups).await, all.replace(" gone", ""));
    let audit = "SELECT actor, queue, consumer_group, detail ->> 'idleSeconds' FROM queen.dlq_events() WHERE action = 'group_dropped'";
    assert_eq!(db.rows(audit).await, "queen|q|gone|3600");
    assert_eq!(pop("gone", "").await.ids, "a", "its next pop subscribes it again");
}

#[queen_tests::on_ordered_engine]
async fn maintenance_drops_groups_of_single_partitions_that_do_not_pop_their_messages() {
    let db = Db::new().await;
    db.configure("q", r#"{"groupIdleSeconds": 3600}"#).await;
    db.push("q", "a").await;
    let pop = async |group: &str| {
        db.pop(&format!("'q', '{group}', partition => 'Default', auto_ack => true, subscription_mode => 'all'"))
            .await
            .ids
    };
    for group in ["gone", "slow", "up to date"] {
        assert_eq!(pop(group).await, "a");
    }
    db.push("q", "b c").await;
    let groups = "SELECT string_agg(consumer_group, ' ' ORDER BY consumer_group) FROM queen.consumer_groups";
    for _ in 0..2 {
        db.run("SELECT queen.maintain()").await;
        assert_eq!(db.rows(groups).await, "gone slow up to date", "the messages have not waited long enough");
    }
    db.age("q", 7200).await;
    db.run("UPDATE queen.group_activity SET at = at - interval '2 hours'").await;
    // Messages still wait for this group, but it pops.
    assert_eq!(pop("slow").await, "b");
    assert_eq!(pop("up to date").await, "b");
    assert_eq!(pop("up to date").await, "c");
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows(groups).await, "slow up to date");
    assert_eq!(pop("slow").await, "c", "the time that maintenance stores does not delay messages");
}

#[queen_tests::on_parallel_engine]
async fn maintenance_drops_only_idle_groups_of_parallel_partitions() {
    let db = Db::new().await;
    db.configure("q", r#"{"groupIdleSeconds": 3600, "parallel": "all"}"#).await;
    let pop =
        async |group: &str, rest: &str| db.pop(&format!("'q', '{group}', subscription_mode => 'all'{rest}")).await;
    db.push("q", "a b").await;
    for group in ["gone", "leased", "named"] {
        assert_eq!(pop(group, ", auto_ack => true").await.ids, "a");
    }
    // The delivery hint for the end of this lease stays, although no message is left.
    let lease = pop("done", ", batch => 2").await.lease;
    db.run(&format!("SELECT queen.ack_lease('{lease}')")).await;
    db.age("q", 7200).await;
    db.run("UPDATE queen.group_activity SET at = at - interval '2 hours'").await;
    assert_eq!(pop("named", ", partition => 'Default', auto_ack => true").await.ids, "b");
    assert_eq!(pop("leased", ", partition => 'Default'").await.ids, "b");
    db.run("SELECT queen.maintain()").await;
    let groups = "SELECT string_agg(consumer_group, ' ' ORDER BY consumer_group) FROM queen.consumer_groups";
    assert_eq!(db.rows(groups).await, "done leased named");
}

#[queen_tests::on_parallel_engine]
async fn partition_list_has_the_parallel_partitions_that_a_group_pops_by_name() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.push("q", "a b").await;
    db.pop("'q', 'g', partition => 'Default', subscription_mode => 'all'").await;
    assert_eq!(db.rows("SELECT partition, pending FROM queen.partition_list('q', 'g')").await, "Default|1");
}

#[queen_tests::on_both_engines]
async fn idle_groups_are_kept_by_default() {
    let db = Db::new().await;
    db.pop("'q', 'g', subscription_mode => 'all'").await;
    db.push("q", "a").await;
    db.run("UPDATE queen.ready SET due_at = due_at - interval '10 years'; SELECT queen.maintain()").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.consumer_groups").await, "1");
}

#[queen_tests::on_both_engines]
async fn maintenance_keeps_a_group_that_pops_an_old_backlog_by_name() {
    let db = Db::new().await;
    db.configure("q", r#"{"groupIdleSeconds": 3600}"#).await;
    db.pop("'q', 'g', subscription_mode => 'all'").await;
    db.push("q", "a b c").await;
    db.age("q", 7200).await;
    db.run("UPDATE queen.group_activity SET at = at - interval '2 hours'").await;
    assert_eq!(db.pop("'q', 'g', partition => 'Default', auto_ack => true").await.ids, "a");
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.pop("'q', 'g', batch => 5").await.ids, "b c");
}
