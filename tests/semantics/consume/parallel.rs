//! Parallel partitions: any number of consumers work on one partition, and each message is settled by itself.

use crate::support::{Db, INVALID_LEASE};

const PARALLEL: &str = r#"{"parallel": "default"}"#;
const POP: &str = "'q', 'g', subscription_mode => 'all'";

/// Creates queue `q` with a parallel partition that has these messages.
async fn with_messages(ids: &str) -> Db {
    let db = Db::new().await;
    db.configure("q", PARALLEL).await;
    db.push("q", ids).await;
    db
}

/// Returns how many messages the group has pending, in processing and settled.
async fn depth(db: &Db) -> String {
    db.rows("SELECT pending, processing, settled FROM queen.consumer_groups WHERE queue = 'q' AND consumer_group = 'g'")
        .await
}

#[queen_tests::on_parallel_engine]
async fn consumers_work_on_one_partition_at_the_same_time() {
    let db = with_messages("a b c d").await;
    let (a, b) = (db.pop(POP).await, db.pop(POP).await);
    assert_eq!((a.ids.as_str(), b.ids.as_str()), ("a", "b"));
    assert_eq!(depth(&db).await, "2|2|0");
    assert_eq!(db.ack(&b, "b", "completed").await, "ok released");
    assert_eq!(depth(&db).await, "2|1|1");
    assert_eq!(db.pop(&format!("{POP}, batch => 9")).await.ids, "c d");
    assert_eq!(db.pop(POP).await.ids, "");
    assert_eq!(db.ack(&a, "a", "completed").await, "ok released");
    db.verify().await;
}

#[tokio::test]
async fn in_new_queues_only_the_partition_for_messages_without_one_is_parallel() {
    let db = Db::new().await;
    for partition in ["Default", "named"] {
        db.push_to("q", partition, "a b").await;
    }
    let pop = |partition: &str| format!("{POP}, partition => '{partition}'");
    db.pop(&pop("Default")).await;
    db.pop(&pop("named")).await;
    assert_eq!(db.pop(&pop("Default")).await.ids, "b");
    assert_eq!(db.pop(&pop("named")).await.ids, "");
    assert_eq!(db.rows("SELECT options ->> 'parallel' FROM queen.queues").await, "default");
}

#[queen_tests::on_parallel_engine]
async fn pops_of_open_transactions_do_not_delay_others_and_a_rollback_returns_the_messages() {
    let db = with_messages("a b c d").await;
    db.pop("'q', 'g', subscription_mode => 'all', auto_ack => true").await;
    let mut consumers = Vec::new();
    for expected in ["b", "c", "d"] {
        let consumer = db.session().await;
        consumer.run("BEGIN").await;
        let batch = consumer.pop(POP).await;
        assert_eq!(batch.ids, expected);
        assert_eq!(consumer.ack(&batch, expected, "completed").await, "ok released");
        consumers.push(consumer);
    }
    assert_eq!(db.pop(POP).await.ids, "");
    consumers[1].run("ROLLBACK").await;
    assert_eq!(db.pop(POP).await.ids, "c");
    consumers[0].run("COMMIT").await;
    consumers[2].run("ROLLBACK").await;
    let batch = db.pop(POP).await;
    assert_eq!((batch.ids.as_str(), batch.attempt), ("d", 1));
    assert_eq!(depth(&db).await, "0|2|2");
    db.verify().await;
}

#[queen_tests::on_parallel_engine]
async fn a_rollback_to_a_savepoint_returns_the_messages() {
    let db = with_messages("a b c").await;
    db.run("BEGIN").await;
    assert_eq!(db.pop(POP).await.ids, "a");
    db.run("SAVEPOINT s").await;
    assert_eq!(db.pop(POP).await.ids, "b");
    let other = db.session().await;
    db.run("ROLLBACK TO s").await;
    assert_eq!(db.pop(POP).await.ids, "b");
    db.run("COMMIT").await;
    assert_eq!(other.pop(POP).await.ids, "c");
    db.verify().await;
}

