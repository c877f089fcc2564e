//! Which failures block a key.

use super::*;

#[tokio::test]
async fn each_final_failure_blocks_only_its_key_for_only_its_group() {
    let db = Db::new().await;
    let item = "json_build_array(json_build_object('type', 'ack', 'partitionId', partition_id, 'transactionId', transaction_id,
                'leaseId', lease_id, 'consumerGroup', 'g', 'status', 'failed'))";
    for failure in [
        "ack(partition_id, transaction_id, 'failed', 'g', lease_id)".to_owned(),
        "nack(lease_id, transaction_id, 'boom', 'dlq')".to_owned(),
        format!("ack_batch({item}, 'g')"),
        format!("transaction({item})"),
        r#"fail_once(lease_id, ARRAY[message_id], '{"error": "early"}')"#.to_owned(),
    ] {
        start(&db, "{}").await;
        db.run(&format!(
            "CREATE TEMP TABLE m AS SELECT * FROM queen.pop('q', 'g', 9);
             SELECT queen.ack(partition_id, 'a', lease_id => lease_id) FROM m WHERE transaction_id = 'a';
             SELECT queen.{failure} FROM m WHERE transaction_id = 'b';
             DROP TABLE m"
        ))
        .await;
        publish(&db, "k", "d").await;
        assert_eq!(drain(&db, "other").await, "a b c d");
        publish(&db, "healthy", "x").await;
        assert_eq!(drain(&db, "g").await, "x", "{failure}");
        db.run(REPLAY).await;
        assert_eq!([drain(&db, "g").await, drain(&db, "other").await], ["b c d", "x"], "{failure}");
        assert_nothing_is_held_up(&db).await;
    }
}

#[tokio::test]
async fn completions_behind_the_failure_come_again_with_fresh_counts() {
    let db = Db::new().await;
    start(&db, "{}").await;
    db.ack_all(&lease(&db).await, &[("c", "completed"), ("b", "dlq"), ("a", "completed")]).await;
    assert_eq!(drain(&db, "g").await, "");
    db.run(&discard("obsolete")).await;
    let again = lease(&db).await;
    assert_eq!((again.ids.as_str(), again.attempt), ("c", 1));
}

