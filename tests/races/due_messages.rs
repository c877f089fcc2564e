//! A message that is due is found by `wait` and `pop` without a further push, whatever other transactions do.

use crate::one_queue::*;
use queen_tests::session::Session;
use serde_json::json;

/// Pops one of the due messages `a` to `e` in an open transaction, and checks that another consumer gets the others.
async fn open_pop_takes_only_its_message(session: &Session, open: &Session) {
    open.run("BEGIN").await;
    let mut all = pop(open, "").await;
    assert_eq!(all.len(), 1);
    let held = ids(&all);
    while all.len() < 5 {
        all.extend(wait_and_pop(session, "batch => 9").await);
    }
    assert_eq!(ids(&all), "a b c d e");
    open.run("ROLLBACK").await;
    assert_eq!(ids(&wait_and_pop(session, "batch => 9").await), held);
    assert_eq!(drain(session).await, "");
}

async fn five_messages() -> [Session; 2] {
    let [session, open] = sessions().await;
    create(&session, json!({"parallel": "all"})).await;
    push(&session, "a b c d e").await;
    [session, open]
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_pop_does_not_hide_the_rest_of_a_released_batch() {
    let [session, open] = five_messages().await;
    session.run("SELECT queen.release(lease_id) FROM queen.pop('q', 'g', 5) LIMIT 1").await;
    open_pop_takes_only_its_message(&session, &open).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_pop_does_not_hide_the_rest_of_an_expired_batch() {
    let [session, open] = five_messages().await;
    pop(&session, "batch => 5, lease_seconds => 1").await;
    outlast_short_leases(&session).await;
    open_pop_takes_only_its_message(&session, &open).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_pop_does_not_hide_the_rest_of_a_batch_that_was_rolled_back() {
    let [session, open] = sessions().await;
    create(&session, json!({"parallel": "all"})).await;
    push(&session, "a b c d e f").await;
    open.run("BEGIN").await;
    pop(&open, "batch => 5").await;
    assert_eq!(drain(&session).await, "f");
    open.run("ROLLBACK").await;
    open_pop_takes_only_its_message(&session, &open).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewal_beside_an_open_ack_warns_and_returns_the_real_end() {
    let [session, open] = sessions().await;
    let database = session.one("SELECT current_database()").await;
    for end in ["COMMIT", "ROLLBACK"] {
        create(&session, json!({"parallel": "all"})).await;
        push(&session, "a b").await;
        let batch = pop(&session, "batch => 2").await;
        succeed(&open, &format!("BEGIN; {}", ack(&batch[0], "completed"))).await;
        let renew = format!("SELECT queen.renew_lease({}, 7200) > now() + interval '1 hour'", lease(&batch[0]));
        let refused = queen_tests::shared_cluster().try_psql(&database, &renew);
        assert_eq!(String::from_utf8_lossy(&refused.stdout).trim(), "f");
        assert!(
            String::from_utf8_lossy(&refused.stderr).contains("WARNING:  the lease was not extended"),
            "{refused:?}"
        );
        open.run(end).await;
        assert_eq!(session.one(&renew).await, "t", "{end}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_lease_of_a_pop_by_name_is_found_by_pops_that_name_no_partition() {
    let [session, open] = sessions().await;
    for parallel in ENGINES {
        create_unread(&session, json!({"parallel": parallel})).await;
        push(&session, "before").await;
        assert_eq!(ids(&pop(&session, "partition => 'Default', auto_ack => true").await), "before");
        push(&session, "a").await;
        open.run("BEGIN").await;
        assert_eq!(ids(&pop(&open, "partition => 'Default', lease_seconds => 1").await), "a");
        assert_eq!(pop(&session, "").await, []);
        open.run("COMMIT").await;
        // On a slow machine, the lease has ended already.
        let mut again = pop(&session, "").await;
        if again.is_empty() {
            again = wait_and_pop(&session, "").await;
        }
        assert_eq!((ids(&again).as_str(), again[0].attempt), ("a", 2), "{parallel}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_is_found_although_its_nack_has_waited_for_a_lock() {
    let [session, open, consumer, observer] = sessions().await;
    create(&session, json!({"parallel": "all"})).await;
    push(&session, "a b").await;
    let batch = pop(&session, "batch => 2").await;
    succeed(&open, &format!("BEGIN; {}", ack(&batch[0], "completed"))).await;
    let (failure, _) = session.start_and_watch(&observer, &nack(&batch[1], None)).await;
    // A pop looks back only 0.1 seconds before its session's previous pop.
    consumer.run("SELECT pg_sleep(0.3)").await;
    let mut again = pop(&consumer, "partition => 'Default'").await;
    open.run("ROLLBACK").await;
    assert_eq!(text(failure.result().await), "t");
    again.extend(pop(&consumer, "").await);
    if again.is_empty() {
        again = wait_and_pop(&observer, "").await;
    }
    assert_eq!(ids(&again), "b");
}

#[tokio::test(flavor = "multi_thread")]
async fn two_pops_do_not_file_the_same_expired_retry() {
    let [session, open, observer] = sessions().await;
    create(&session, json!({"parallel": "all", "deadlines": false})).await;
    session
        .run(
            r#"SELECT queen.push('q', '1', transaction_id => id, headers => '{"x-deadline": "2001-01-01T00:00:00Z"}')
                 FROM unnest('{a, b, c}'::text[]) id"#,
        )
        .await;
    let batch = pop(&session, "batch => 3").await;
    for (message, status) in batch.iter().zip(["failed", "failed", "completed"]) {
        succeed(&session, &ack(message, status)).await;
    }
    session.run(&configure(json!({"deadlines": true}))).await;
    assert_eq!(open.number("BEGIN; SELECT count(*) FROM queen.pop('q', 'g')").await, 0);
    let second = "SELECT count(*) FROM queen.pop('q', 'g', partition => 'Default')";
    assert_eq!(without_waiting(&session, &observer, second).await, "0");
    open.run("COMMIT").await;
    assert_eq!(drain(&session).await, "");
    assert_eq!(session.one("SELECT string_agg(transaction_id, ' ' ORDER BY \"offset\") FROM queen.dlq()").await, "a b");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_renewal_of_an_expired_lease_does_not_hide_its_message() {
    let [session, open] = sessions().await;
    create(&session, json!({"parallel": "all"})).await;
    push(&session, "a").await;
    let expired = pop(&session, "lease_seconds => 1").await;
    outlast_short_leases(&session).await;
    open.run("BEGIN").await;
    assert_eq!(open.one(&format!("SELECT queen.renew_lease({}) IS NULL", lease(&expired[0]))).await, "t");
    assert_eq!(ids(&wait_and_pop(&session, "").await), "a");
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_asks_a_client_that_rolls_back_for_at_most_one_empty_pop_a_second() {
    let [session] = sessions().await;
    create(&session, json!({"parallel": "all"})).await;
    session.run("SELECT queen.push('q', '1', 'p' || n) FROM generate_series(1, 20) n").await;
    session.run("SELECT queen.ack_lease(lease_id) FROM queen.pop('q', 'g', 20, max_partitions => 0) LIMIT 1").await;
    session.run("INSERT INTO queen.ready SELECT gid, clock_timestamp(), pid FROM queen.parallel_cursor").await;
    let (start, mut empty_pops) = (std::time::Instant::now(), 0);
    for _ in 0..30 {
        if session.one("CALL queen.wait('q', 'g', 0)").await == "t" {
            session.run("BEGIN; SELECT queen.pop('q', 'g'); ROLLBACK").await;
            empty_pops += 1;
        }
    }
    assert!((1..=start.elapsed().as_secs() + 1).contains(&empty_pops), "{empty_pops} in {:?}", start.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pop_that_splits_a_batch_does_not_wait_for_a_standby() {
    let cluster = queen_tests::Cluster::start();
    let session = Session::open(&cluster, &cluster.fresh_database().await).await;
    create(&session, json!({"parallel": "all"})).await;
    push(&session, "a b").await;
    session.run("SELECT queen.release(lease_id) FROM queen.pop('q', 'g', 2) LIMIT 1").await;
    session.run("SET synchronous_commit = local; SET statement_timeout = '60s'").await;
    cluster.configure(&[("synchronous_standby_names", "absent")]);
    session.run("SELECT pg_reload_conf()").await;
    session.wait_for("SELECT current_setting('synchronous_standby_names') = 'absent'").await;
    session.run("CHECKPOINT; BEGIN").await;
    assert_eq!(ids(&pop(&session, "").await), "a");
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_scheduled_pushes_neither_wait_nor_fail_a_serializable_transaction() {
    let [one, other, observer] = sessions().await;
    let schedule = |id: &str, minutes: i32| {
        format!("SELECT status FROM queen.push('q', '1', transaction_id => '{id}', delay => '{minutes} min')")
    };
    create(&one, json!({"parallel": "all"})).await;
    one.run(&schedule("a", 50)).await;
    one.run(&format!("BEGIN; {}", schedule("a", 10))).await;
    assert_eq!(without_waiting(&other, &observer, &schedule("a", 40)).await, "scheduled");
    one.run("COMMIT").await;
    assert_eq!(one.one("SELECT count(*) FROM queen.timers WHERE deliver_at < now() + '11 min'").await, "1");

    for (session, id) in [(&one, "b"), (&other, "c")] {
        session.run(&format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {}", schedule(id, 10))).await;
    }
    for (session, id) in [(&one, "d"), (&other, "e")] {
        session.run(&schedule(id, 10)).await;
    }
    one.run("COMMIT").await;
    other.run("COMMIT").await;
}
