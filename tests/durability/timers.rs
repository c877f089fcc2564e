//! Scheduled messages survive crashes and dumps, and background workers store them.

use queen_tests::session::Session;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER};

/// Waits until the queue has this many messages.
async fn wait_for_messages(session: &Session, count: i64) {
    session.wait_for(&format!("SELECT sum(messages) >= {count} FROM queen.queues")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn background_workers_store_scheduled_messages_without_a_call() {
    let cluster = Cluster::start();
    let session = Session::open(&cluster, &cluster.fresh_database().await).await;
    // An earlier time must wake the worker that waits for the later one.
    for (n, delay) in [(1, "2 seconds"), (2, "500 ms"), (3, "0")] {
        session.run(&format!("SELECT queen.push('q', '1', '{n}', delay => '{delay}')")).await;
    }
    session.run("CREATE TABLE expected AS SELECT message_id, deliver_at FROM queen.timers").await;
    let late = Session::open(&cluster, session.one("SELECT current_database()").await.as_str()).await;
    late.run("BEGIN; SELECT queen.push('q', '1', delay => '0')").await;
    wait_for_messages(&session, 3).await;
    // The worker has already searched beyond the time of this message.
    late.run("COMMIT").await;
    wait_for_messages(&session, 4).await;
    let early = "SELECT count(*) FROM expected e JOIN queen.messages('q') m USING (message_id) WHERE m.created_at < e.deliver_at";
    assert_eq!(session.number(early).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_while_messages_are_stored_neither_loses_nor_repeats_one() {
    const MESSAGES: i64 = 10_000;
    let cluster = Cluster::durable_with(&[NO_BACKGROUND_WORKER]);
    let db = cluster.fresh_database().await;
    let mut session = Session::open(&cluster, &db).await;
    let push = "SELECT queen.push('q', '1', (n % 100)::text, n::text, delay => '0') FROM generate_series(1, 10000) n";
    session.run(push).await;
    let mut left = MESSAGES;
    while left > 0 {
        let run = session.start("CALL queen.run_timers(60000)");
        let observer = Session::open(&cluster, &db).await;
        // Crash after about a quarter of the messages.
        while !run.is_finished() && observer.number("SELECT count(*) FROM queen.timer").await > left - MESSAGES / 4 {}
        cluster.stop_immediate();
        _ = run.try_result().await;
        cluster.restart();
        session = Session::open(&cluster, &db).await;
        left = session.number("SELECT count(*) FROM queen.timer").await;
        assert_eq!(session.number("SELECT coalesce(sum(messages), 0) FROM queen.queues").await, MESSAGES - left);
    }
    let stored = session.stored_ids("q").await;
    let mut ids: Vec<&String> = stored.values().flatten().collect();
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len() as i64, MESSAGES);
}

/// A consumer that schedules the next message in the transaction that completes the current one.
#[tokio::test(flavor = "multi_thread")]
async fn a_chain_of_scheduled_messages_survives_crashes() {
    const STEP: &str = "DO $$
        DECLARE m queen.message;
        BEGIN
          SELECT * INTO m FROM queen.pop('q', 'g', lease_seconds => 1);
          IF m.message_id IS NOT NULL THEN
            PERFORM queen.push('q', to_jsonb((m.payload #>> '{}')::int + 1), delay => '1 ms');
            PERFORM queen.ack(m.partition_id, m.transaction_id, lease_id => m.lease_id);
          END IF;
        END $$";
    let cluster = Cluster::durable_with(&[NO_BACKGROUND_WORKER]);
    let db = cluster.fresh_database().await;
    let session = Session::open(&cluster, &db).await;
    session
        .run("SELECT queen.configure('q'); SELECT queen.seek('q', 'g', to_end => true); SELECT queen.push('q', '1')")
        .await;
    for round in 1..=3 {
        let session = Session::open(&cluster, &db).await;
        let consumer = tokio::spawn(async move {
            while session.try_rows(STEP).await.is_ok() && session.try_rows("CALL queen.run_timers(0)").await.is_ok() {}
        });
        let observer = Session::open(&cluster, &db).await;
        wait_for_messages(&observer, round * 20).await;
        cluster.stop_immediate();
        consumer.await.expect("the consumer");
        cluster.restart();
    }
    let session = Session::open(&cluster, &db).await;
    session.run("CALL queen.run_timers()").await;
    let numbers =
        session.rows("SELECT payload FROM queen.messages('q', max_rows => 1000000) ORDER BY \"offset\"").await;
    let expected: Vec<_> = (1..=numbers.len()).map(|n| vec![Some(n.to_string())]).collect();
    assert_eq!(numbers, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prepared_timer_that_commits_while_the_worker_looks_for_it_does_not_wait_for_the_next_visit() {
    let cluster = Cluster::start();
    let database = cluster.fresh_database().await;
    let (session, locker) = (Session::open(&cluster, &database).await, Session::open(&cluster, &database).await);
    // The worker stops at this lock when it has its first snapshot.
    locker.run("BEGIN; ALTER VIEW pg_prepared_xacts RESET (security_barrier)").await;
    session.run("BEGIN; SELECT queen.push('q', '1', delay => '0.1 s'); PREPARE TRANSACTION 'timer'").await;
    session.wait_for("SELECT bool_or(NOT granted) FROM pg_locks WHERE relation = 'pg_prepared_xacts'::regclass").await;
    session.run("UPDATE queen.maintenance_progress SET due_at = now() + '1 hour'").await;
    session.run("COMMIT PREPARED 'timer'").await;
    let committed_at = session.one("SELECT now()").await;
    locker.run("ROLLBACK").await;
    session.wait_for("SELECT EXISTS (SELECT FROM queen.segment)").await;
    assert_eq!(session.one(&format!("SELECT created_at - '{committed_at}' < '20 s' FROM queen.segment")).await, "t");
}