#[tokio::test]
async fn the_limit_of_deliveries_stops_at_the_first_event_and_also_applies_to_its_replay() {
    let db = Db::new().await;
    start(&db, r#"{"maxDeliveries": 1}"#).await;
    for leased in [3, 1] {
        assert_eq!(lease(&db).await.ids.split_whitespace().count(), leased);
        db.run("SELECT pg_sleep(11)").await;
        assert_eq!([drain(&db, "g").await, db.rows(OPEN_DEAD_LETTERS).await], ["", "a"]);
        db.run(REPLAY).await;
    }
    assert_eq!(drain(&db, "g").await, "a b c");
}

#[tokio::test]
async fn a_deadline_blocks_nothing_and_ends_the_wait_for_a_replay() {
    let db = Db::new().await;
    start(&db, r#"{"deadlines": true}"#).await;
    drain(&db, "g").await;
    db.run(
        "SELECT queen.push('q', jsonb_build_object('n', n), 'k', headers => jsonb_build_object('x-deadline', now() + '1 min'))
           FROM generate_series(1, 2) n",
    )
    .await;
    publish(&db, "k", "d").await;
    assert_eq!(fail_next(&db, "g").await, "1");
    db.run(&format!("SELECT pg_sleep(61); {REPLAY}")).await;
    assert_eq!([drain(&db, "g").await, db.rows(OPEN_DEAD_LETTERS).await], ["d", "2 1"]);
    assert_nothing_is_held_up(&db).await;
}

#[tokio::test]
async fn events_without_a_key_never_block() {
    let db = Db::new().await;
    start_blocked(&db, r#"{"parallel": "none"}"#).await;
    for partition in ["Default", "__URGENT__", "__LOW__"] {
        publish(&db, partition, "x y").await;
        assert_eq!([fail_next(&db, "g").await, drain(&db, "g").await], ["x", "y"], "{partition}");
    }
}

#[tokio::test]
async fn a_dropped_event_is_like_a_discarded_one() {
    let db = Db::new().await;
    start(&db, r#"{"maxDeliveries": 1}"#).await;
    let off = r#"SELECT queen.configure('q', '{"deadLetterQueue": false, "dlqAfterMaxRetries": false}')"#;
    assert!(db.notices(off).contains("keeps no dead letters"));
    assert_eq!(db.ack(&db.pop("'q', 'g'").await, "a", "failed").await, "ok released dropped");
    db.run("SELECT queen.pop('q', 'g', lease_seconds => 1)").await;
    db.run("SELECT pg_sleep(2)").await;
    assert_eq!(drain(&db, "g").await, "c");
    db.run(REWIND).await;
    assert_eq!(drain(&db, "g").await, "c");
}

#[tokio::test]
async fn the_dead_letters_of_a_batch_that_committed_early_block_in_turn() {
    let db = Db::new().await;
    let of = |call: &str, name: &str| format!("{call} WHERE transaction_id = '{name}'");
    let parallel = r#"SELECT queen.configure_group('q', 'g', '{"parallel": "all"}')"#.to_owned();
    for steps in [
        vec![(of(REPLAY, "c"), ""), (of(REPLAY, "b"), ""), (of(REPLAY, "a"), "a b c d")],
        vec![(of(REPLAY, "a"), "a"), (of(&discard("test"), "c"), ""), (of(&repair("B"), "b"), "B d")],
        vec![(discard("satisfied"), "d")],
        vec![(of(&repair("B"), "b"), ""), (REWIND.to_owned(), "a B c d")],
        vec![(set_blocking("false"), "d")],
        vec![(parallel, "d")],
    ] {
        start(&db, "{}").await;
        let fail = r#"SELECT queen.fail_once(lease_id, array_agg(message_id), '{"error": "early"}')
                        FROM queen.pop('q', 'g', 9) GROUP BY lease_id"#;
        assert_eq!(db.rows(fail).await, "3");
        publish(&db, "k", "d").await;
        for (step, expected) in steps {
            db.run(&step).await;
            assert_eq!(drain(&db, "g").await, expected, "{step}");
        }
        assert_nothing_is_held_up(&db).await;
    }
}

#[tokio::test]
async fn an_event_that_fails_again_after_a_seek_has_an_open_dead_letter() {
    let db = Db::new().await;
    let ids = "SELECT id FROM queen.dlq('q', 'g')";
    let replay_last = format!("{}; {}; {}", set_blocking("false"), repair("A"), set_blocking("true"));
    for (closing, keeps_id, expected) in
        [(String::new(), true, "a b c"), (discard("satisfied"), true, "a b c"), (replay_last, false, "a b c A")]
    {
        start_blocked(&db, "{}").await;
        let first = db.rows(ids).await;
        db.run(&format!("{closing}; {REWIND}")).await;
        assert_eq!([fail_next(&db, "g").await, drain(&db, "g").await], ["a", ""]);
        assert_eq!(db.rows(ids).await == first, keeps_id, "{closing}");
        assert_eq!([db.rows(REPLAY).await, drain(&db, "g").await], ["moved", expected]);
        assert_nothing_is_held_up(&db).await;
    }
}

#[tokio::test]
async fn a_push_to_a_blocked_key_ends_no_wait_and_leaves_no_due_hint() {
    let db = Db::new().await;
    start_blocked(&db, "{}").await;
    publish(&db, "short", "x").await;
    fail_next(&db, "g").await;
    publish(&db, "short", "y").await;
    publish(&db, "k", "d").await;
    assert_eq!([db.rows(HAS_DUE_EVENTS).await, drain(&db, "g").await], ["f", ""]);
    assert_eq!(db.notices("SELECT queen.maintain()"), "");
    assert_eq!(db.rows("SELECT due_at = '9999-12-31 00:00:00+00' FROM queen.ready").await, "t\nt");
    db.run(REPLAY).await;
    assert_eq!(db.rows(HAS_DUE_EVENTS).await, "t");
}

#[tokio::test]
async fn the_other_dead_letters_of_a_batch_do_not_count_as_waiting() {
    let db = Db::new().await;
    start(&db, "{}").await;
    db.run(FAIL_BATCH).await;
    publish(&db, "k", "d").await;
    assert_eq!(db.rows("SELECT b.waiting, g.pending FROM queen.blocked_keys b, queen.consumer_groups g").await, "1|1");
}
