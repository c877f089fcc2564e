//! Popping: order of messages, leases and attempts.

use crate::support::{Db, LEASES, messages};
use queen_tests::by_engine;

#[queen_tests::on_ordered_engine]
async fn messages_are_delivered_in_order_from_the_first_unacknowledged_one() {
    let db = Db::new().await;
    db.push("q", "a b c").await;
    db.push("q", "d e").await;
    let first = db.pop("'q', batch => 2").await;
    assert_eq!(first.ids, "a b");
    assert_eq!(db.ack_through(&first, "b", "completed").await, "ok released");
    let second = db.pop("'q', batch => 2").await;
    assert_eq!(second.ids, "c d", "a batch can span segments");
    assert_eq!(db.ack_through(&second, "d", "completed").await, "ok released");
    assert_eq!(db.pop("'q', batch => 2").await.ids, "e");
}

#[queen_tests::on_both_engines]
async fn a_pop_returns_one_message_by_default() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    assert_eq!(db.pop("'q'").await.ids, "a");
}

#[queen_tests::on_both_engines]
async fn leased_messages_are_skipped_until_their_lease_expires() {
    let db = Db::new().await;
    // A parallel partition would deliver two expired messages separately.
    let ids = by_engine("a b", "a");
    db.push("s.t", ids).await;
    db.configure("s.t", r#"{"maxDeliveries": 0}"#).await;
    let calls = [
        "queen.pop('s.t', 'g', batch => 9, subscription_mode => 'all')",
        "queen.pop('s.t', 'g', batch => 9, partition => 'Default')",
        "queen.pop_matching('s', 't', 'g', batch => 9)",
        "queen.pop_matching(task => 't', consumer_group => 'g', batch => 9)",
    ];
    let mut leases = vec![];
    for call in calls {
        let batch = db.pop_from(call).await;
        assert_eq!(batch.ids, ids, "{call}");
        for other in calls {
            assert_eq!(db.pop_from(other).await.ids, "", "{other}");
        }
        leases.push(batch.lease);
        db.expire_leases().await;
    }
    leases.sort();
    leases.dedup();
    assert_eq!(leases.len(), 4, "each pop has a new lease id");
}

#[queen_tests::on_both_engines]
async fn a_lease_expires_without_a_background_worker() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let batch = db.pop("'q', lease_seconds => 3").await;
    assert_eq!(db.pop("'q'").await.ids, "");
    db.run("SELECT pg_sleep(3.1)").await;
    let again = db.pop("'q'").await;
    assert_eq!(again.ids, "a");
    assert_ne!(again.lease, batch.lease);
    assert_eq!(db.ack(&batch, "a", "completed").await, crate::support::INVALID_LEASE);
}

#[queen_tests::on_both_engines]
async fn the_lease_time_is_that_of_the_call_or_of_the_queue() {
    let db = Db::new().await;
    db.push("pushed", "a").await;
    db.configure("configured", "{}").await;
    db.configure("set", r#"{"leaseTime": 1000}"#).await;
    for (queue, arguments, seconds) in [
        ("pushed", "", 300),
        ("configured", "", 300),
        ("set", "", 1000),
        ("pushed", ", lease_seconds => 7", 7),
        ("set", ", lease_seconds => 604800", 604_800),
    ] {
        db.run(&format!("SELECT queen.drop_consumer_group('__QUEUE_MODE__', '{queue}')")).await;
        db.push(queue, "a").await;
        db.run("CREATE TEMP TABLE IF NOT EXISTS clock (at timestamptz); TRUNCATE clock; INSERT INTO clock SELECT clock_timestamp()").await;
        assert_eq!(db.pop(&format!("'{queue}'{arguments}")).await.ids, "a");
        let within = db
            .rows(&format!(
                "SELECT c.expires_at BETWEEN clock.at + interval '{seconds} s' AND clock_timestamp() + interval '{seconds} s'
                   FROM {LEASES} c JOIN queen.subscription s USING (gid) JOIN queen.queue q ON q.qid = s.qid, clock
                  WHERE q.name = '{queue}'"
            ))
            .await;
        assert_eq!(within, "t", "{queue}{arguments}");
    }
}

#[queen_tests::on_both_engines]
async fn auto_ack_settles_the_messages_without_a_lease() {
    let db = Db::new().await;
    db.push("q", "a b c").await;
    let batch = db.pop("'q', batch => 2, auto_ack => true").await;
    assert_eq!((batch.ids.as_str(), batch.lease.as_str()), ("a b", ""));
    assert_eq!(batch.attempt, 1);
    assert_eq!(db.cursor("q", "__QUEUE_MODE__").await, "1|0|f");
    assert_eq!(db.pop("'q', batch => 2, auto_ack => true").await.ids, "c");
    assert_eq!(db.pop("'q', batch => 2, auto_ack => true").await.ids, "");
}

#[queen_tests::on_ordered_engine]
async fn auto_ack_after_an_expired_lease_resets_the_retry_count() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    db.push("q", "a b").await;
    let batch = db.pop("'q', batch => 2").await;
    assert_eq!(db.ack(&batch, "a", "failed").await, "ok released");
    db.pop("'q', batch => 2").await;
    db.expire_leases().await;
    assert_eq!(db.pop("'q', batch => 2, auto_ack => true").await.ids, "a b");
    assert_eq!(db.cursor("q", "__QUEUE_MODE__").await, "1|0|f");
}

