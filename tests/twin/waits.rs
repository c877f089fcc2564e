//! A push that waits can be ended in the usual ways.

use crate::twin::{Twin, differs, outcome, same, without_its_standby};
use queen_tests::shared_cluster;
use queen_tests::stopped_commit::StoppedCommit;

const SIGNALS: [&str; 2] = ["pg_cancel_backend", "pg_terminate_backend"];

/// Starts `sql`, and signals it when it waits for a lock. Returns the outcome of each signal, and of `lock_timeout`.
async fn end_in_all_ways(twin: &Twin<'_>, sql: &str) -> Vec<String> {
    let mut outcomes = Vec::new();
    for signal in SIGNALS {
        let session = twin.session().await;
        let (call, waits) = session.start_and_watch(&twin.admin, sql).await;
        assert!(waits);
        twin.admin.run(&format!("SELECT {signal}({})", session.pid)).await;
        outcomes.push(outcome(call).await);
    }
    let session = twin.session().await;
    session.run("SET lock_timeout = '50ms'").await;
    outcomes.push(outcome(session.start(sql)).await);
    outcomes
}

const ENDED: [&str; 4] = ["57014", "57P01", "55P03", ""];

#[tokio::test]
async fn behind_a_lock_on_the_table() {
    same(shared_cluster(), ENDED, async |twin| {
        let holder = twin.session().await;
        holder.run(&format!("BEGIN; LOCK {}", twin.table())).await;
        let mut outcomes = end_in_all_ways(&twin, &twin.order_and_push(1)).await;
        holder.run("ROLLBACK").await;
        outcomes.push(twin.stored(&holder).await);
        outcomes
    })
    .await;
}

#[tokio::test]
async fn behind_an_open_push_with_the_same_key() {
    same(shared_cluster(), ENDED, async |twin| {
        let [holder, keeper] = [twin.session().await, twin.session().await];
        let original = StoppedCommit::of(&holder, &keeper, &twin.push_once(1)).await;
        let mut outcomes = end_in_all_ways(&twin, &twin.push_once(1)).await;
        original.fail().await;
        outcomes.push(twin.stored(&holder).await);
        outcomes
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn for_a_standby() {
    same(&without_its_standby(), ["ok", "57P01", "1 2"], async |twin| {
        let mut outcomes = Vec::new();
        for (order, signal) in (1..).zip(SIGNALS) {
            let session = twin.session().await;
            let call = session.start(&format!("SET synchronous_commit = on; {}", twin.order_and_push(order)));
            assert_eq!(twin.state_of(&session, &call).await, "SyncRep");
            twin.admin.run(&format!("SELECT {signal}({})", session.pid)).await;
            outcomes.push(outcome(call).await);
        }
        twin.admin.wait_for("SELECT count(*) = 2 FROM orders").await;
        outcomes.push(twin.admin.one(&twin.take_with_orders("10")).await);
        outcomes
    })
    .await;
}

/// In an ordered partition, one of the sessions may store the messages of the others.
#[tokio::test(flavor = "multi_thread")]
async fn each_of_several_that_wait_for_a_standby_can_be_terminated() {
    same(&without_its_standby(), ["57P01"; 3], async |twin| {
        let (holder, mut calls) = (twin.session().await, Vec::new());
        holder.run(&twin.choose("BEGIN; LOCK job", "BEGIN; SELECT FROM queen.partition FOR UPDATE")).await;
        for order in 1..=3 {
            let session = twin.session().await;
            session.run("SET synchronous_commit = on").await;
            let call = session.start(&twin.push(order));
            assert_ne!(twin.state_of(&session, &call).await, "ended");
            calls.push((session.pid, call));
        }
        holder.run("ROLLBACK").await;
        let waits = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        twin.admin.wait_for(&format!("SELECT EXISTS ({waits})")).await;
        let storing = twin.admin.number(waits).await as i32;
        calls.sort_by_key(|(pid, _)| *pid == storing);
        let mut outcomes = Vec::new();
        for (pid, call) in calls {
            twin.admin.terminate(pid).await;
            outcomes.push(outcome(call).await);
        }
        // The processes that follow can push.
        twin.session().await.run(&twin.push(4)).await;
        outcomes
    })
    .await;
}

#[tokio::test]
async fn statement_timeout_does_not_end_the_wait_of_a_commit() {
    differs(shared_cluster(), ["57014", "ok", "ok"], "`statement_timeout`", async |twin| {
        let [holder, producer] = [twin.session().await, twin.session().await];
        holder.run(&format!("BEGIN; LOCK {}", twin.table())).await;
        producer.run("SET statement_timeout = '1s'").await;
        let call = producer.start(&twin.push(1));
        if twin.state_of(&producer, &call).await != "ended" {
            holder.run("SELECT pg_sleep(1.2)").await;
        }
        holder.run("ROLLBACK").await;
        outcome(call).await
    })
    .await;
}