/// An acknowledgment in any order, a failure, and messages that their consumer has forgotten.
#[queen_tests::on_parallel_engine]
async fn each_message_of_a_batch_is_settled_by_itself() {
    let db = with_messages("a b c d e").await;
    db.configure("q", r#"{"retryBackoff": "none", "maxDeliveries": 0}"#).await;
    let batch = db.pop(&format!("{POP}, batch => 5")).await;
    assert_eq!(batch.ids, "a b c d e");
    assert_eq!(db.ack(&batch, "d", "completed").await, "ok");
    assert_eq!(db.ack(&batch, "b", "completed").await, "ok");
    assert_eq!(db.ack(&batch, "b", "completed").await, "ok noop");
    assert_eq!(db.ack(&batch, "c", "failed").await, "ok");
    assert_eq!(depth(&db).await, "1|2|2");
    let again = db.pop(&format!("{POP}, batch => 5")).await;
    assert_eq!((again.ids.as_str(), again.attempt), ("c", 2));
    db.expire_leases().await;
    let mut alone = Vec::new();
    for _ in 0..3 {
        let batch = db.pop(&format!("{POP}, batch => 5")).await;
        alone.push(format!("{} {}", batch.ids, batch.attempt));
    }
    alone.sort_unstable();
    assert_eq!(alone, ["a 2", "c 3", "e 2"], "after an expired lease, each message is delivered alone");
    db.verify().await;
}

#[queen_tests::on_parallel_engine]
async fn a_late_acknowledgment_changes_nothing() {
    let db = with_messages("a").await;
    let late = db.pop(POP).await;
    db.expire_leases().await;
    assert_eq!(db.ack(&late, "a", "completed").await, INVALID_LEASE);
    let current = db.pop(POP).await;
    assert_eq!(db.ack(&late, "a", "completed").await, INVALID_LEASE);
    assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{}')", late.lease)).await, "0");
    assert_eq!(db.ack(&current, "a", "completed").await, "ok released");
    assert_eq!(db.ack(&current, "a", "completed").await, format!("{INVALID_LEASE} noop"));
}

#[queen_tests::on_parallel_engine]
async fn a_lease_can_be_renewed_released_and_completed() {
    let db = with_messages("a b c d").await;
    let (first, second) = (db.pop(&format!("{POP}, batch => 2")).await, db.pop(&format!("{POP}, batch => 2")).await);
    let renewed = format!("SELECT queen.renew_lease('{}', 3600) > now() + '50 min'", first.lease);
    assert_eq!(db.rows(&renewed).await, "t");
    assert_eq!(db.rows(&format!("SELECT queen.release('{}')", second.lease)).await, "1");
    let again = db.pop(&format!("{POP}, batch => 2")).await;
    assert_eq!((again.ids.as_str(), again.attempt), ("c d", 2));
    for lease in [&first.lease, &again.lease] {
        assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{lease}')")).await, "2");
    }
    assert_eq!(depth(&db).await, "0|0|4");
    assert_eq!(db.rows("SELECT count(*) FROM queen.delivery").await, "0");
    db.verify().await;
}

#[queen_tests::on_parallel_engine]
async fn a_failing_message_becomes_a_dead_letter_without_delaying_others() {
    let db = with_messages("a b c").await;
    db.retry_at_once("q").await;
    db.configure("q", r#"{"retryLimit": 1}"#).await;
    for attempt in 1..=2 {
        let batch = loop {
            let batch = db.pop(POP).await;
            if batch.ids == "a" {
                break batch;
            }
            db.run(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await;
        };
        assert_eq!(batch.attempt, attempt);
        let expected = if attempt == 2 { "ok released dlq" } else { "ok released" };
        assert_eq!(db.ack(&batch, "a", "failed").await, expected);
    }
    assert_eq!(db.rows("SELECT transaction_id, attempts FROM queen.dlq('q')").await, "a|2");
    db.verify().await;
}

/// Regression: a group that had reached the limit got no messages of ordered partitions either.
#[queen_tests::on_ordered_engine]
async fn ordered_partitions_have_no_concurrency_limit() {
    let db = with_messages("a b").await;
    db.configure("q", r#"{"concurrency": 1}"#).await;
    let first = db.pop(POP).await;
    assert_eq!(first.ids, "a");
    db.push_to("q", "ordered", "c d e").await;
    assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "t");
    assert_eq!(db.pop(&format!("{POP}, batch => 9")).await.ids, "c d e");
    assert_eq!(db.pop(POP).await.ids, "", "the group may process only one message of the parallel partition");
    db.ack(&first, "a", "completed").await;
    assert_eq!(db.pop(POP).await.ids, "b");

    // All partitions of a group with conflation are ordered.
    db.configure("q", r#"{"parallel": "all"}"#).await;
    let newest = "'q', 'newest', batch => 9, max_partitions => 0, subscription_mode => 'all', conflation => true";
    assert_eq!(db.pop(newest).await.ids, "b e");
}

#[queen_tests::on_parallel_engine]
async fn each_group_receives_all_messages_and_a_conflating_one_the_newest() {
    let db = with_messages("a b c").await;
    assert_eq!(db.pop(POP).await.ids, "a");
    assert_eq!(db.pop("'q', 'h', subscription_mode => 'all'").await.ids, "a");
    assert_eq!(db.pop("'q', 'newest', subscription_mode => 'all', conflation => true").await.ids, "c");
}

#[queen_tests::on_ordered_engine]
async fn a_queue_in_use_can_become_parallel_but_not_ordered_again() {
    let db = Db::new().await;
    db.push("q", "a b c d").await;
    let leased = db.pop(&format!("{POP}, batch => 2")).await;
    db.configure("q", PARALLEL).await;
    assert_eq!(db.pop(POP).await.ids, "", "the partition stays ordered until the lease ends");
    let cancel = "SELECT queen.cancel('q', message_id, 'g') FROM queen.messages('q') WHERE transaction_id = 'd'";
    assert_eq!(db.sqlstate(cancel).await, "22023");
    assert_eq!(db.ack_through(&leased, "b", "completed").await, "ok released");
    assert_eq!(db.pop(POP).await.ids, "c");
    assert_eq!(db.pop(POP).await.ids, "d");
    assert_eq!(depth(&db).await, "0|2|2");
    let (state, message) = db.error(r#"SELECT queen.configure('q', '{"parallel": "none"}')"#).await;
    assert_eq!(state, "QN006");
    assert!(message.contains("cannot be reduced"), "{message}");
    db.run("SELECT queen.drop_consumer_group('g')").await;
    db.configure("q", r#"{"parallel": "none"}"#).await;
    db.run("SELECT queen.seek('q', 'g', to_end => true)").await;
    db.push("q", "e").await;
    assert_eq!(db.pop(&format!("{POP}, batch => 9")).await.ids, "e");
    db.verify().await;
}

#[queen_tests::on_parallel_engine]
async fn seek_moves_a_group_in_a_parallel_partition() {
    let db = with_messages("a b c").await;
    let before = db.pop(&format!("{POP}, batch => 2")).await;
    db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    assert_eq!(db.ack(&before, "a", "completed").await, INVALID_LEASE);
    assert_eq!(db.pop(&format!("{POP}, batch => 9")).await.ids, "a b c");
    db.run("SELECT queen.seek('q', 'g', to_end => true)").await;
    assert_eq!(db.pop(POP).await.ids, "");
    db.push("q", "d").await;
    assert_eq!(db.pop(POP).await.ids, "d");
    db.verify().await;
}

#[queen_tests::on_parallel_engine]
async fn retention_keeps_messages_that_are_not_settled() {
    let db = with_messages("a b c").await;
    db.configure("q", r#"{"completedRetentionSeconds": 5}"#).await;
    let (a, b) = (db.pop(POP).await, db.pop(POP).await);
    db.push("q", "d").await;
    db.ack(&b, "b", "completed").await;
    db.pop("'q', 'g', batch => 9, auto_ack => true").await;
    db.age("q", 10).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.stored_ids("q").await, "a b c d");
    db.ack(&a, "a", "completed").await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.stored_ids("q").await, "");
    db.push("q", "e").await;
    assert_eq!(db.pop(POP).await.ids, "e");
    db.verify().await;
}

#[queen_tests::on_parallel_engine]
async fn retention_by_age_stops_at_a_message_that_is_leased_or_waits_for_a_retry() {
    let db = with_messages("a").await;
    for id in ["b", "c", "d"] {
        db.push("q", id).await;
    }
    db.configure("q", r#"{"retentionSeconds": 600}"#).await;
    let batch = db.pop(&format!("{POP}, batch => 3")).await;
    db.ack(&batch, "a", "completed").await;
    db.run(&format!("SELECT queen.nack('{}', 'c', delay => '1 hour')", batch.lease)).await;
    db.age("q", 1000).await;
    let kept = async || {
        db.run("SELECT queen.maintain()").await;
        db.stored_ids("q").await
    };
    assert_eq!(kept().await, "b c d");
    db.ack(&batch, "b", "completed").await;
    assert_eq!(kept().await, "c d");
    db.run("UPDATE queen.delivery SET due_at = now() - interval '1 minute'").await;
    assert_eq!(kept().await, "c d", "the consumers need time to pop the retry");
    db.run("UPDATE queen.delivery SET due_at = now() - interval '11 minutes'").await;
    let consumer = db.session().await;
    consumer.run("BEGIN; SELECT queen.pop('q', 'g', 9, 'Default')").await;
    assert_eq!(kept().await, "c d", "a transaction is retrying the message");
    consumer.run("ROLLBACK").await;
    db.run("BEGIN").await;
    assert_eq!(kept().await, "", "the group has no consumers any more");
    db.run("ROLLBACK; UPDATE queen.delivery SET due_at = now() + interval '1 hour'").await;
    db.configure("q", r#"{"maxWaitTimeSeconds": 5}"#).await;
    assert_eq!(kept().await, "");
}

#[tokio::test]
async fn ack_lease_completes_ordered_and_parallel_partitions_in_any_order() {
    for partitions in [["Default", "x", "y"], ["x", "Default", "y"], ["x", "y", "Default"]] {
        let db = Db::new().await;
        db.configure("q", r#"{"parallel": "default"}"#).await;
        for partition in partitions {
            db.push_to("q", partition, "a").await;
        }
        let batch = db.pop(&format!("{POP}, batch => 9, max_partitions => 0")).await;
        assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await, "3");
    }
}

#[queen_tests::on_ordered_engine]
async fn ack_lease_completes_a_lease_whose_partition_has_become_parallel() {
    let db = Db::new().await;
    db.push("q", "a b c").await;
    let leased = db.pop(&format!("{POP}, batch => 2")).await;
    db.configure("q", PARALLEL).await;
    assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{}')", leased.lease)).await, "2");
    assert_eq!(db.session().await.pop(POP).await.ids, "c");
}

#[queen_tests::on_ordered_engine]
async fn an_expired_lease_does_not_keep_a_partition_from_becoming_parallel() {
    let db = Db::new().await;
    db.push("q", "a b c").await;
    db.pop(&format!("{POP}, batch => 2")).await;
    db.configure("q", PARALLEL).await;
    assert_eq!(db.pop(POP).await.ids, "");
    db.expire_leases().await;
    let pop = format!("SELECT transaction_id, delivery_attempt FROM queen.pop({POP}, batch => 3) ORDER BY 1");
    assert_eq!(db.rows(&pop).await, "a|2\nb|2\nc|1");
    db.verify().await;
}

#[queen_tests::on_ordered_engine]
async fn a_failed_message_keeps_its_delay_and_its_failures_when_its_partition_becomes_parallel() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    let failed = db.pop(POP).await;
    db.run(&format!("SELECT queen.nack('{}', 'a', delay => '1 hour')", failed.lease)).await;
    db.configure("q", PARALLEL).await;
    assert_eq!(db.pop(&format!("{POP}, batch => 2")).await.ids, "b");
    db.run("UPDATE queen.delivery SET due_at = now() WHERE lease_id IS NULL; UPDATE queen.ready SET due_at = now()")
        .await;
    assert_eq!(db.rows(&format!("SELECT transaction_id, failures FROM queen.pop({POP})")).await, "a|1");
    db.verify().await;
}

#[queen_tests::on_parallel_engine]
async fn a_consumer_can_say_when_a_message_is_delivered_again() {
    for parallel in ["none", "default"] {
        let db = Db::new().await;
        db.create_as_queen_mq("q").await;
        db.configure("q", &format!(r#"{{"parallel": "{parallel}", "retryLimit": 0}}"#)).await;
        db.push("q", "a").await;
        // In a parallel partition, a delivery does not count if the consumer has given the message back.
        let second = if parallel == "none" { 2 } else { 1 };
        for (status, attempt) in [("retry", 1), ("failed", second)] {
            let batch = db.pop(POP).await;
            assert_eq!((batch.ids.as_str(), batch.attempt), ("a", attempt), "{parallel}");
            let nack = format!("queen.nack('{}', 'a', 'busy', '{status}', delay => '1 hour')", batch.lease);
            assert_eq!(db.rows(&format!("SELECT success, dlq FROM {nack}")).await, "t|f", "{parallel}");
            assert_eq!(db.pop(POP).await.ids, "", "{parallel}: too early");
            db.run("UPDATE queen.cursor SET not_before = now(); UPDATE queen.delivery SET due_at = now()").await;
            db.run("UPDATE queen.ready SET due_at = now()").await;
        }
        db.run("BEGIN").await;
        let counts = db.rows(&format!("SELECT failures, deferrals FROM queen.pop({POP})")).await;
        assert_eq!(counts, if parallel == "none" { "1|0" } else { "1|1" });
        db.run("ROLLBACK").await;
        let batch = db.pop(POP).await;
        assert_eq!(db.sqlstate(&format!("SELECT queen.nack('{}', 'a', delay => '-1 s')", batch.lease)).await, "22023");
        assert_eq!(
            db.ack(&batch, "a", "failed").await,
            "ok released dlq",
            "{parallel}: without a delay, retryLimit counts"
        );
        db.verify().await;
    }
}

#[queen_tests::on_parallel_engine]
async fn a_group_that_had_named_the_partition_finds_its_expired_messages_without_naming_it() {
    let db = with_messages("a").await;
    db.pop(&format!("{POP}, partition => 'Default'")).await;
    assert_eq!(db.pop(POP).await.ids, "");
    db.expire_leases().await;
    assert_eq!(db.pop(POP).await.ids, "a");
    db.verify().await;
}

#[queen_tests::on_parallel_engine]
async fn messages_that_consumers_give_back_do_not_reach_max_deliveries() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all", "maxDeliveries": 2}"#).await;
    db.push("q", "a").await;
    for _ in 0..5 {
        let batch = db.pop(POP).await;
        assert_eq!(batch.ids, "a");
        db.ack(&batch, "a", "retry").await;
    }
    for ids in ["a", "a", ""] {
        let batch = db.pop(POP).await;
        assert_eq!(batch.ids, ids);
        if !ids.is_empty() {
            db.run(&format!("SELECT queen.release('{}')", batch.lease)).await;
        }
    }
    assert_eq!(db.rows("SELECT reason, attempts FROM queen.dlq('q')").await, "max_deliveries|2");
}

/// Regression: the delivery hint for the end of a lease was up to a second late.
#[queen_tests::on_parallel_engine]
async fn messages_of_an_expired_lease_are_available_within_a_tenth_of_a_second() {
    let db = with_messages("a").await;
    db.pop(POP).await;
    let late = "SELECT min(r.due_at) - d.due_at BETWEEN '0' AND '100 ms'
                  FROM queen.delivery d JOIN queen.ready r ON r.gid = d.gid AND r.due_at >= d.due_at GROUP BY d.due_at";
    assert_eq!(db.rows(late).await, "t");
}

/// Each pop chooses one of the two kinds at random, so less than a third of 400 is practically impossible.
#[queen_tests::on_parallel_engine]
async fn new_and_failed_messages_each_get_at_least_a_third_of_the_deliveries() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all", "retryLimit": 1000, "retryBackoff": "none"}"#).await;
    db.run("SELECT queen.push('q', '1') FROM generate_series(1, 400)").await;
    let fail = format!("SELECT failures > 0 FROM queen.pop({POP}) m, queen.nack(m.lease_id, m.transaction_id)");
    let mut results = Vec::new();
    for _ in 0..400 {
        results.push(db.rows(&fail).await);
    }
    for has_failed in ["t", "f"] {
        let deliveries = results.iter().filter(|result| *result == has_failed).count();
        assert!(deliveries * 3 >= results.len(), "{has_failed}: {deliveries}");
    }
}

/// Regression: these calls failed with "out of shared memory" if a queue had many thousands of parallel partitions.
#[queen_tests::on_parallel_engine]
async fn seek_and_drops_need_no_entry_in_the_lock_table_for_each_partition() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.run("SELECT queen.push('q', '1', n::text) FROM generate_series(1, 50) n").await;
    assert_eq!(
        db.rows(&format!("SELECT count(*) FROM queen.pop({POP}, batch => 50, max_partitions => 0)")).await,
        "50"
    );
    for call in ["seek('q', 'g', to_end => true)", "drop_consumer_group('g')", "drop_queue('q')"] {
        db.run(&format!("BEGIN; SELECT queen.{call}")).await;
        let few = "SELECT count(*) < 10 FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()";
        assert_eq!(db.rows(few).await, "t", "{call}");
        db.run("ROLLBACK").await;
    }
}

#[queen_tests::on_parallel_engine]
async fn an_expired_lease_is_lost_as_soon_as_an_open_transaction_pops_its_message() {
    let db = with_messages("a").await;
    let lease = db.rows("SELECT lease_id FROM queen.pop('q')").await;
    db.expire_leases().await;
    let other = db.session().await;
    other.run("BEGIN").await;
    assert_eq!(other.rows("SELECT transaction_id FROM queen.pop('q', partition => 'Default')").await, "a");
    let renew = format!("SELECT count(*) FROM queen.renew_leases('{{{lease}}}')");
    assert_eq!(db.rows(&renew).await, "0");
    assert_eq!(db.rows(&format!("SELECT queen.renew_lease('{lease}') IS NULL")).await, "t");
    assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{lease}')")).await, "0");
    other.run("COMMIT").await;
    assert_eq!(db.rows(&renew).await, "0");
}

#[queen_tests::on_parallel_engine]
async fn an_expired_lease_is_kept_while_an_open_transaction_has_acknowledged_its_message() {
    let db = with_messages("a b").await;
    let batch = db.pop(POP).await;
    let (consumer, other) = (db.session().await, db.session().await);
    // The lease is valid for the acknowledgment, and has expired for all other sessions.
    db.run("UPDATE queen.delivery SET due_at = now()").await;
    consumer.run("BEGIN; UPDATE queen.delivery SET due_at = now() + interval '1 hour'").await;
    assert_eq!(consumer.ack(&batch, "a", "completed").await, "ok released");
    other.run("BEGIN").await;
    assert_eq!(other.pop(POP).await.ids, "b");
    let renew = format!("SELECT first_offset, expires_at <= now() FROM queen.renew_leases('{{{}}}')", batch.lease);
    assert_eq!(db.rows(&renew).await, "0|t");
}

#[queen_tests::on_parallel_engine]
async fn ack_delays_a_message_as_nack_does() {
    for parallel in ["none", "default"] {
        let db = Db::new().await;
        db.configure("q", &format!(r#"{{"parallel": "{parallel}", "retryLimit": 0}}"#)).await;
        db.push("q", "a").await;
        let lease = db.pop(POP).await.lease;
        let ack = |delay: &str| {
            format!(
                "SELECT success, dlq FROM queen.partitions p,
                        queen.ack(p.partition_id, 'a', 'failed', lease_id => '{lease}', delay => '{delay}')"
            )
        };
        assert_eq!(db.sqlstate(&ack("-1 s")).await, "22023");
        assert_eq!(db.rows(&ack("1 hour")).await, "t|f", "{parallel}");
        assert_eq!(db.pop(POP).await.ids, "", "{parallel}: too early");
        assert_eq!(depth(&db).await, "1|0|0", "{parallel}");
    }
}

#[queen_tests::on_parallel_engine]
async fn a_group_that_has_popped_in_parallel_does_not_begin_to_conflate() {
    let db = with_messages("a b c").await;
    assert_eq!(db.pop(&format!("{POP}, partition => 'Default'")).await.ids, "a");
    assert_eq!(db.pop(&format!("{POP}, conflation => true")).await.ids, "b");
}

#[queen_tests::on_parallel_engine]
async fn a_full_buffer_window_is_delivered_at_once() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "default", "windowBuffer": 3600}"#).await;
    db.pop(POP).await;
    for _ in 0..3 {
        db.run("SELECT queen.push_many('q', array_fill('1'::jsonb, '{150}'))").await;
        assert_eq!(db.rows(&format!("SELECT count(*) FROM queen.pop({POP}, batch => 999)")).await, "150");
    }
}

/// Regression: the pop that filled its batch with the last new message deleted the partition's only delivery hint.
#[queen_tests::on_parallel_engine]
async fn a_rolled_back_message_is_found_after_the_last_new_one() {
    let db = Db::new().await;
    let other = db.session().await;
    // A pop chooses at random whether it reads new messages first, so the test uses several queues.
    for queue in (0..12).map(|n| format!("q{n}")) {
        let pop = format!("'{queue}'");
        db.configure(&queue, PARALLEL).await;
        db.pop(&pop).await;
        db.push(&queue, "a b c").await;
        other.run("BEGIN").await;
        assert_eq!(other.pop(&pop).await.ids, "a");
        assert_eq!(db.pop(&pop).await.ids, "b");
        other.run("ROLLBACK").await;
        let mut rest = [db.pop(&pop).await.ids, db.pop(&pop).await.ids];
        rest.sort();
        assert_eq!(rest, ["a", "c"]);
    }
}