#[queen_tests::on_both_engines]
async fn a_rolled_back_pop_leaves_no_lease_and_is_no_attempt() {
    let db = Db::new().await;
    db.push("q", "a").await;
    db.run("BEGIN").await;
    let rolled_back = db.pop("'q'").await;
    db.run("ROLLBACK").await;
    let batch = db.pop("'q'").await;
    assert_eq!((batch.ids.as_str(), batch.attempt), ("a", 1));
    assert_ne!(batch.lease, rolled_back.lease);
    assert_eq!(db.ack_with(&batch, "a", "completed", &rolled_back.lease, "NULL").await, crate::support::INVALID_LEASE);
    // The same with auto_ack and a savepoint.
    db.run("BEGIN; SAVEPOINT s").await;
    assert_eq!(db.pop("'q', 'h', auto_ack => true, subscription_mode => 'all'").await.ids, "a");
    db.run("ROLLBACK TO s; COMMIT").await;
    assert_eq!(db.pop("'q', 'h', subscription_mode => 'all'").await.ids, "a");
}

#[queen_tests::on_ordered_engine]
async fn delivery_attempt_counts_the_deliveries_of_the_first_message() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxDeliveries": 0}"#).await;
    db.push("q", "a b c").await;
    for attempt in 1..=3 {
        let batch = db.pop("'q', batch => 3").await;
        assert_eq!((batch.ids.as_str(), batch.attempt), ("a b c", attempt));
        db.expire_leases().await;
    }
    // After a partial acknowledgment, the first remaining message has as many attempts.
    let batch = db.pop("'q', batch => 3").await;
    assert_eq!(batch.attempt, 4);
    assert_eq!(db.ack(&batch, "a", "completed").await, "ok");
    db.expire_leases().await;
    let batch = db.pop("'q', batch => 3").await;
    assert_eq!((batch.ids.as_str(), batch.attempt), ("b c", 5));
    assert_eq!(db.ack_through(&batch, "c", "completed").await, "ok released");
    db.push("q", "d").await;
    assert_eq!(db.pop("'q'").await.attempt, 1, "a new message");
}

#[queen_tests::on_ordered_engine]
async fn a_smaller_redelivery_keeps_the_attempts_of_the_other_messages() {
    let db = Db::new().await;
    db.push("q", "a b c").await;
    db.pop("'q', batch => 3").await;
    db.expire_leases().await;
    let short = db.pop("'q', batch => 1").await;
    assert_eq!((short.ids.as_str(), short.attempt), ("a", 2));
    assert_eq!(db.ack(&short, "a", "completed").await, "ok released");
    let rest = db.pop("'q', batch => 3").await;
    assert_eq!((rest.ids.as_str(), rest.attempt), ("b c", 2), "b was delivered once before");
}

#[queen_tests::on_both_engines]
async fn a_pop_of_a_named_partition_ignores_max_partitions() {
    let db = Db::new().await;
    db.push_to("q", "p1", "a").await;
    db.push_to("q", "p2", "b").await;
    let batch = db.pop("'q', partition => 'p2', batch => 10, max_partitions => 5").await;
    assert_eq!((batch.ids.as_str(), batch.partitions.as_str()), ("b", "p2"));
    assert_eq!(db.pop("'q', partition => 'p2'").await.ids, "");
    assert_eq!(db.pop("'q', partition => 'no such'").await.ids, "");
}

#[queen_tests::on_both_engines]
async fn only_a_pop_without_a_partition_creates_the_queue() {
    let db = Db::new().await;
    assert_eq!(db.pop("'a.b', 'g', partition => 'p'").await.ids, "");
    db.push("known", "x").await;
    assert_eq!(db.pop("'known', 'g', partition => 'p'").await.ids, "");
    assert_eq!(
        db.rows("SELECT (SELECT count(*) FROM queen.queues), (SELECT count(*) FROM queen.partitions), (SELECT count(*) FROM queen.subscription)").await,
        "1|1|1"
    );
    assert_eq!(db.pop("'a.b', 'g'").await.ids, "");
    assert_eq!(
        db.rows(
            "SELECT queue, namespace, task, partitions, options ->> 'leaseTime' FROM queen.queues WHERE queue = 'a.b'"
        )
        .await,
        "a.b|a|b|0|300"
    );
    assert_eq!(
        db.rows("SELECT consumer_group, queue, subscription_mode FROM queen.consumer_groups WHERE queue = 'a.b'").await,
        "g|a.b|all"
    );
}

