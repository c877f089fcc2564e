//! Prepared transactions that push.

use queen_tests::session::Session;
use queen_tests::shared_cluster;

async fn sessions() -> (Session, Session) {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    (Session::open(cluster, &db).await, Session::open(cluster, &db).await)
}

#[tokio::test(flavor = "multi_thread")]
async fn pushes_of_a_prepared_transaction_appear_when_it_is_committed() {
    let (a, b) = sessions().await;
    b.pop("'q', 'g', 10, subscription_mode => 'all'").await;
    a.run(
        "BEGIN; SELECT queen.push('q', '1', transaction_id => 'one'); SELECT queen.push('q', '2', 'p', 'two');
           PREPARE TRANSACTION 'commit_later'",
    )
    .await;
    assert_eq!(b.stored_ids("q").await.len(), 0, "no messages before the commit");
    assert_eq!(b.pop("'q', 'g', 10, max_partitions => 0").await, vec![]);
    // Any session can commit a prepared transaction.
    b.run("COMMIT PREPARED 'commit_later'").await;
    let mut ids: Vec<String> = b
        .pop("'q', 'g', 10, max_partitions => 0, auto_ack => true")
        .await
        .into_iter()
        .map(|m| m.transaction_id)
        .collect();
    ids.sort();
    assert_eq!(ids, ["one", "two"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn pushes_of_a_prepared_transaction_leave_nothing_when_it_is_rolled_back() {
    let (a, b) = sessions().await;
    b.append("q", "Default", &["before"]).await;
    a.run("BEGIN; SELECT queen.push('q', '1', transaction_id => 'one'); PREPARE TRANSACTION 'undo_later'").await;
    b.run("ROLLBACK PREPARED 'undo_later'").await;
    b.append("q", "Default", &["after"]).await;
    assert_eq!(b.stored_ids("q").await["Default"], ["before", "after"]);
    // The session that prepared the transaction does not remember its push.
    a.run("BEGIN; SELECT queen.push('q', '1', transaction_id => 'next'); COMMIT").await;
    assert_eq!(b.stored_ids("q").await["Default"], ["before", "after", "next"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_id_of_a_rolled_back_prepared_transaction_can_be_used_again() {
    let (a, b) = sessions().await;
    b.append("q", "Default", &["before"]).await;
    a.run("BEGIN; SELECT queen.push('q', '1', transaction_id => 'same'); PREPARE TRANSACTION 'undone_id'").await;
    // The partition stays locked until the prepared transaction ends, because only then is it known whether 'same' is a
    // duplicate.
    let (second, waits) =
        b.start_and_watch(&a, "SELECT status FROM queen.push('q', '2', transaction_id => 'same')").await;
    assert!(waits, "a push to the partition of a prepared transaction waits for its end");
    a.run("ROLLBACK PREPARED 'undone_id'").await;
    second.result().await;
    assert_eq!(a.stored_ids("q").await["Default"], ["before", "same"]);
    assert_eq!(a.one("SELECT payload_text FROM queen.messages('q') WHERE transaction_id = 'same'").await, "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn pops_and_acks_do_not_wait_for_a_prepared_transaction() {
    let (a, b) = sessions().await;
    b.append("q", "Default", &["before"]).await;
    let lease = b.pop("'q', 'g', subscription_mode => 'all', lease_seconds => 60").await.remove(0).lease.unwrap();
    a.run("BEGIN; SELECT queen.push('q', '1', transaction_id => 'later'); PREPARE TRANSACTION 'passed'").await;
    b.run("SET statement_timeout = '10s'").await;
    b.run(&format!("SELECT queen.ack(partition_id, 'before', lease_id => '{lease}') FROM queen.partitions")).await;
    assert_eq!(b.pop("'q', 'g'").await, vec![]);
    b.run("SELECT queen.maintain()").await;
    b.run("COMMIT PREPARED 'passed'").await;
    let found = b.pop("'q', 'g'").await;
    assert_eq!(found.len(), 1, "the prepared message is found although the partition was empty before");
    assert_eq!((found[0].offset, found[0].transaction_id.as_str()), (1, "later"));
}

#[tokio::test]
async fn a_prepare_leaves_the_partition_to_the_timers_that_wait_for_it() {
    let cluster = queen_tests::Cluster::start_with(&[("queen.background_worker", "on"), ("queen.fire_timers", "off")]);
    let db = cluster.fresh_database().await;
    let session = Session::open(&cluster, &db).await;
    session
        .run(r#"SET queen.fire_timers = on; SELECT queen.configure('q', '{"parallel": "all"}'), queen.push('q', '0')"#)
        .await;
    session.wait_for("SELECT count(*) > 0 FROM pg_stat_activity WHERE backend_type = 'queen launcher' AND wait_event = 'Extension'").await;
    let prepare =
        async |n: i32| session.run(&format!("BEGIN; SELECT queen.push('q', '{n}'); PREPARE TRANSACTION '{n}'")).await;
    prepare(1).await;
    prepare(2).await;
    session.run("COMMIT PREPARED '2'").await;
    session.run("UPDATE queen.timer SET deliver_at = now() - interval '1 h'").await;
    session.run("CALL queen.run_timers(0)").await;
    assert_eq!(session.one("SELECT last_error IS NOT NULL AND due_at <= now() + '1 s' FROM queen.timer").await, "t");
    session.run("COMMIT PREPARED '1'").await;
    prepare(3).await;
    session.wait_for("SELECT due_at < now() FROM queen.timer").await;
    session.run("CALL queen.run_timers(0)").await;
    assert_eq!(session.number("SELECT count(*) FROM queen.messages('q')").await, 3);
    session.run("COMMIT PREPARED '3'").await;
}
