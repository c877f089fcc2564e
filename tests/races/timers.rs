//! Storing scheduled messages while other transactions use the same timers and partitions.

use queen_tests::session::{Session, WAIT_TIMEOUT};
use queen_tests::shared_cluster;
use std::collections::HashMap;
use std::time::Instant;

async fn sessions() -> [Session; 3] {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    [Session::open(cluster, &db).await, Session::open(cluster, &db).await, Session::open(cluster, &db).await]
}

/// Calls `run_timers` until the queue has this many messages.
async fn run_timers_until(session: &Session, queue: &str, messages: usize) {
    let begun = Instant::now();
    let count = format!("SELECT coalesce(sum(messages), 0) FROM queen.queues WHERE queue = '{queue}'");
    while session.number(&count).await < messages as i64 {
        assert!(begun.elapsed() < WAIT_TIMEOUT, "the timers of {queue} are not run");
        session.run("CALL queen.run_timers(100)").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_cancellation_delays_only_its_own_timer() {
    let [a, b, _] = sessions().await;
    a.run("SELECT queen.push('q', '1', 'one', delay => '0', timer_key => 'one'), queen.push('q', '1', 'two', delay => '0')").await;
    b.run("BEGIN; SELECT queen.cancel_timer('q', 'one')").await;
    run_timers_until(&a, "q", 1).await;
    a.run("CALL queen.run_timers(0)").await;
    assert_eq!(a.stored_ids("q").await.into_keys().collect::<Vec<_>>(), ["two"]);
    b.run("ROLLBACK").await;
    run_timers_until(&a, "q", 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_never_stored_if_it_is_due_while_its_cancellation_is_open() {
    let [a, b, _] = sessions().await;
    a.run("SELECT queen.push('q', '1', delay => '0', timer_key => 'k')").await;
    assert_eq!(b.one("BEGIN; SELECT queen.cancel_timer('q', 'k')").await, "t");
    a.run("CALL queen.run_timers(0)").await;
    b.run("COMMIT").await;
    a.run("SELECT queen.push('q', '1', transaction_id => 'later', delay => '0')").await;
    run_timers_until(&a, "q", 1).await;
    assert_eq!(a.stored_ids("q").await["Default"], ["later"]);
    assert_eq!(a.number("SELECT count(*) FROM queen.timers").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancellation_waits_while_the_message_is_being_stored() {
    let [a, b, observer] = sessions().await;
    a.run("SELECT queen.push('q', '1', delay => '0', timer_key => 'k')").await;
    // Do what `run_timers` does, but keep the transaction open.
    a.run("BEGIN; DELETE FROM queen.timer").await;
    let (cancel, waits) = b.start_and_watch(&observer, "SELECT queen.cancel_timer('q', 'k')").await;
    assert!(waits);
    a.run("COMMIT").await;
    assert_eq!(cancel.result().await, [[Some("f".to_owned())]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_partition_does_not_delay_the_messages_of_others() {
    let [a, b, _] = sessions().await;
    a.append("q", "locked", &["first"]).await;
    b.run("BEGIN").await;
    b.append("q", "locked", &["second"]).await;
    for partition in ["a", "locked", "z"] {
        a.run(&format!("SELECT queen.push('q', '1', '{partition}', 'later', delay => '0')")).await;
    }
    run_timers_until(&a, "q", 3).await;
    assert_eq!(a.one("SELECT partition FROM queen.timers WHERE last_error IS NOT NULL").await, "locked");
    b.run("COMMIT").await;
    run_timers_until(&a, "q", 5).await;
    assert_eq!(a.stored_ids("q").await["locked"], ["first", "second", "later"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_that_run_timers_at_once_store_each_message_once_and_in_order() {
    const MESSAGES: usize = 5000;
    let s = sessions().await;
    s[0].run(&format!(
        "SELECT queen.push('q', '1', (n % 3)::text, n::text, delay => '0') FROM generate_series(1, {MESSAGES}) n"
    ))
    .await;
    let runs = s.each_ref().map(|session| session.start("CALL queen.run_timers(60000)"));
    for run in runs {
        run.result().await;
    }
    run_timers_until(&s[0], "q", MESSAGES).await;
    let mut expected: HashMap<String, Vec<String>> = HashMap::new();
    for n in 1..=MESSAGES {
        expected.entry((n % 3).to_string()).or_default().push(n.to_string());
    }
    assert_eq!(s[0].stored_ids("q").await, expected);
}