#[queen_tests::on_both_engines]
async fn a_notice_tells_a_new_group_how_many_messages_it_skips() {
    let db = Db::with_groups_starting_at_the_end().await;
    db.push_to("q", "p1", "a b").await;
    db.push_to("q", "p2", "c").await;
    let text = db.notices("SELECT * FROM queen.pop('q', 'g1')");
    assert!(text.starts_with("NOTICE:") && text.contains(" 3 messages"), "{text}");
    assert!(text.contains("subscription_mode => 'all'") && text.contains("queen.seek"), "{text}");
    let text = db.notices("SELECT * FROM queen.pop('q', 'pinned', partition => 'p1')");
    assert!(text.contains(" 2 messages"), "{text}");
    for quiet in [
        "SELECT * FROM queen.pop('q', 'g1')",
        "SELECT * FROM queen.pop('q')",
        "SELECT * FROM queen.pop('q', 'g2', subscription_mode => 'all')",
    ] {
        assert_eq!(db.notices(quiet), "", "{quiet}");
    }
}

#[queen_tests::on_both_engines]
async fn a_notice_tells_that_a_pop_has_created_the_queue_and_names_a_similar_one() {
    let db = Db::new().await;
    db.push("emails", "a").await;
    let text = db.notices("SELECT * FROM queen.pop('Email')");
    assert!(text.starts_with("NOTICE:") && text.contains(r#"did you mean "emails"?"#), "{text}");
    let text = db.notices("SELECT * FROM queen.pop('orders')");
    assert!(text.contains(r#"queue "orders" did not exist"#) && !text.contains("did you mean"), "{text}");
    for quiet in ["SELECT * FROM queen.pop('orders')", "SELECT queen.pop_json('invoices')"] {
        assert_eq!(db.notices(quiet), "", "{quiet}");
    }
}

#[queen_tests::on_ordered_engine]
async fn a_notice_tells_once_that_messages_wait_for_the_only_partition() {
    let db = Db::new().await;
    let pop = "SELECT * FROM queen.pop('q');";
    db.push("q", "a b").await;
    // The first pop of a group would keep other pops away until its transaction ends.
    db.run("SELECT queen.seek('q', '__QUEUE_MODE__', to_timestamp => '-infinity')").await;
    let other = db.session().await;
    other.run("BEGIN").await;
    other.pop("'q'").await;
    for transaction in ["open", "committed"] {
        let text = db.notices(&pop.repeat(2));
        assert_eq!(text.matches("NOTICE:").count(), 1, "{transaction}: {text}");
        assert!(text.contains("only partition"), "{text}");
        other.run("COMMIT").await;
    }
    assert_eq!(db.notices("SELECT queen.pop_json('q')"), "");
    // Another partition can be processed at the same time.
    db.push_to("q", "p2", "c").await;
    db.pop("'q'").await;
    assert_eq!(db.notices(pop), "");
}

#[queen_tests::on_both_engines]
async fn there_is_no_notice_if_the_lease_contains_all_messages() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    db.pop("'q', batch => 2").await;
    assert_eq!(db.notices("SELECT * FROM queen.pop('q')"), "");
}

#[queen_tests::on_both_engines]
async fn pop_json_returns_the_payload_text_unchanged() {
    let db = Db::new().await;
    db.run(r#"SELECT queen.push_batch('[{"queue":"q","payload":{"b" : 1.50,"b":2},"transactionId":"a\"b"}]')"#).await;
    let text = db.rows("SELECT queen.pop_json('q')").await;
    assert!(text.contains(r#""data":{"b" : 1.50,"b":2}}"#), "{text}");
    let message = &messages(&text)[0];
    assert_eq!(message["transactionId"], "a\"b");
    assert_eq!(message["traceId"], serde_json::Value::Null);
    assert_eq!(message["consumerGroup"], "__QUEUE_MODE__");
    assert_eq!(message["deliveryAttempt"], 1);
    assert_eq!(message["partition"], "Default");
    let created = message["createdAt"].as_str().unwrap();
    assert!(created.ends_with('Z') && created.contains('T'), "{created}");
    for key in ["id", "partitionId", "leaseId"] {
        assert_eq!(message[key].as_str().unwrap().len(), 36, "{key}");
    }
    assert!(messages(&db.rows("SELECT queen.pop_json('q')").await).is_empty());
    let auto = db
        .rows("SELECT queen.pop_matching_json('', auto_ack => true, consumer_group => 'g', subscription_mode => 'all')")
        .await;
    assert_eq!(messages(&auto)[0]["leaseId"], serde_json::Value::Null);
}

#[queen_tests::on_both_engines]
async fn a_partition_that_a_pop_reads_twice_counts_once() {
    let db = Db::new().await;
    db.configure("q", r#"{"deadlines": true}"#).await;
    db.pop("'q'").await;
    for (id, headers) in [("a", "NULL"), ("late", r#"'{"x-deadline": "2020-01-01T00:00:00Z"}'"#), ("b", "NULL")] {
        db.run(&format!("SELECT queen.push('q', '1', 'one', '{id}', headers => {headers})")).await;
    }
    // After the hint of the first partition comes a sweep, and then the hint of the second.
    db.run("SELECT queen.pause_group('q', '__QUEUE_MODE__'); SELECT queen.resume_group('q', '__QUEUE_MODE__')").await;
    db.push_to("q", "two", "x").await;
    assert_eq!(db.pop("'q', batch => 9, max_partitions => 2, auto_ack => true").await.ids, "a b x");
}
