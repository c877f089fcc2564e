//! Results and flows beside open transactions.

use queen_tests::session::Session;
use queen_tests::shared_cluster;

async fn sessions() -> [Session; 3] {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    [Session::open(cluster, &db).await, Session::open(cluster, &db).await, Session::open(cluster, &db).await]
}

/// Opens and seals a flow without members, and returns the call that adds one.
async fn sealed_flow(session: &Session) -> String {
    let flow = session.one("SELECT f FROM queen.open_flow('last', '1') f WHERE queen.seal_flow(f)").await;
    format!("SELECT queen.push_to_flow('{flow}', 'q', '1')")
}

async fn count(session: &Session) -> String {
    session.run("UPDATE queen.flow SET check_at = now()").await;
    session.run("CALL queen.run_timers(0)").await;
    session.one("SELECT concat_ws(' ', state, total, completed) FROM queen.flows").await
}

#[tokio::test(flavor = "multi_thread")]
async fn open_transactions_that_add_members_or_settle_them_keep_the_flow_from_finishing() {
    let [a, b, counter] = sessions().await;
    let add = sealed_flow(&a).await;
    a.run(&format!("BEGIN; {add}")).await;
    b.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await;
    assert_eq!(count(&counter).await, "sealed 0 0");
    b.run(&format!("{add}; ROLLBACK")).await;
    a.run("COMMIT").await;
    a.run("BEGIN; SELECT queen.ack_lease(lease_id) FROM queen.pop('q')").await;
    assert_eq!(count(&counter).await, "sealed 1 0");
    a.run("COMMIT").await;
    assert_eq!(count(&counter).await, "finished 1 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_meets_the_end_of_its_flow_is_refused() {
    let [counter, producer, observer] = sessions().await;
    let add = sealed_flow(&producer).await;
    observer.run("BEGIN; LOCK queen.timer IN SHARE MODE").await;
    let (end, waits) = counter.start_and_watch(&observer, "CALL queen.run_timers(0)").await;
    assert!(waits);
    let (late, waits) = producer.start_and_watch(&observer, &add).await;
    assert!(waits);
    observer.run("COMMIT").await;
    end.result().await;
    assert_eq!(queen_tests::session::sqlstate(&late.try_result().await.unwrap_err()), "QN031");
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_leaves_a_member_alone_that_another_transaction_has_locked() {
    let [a, b, _] = sessions().await;
    a.run(&sealed_flow(&a).await).await;
    a.run(r#"SELECT queen.pop('q', auto_ack => true); SELECT queen.configure('q', '{"maxWaitTimeSeconds": 60}')"#)
        .await;
    a.run("UPDATE queen.segment SET created_at = created_at - interval '1 h'").await;
    a.run("BEGIN; SELECT FROM queen.watched_job FOR UPDATE").await;
    b.run("SELECT queen.maintain()").await;
    assert_eq!(b.number("SELECT count(*) FROM queen.segment").await, 1);
    a.run("ROLLBACK").await;
    b.run("SELECT queen.maintain()").await;
    assert_eq!(b.number("SELECT count(*) FROM queen.segment").await, 0);
    assert_eq!(count(&b).await, "finished 1 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_of_retention_brings_no_outcome_of_an_earlier_run_back() {
    for again in ["seek('q', 'g', to_timestamp => '-infinity')", "drop_consumer_group('g', 'q', false)"] {
        for first_run in ["ack_with_result(lease_id, transaction_id, '7')", "seek('q', 'g', to_end => true)"] {
            let [a, retention, observer] = sessions().await;
            let id = a.one("SELECT message_id FROM queen.push('q', '1')").await;
            a.run(&format!("SELECT queen.{first_run} FROM queen.pop('q', 'g', subscription_mode => 'all')")).await;
            a.run("UPDATE queen.segment SET created_at = created_at - interval '1 h'").await;
            a.run(r#"SELECT queen.configure('q', '{"maxWaitTimeSeconds": 60}')"#).await;
            assert_eq!(retention.one("BEGIN; SELECT queen.maintain() -> 'messagesRemoved'").await, "1");
            let (moved, _) = a.start_and_watch(&observer, &format!("SELECT queen.{again}")).await;
            retention.run("ROLLBACK").await;
            moved.result().await;
            a.run("UPDATE queen.segment SET created_at = created_at + interval '1 h'").await;
            assert_eq!(a.pop("'q', 'g', auto_ack => true").await.len(), 1);
            let ending = format!("SELECT concat_ws(' ', outcome, result) FROM queen.job_result('q', '{id}', 'g')");
            assert_eq!(a.one(&ending).await, "completed", "{again} after {first_run}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_sleeps_without_a_snapshot_until_the_result_is_committed() {
    let [producer, worker, observer] = sessions().await;
    let id = producer.one("SELECT message_id FROM queen.push('q', '1')").await;
    let pid = producer.one("SELECT pg_backend_pid()").await;
    let lease = worker.one("SELECT lease_id FROM queen.pop('q')").await;
    let progress = format!("SELECT queen.set_progress('{lease}', '{id}', '50')");
    worker.run(&format!("BEGIN; {progress}; SELECT queen.ack_with_result('{lease}', '{id}', '7')")).await;
    assert_eq!(observer.one(&progress).await, "t");
    assert_eq!(producer.one(&format!("CALL queen.wait_job('q', '{id}', 20)")).await, "running");
    let wait = producer.start(&format!("CALL queen.wait_job('q', '{id}', 600000)"));
    let sleeps = "state = 'active' AND wait_event_type = 'Extension' AND backend_xmin IS NULL";
    observer.wait_for(&format!("SELECT EXISTS (SELECT FROM pg_stat_activity WHERE pid = {pid} AND {sleeps})")).await;
    worker.run("COMMIT").await;
    assert_eq!(wait.result().await, [[Some("ended".to_owned())]]);
    assert_eq!(producer.one(&format!("SELECT result FROM queen.job_result('q', '{id}')")).await, "7");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drop_keeps_the_outcome_of_the_acknowledgment_that_it_waits_for() {
    for drop in ["drop_queue('q')", "drop_consumer_group('g')"] {
        for parallel in ["none", "all"] {
            let [worker, operator, observer] = sessions().await;
            worker.run(&format!(r#"SELECT queen.configure('q', '{{"parallel": "{parallel}"}}')"#)).await;
            worker.run(&sealed_flow(&worker).await).await;
            let lease = worker.one("SELECT lease_id FROM queen.pop('q', 'g', subscription_mode => 'all')").await;
            worker.run(&format!("BEGIN; SELECT queen.ack_lease('{lease}')")).await;
            let (dropped, waits) = operator.start_and_watch(&observer, &format!("SELECT queen.{drop}")).await;
            assert!(waits);
            worker.run("COMMIT").await;
            dropped.result().await;
            assert_eq!(count(&observer).await, "finished 1 1", "{drop}, parallel: {parallel}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_is_dropped_as_idle_leaves_its_outcomes() {
    let [a, ..] = sessions().await;
    a.run(&sealed_flow(&a).await).await;
    a.run("SELECT queen.pop('q', 'g', auto_ack => true, subscription_mode => 'all'); SELECT queen.push('q', '2')")
        .await;
    a.run(r#"SELECT queen.configure('q', '{"groupIdleSeconds": 1}')"#).await;
    a.wait_for("SELECT queen.maintain(); SELECT count(*) = 0 FROM queen.subscription").await;
    assert_eq!(count(&a).await, "finished 1 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn all_200_ids_of_100_double_clicks_give_their_results() {
    let [a, b, worker] = sessions().await;
    worker.run("SELECT queen.declare_jobs('q')").await;
    let mut pairs = Vec::new();
    for n in 0..100 {
        let push = format!(
            "SELECT message_id FROM queen.push('q', '{n}', transaction_id => '{n}', unique_until => 'settled')"
        );
        // Every second pair surely overlaps.
        let (begin, commit) = if n % 2 == 1 { ("BEGIN", "COMMIT") } else { ("", "") };
        tokio::join!(a.run(begin), b.run(begin));
        pairs.push(<[String; 2]>::from(tokio::join!(a.one(&push), b.one(&push))));
        tokio::join!(a.run(commit), b.run(commit));
    }
    let work = "SELECT count(queen.ack_with_result(lease_id, transaction_id, payload::text)) FROM queen.pop('q', batch => 200)";
    assert_eq!(worker.number(work).await, 100);
    assert!(pairs.iter().filter(|[first, second]| first != second).count() >= 50);
    for (n, id) in pairs.iter().flatten().enumerate() {
        assert_eq!(
            worker.one(&format!("SELECT concat(result) FROM queen.job_result('q', '{id}')")).await,
            (n / 2).to_string()
        );
    }
}
