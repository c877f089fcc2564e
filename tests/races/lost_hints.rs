//! Maintenance replaces lost delivery hints, and counts no others.

use queen_tests::session::Session;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER, shared_cluster};
use std::sync::Arc;

const POP_ALL: &str = "SELECT count(*) FROM queen.pop('q', batch => 2000, max_partitions => 0)";

async fn open(cluster: &Cluster, options: &str) -> (String, Session) {
    let db = cluster.fresh_database().await;
    let session = Session::open(cluster, &db).await;
    session.run(&format!("SELECT queen.configure('q', '{options}'); {POP_ALL}")).await;
    (db, session)
}

async fn lost_after_maintain(session: &Session) -> i64 {
    assert_eq!(session.one("SELECT queen.maintain() ->> 'skipped'").await, "false");
    session.number("SELECT lost_hints FROM queen.maintenance").await
}

#[tokio::test]
async fn lost_hints_are_replaced_counted_and_logged() {
    let settings = [NO_BACKGROUND_WORKER, ("queen.automatic_maintenance", "on")];
    let cluster = Arc::new(Cluster::start_with(&settings).expecting_lost_hints());
    for parallel in ["none", "all"] {
        let (_, session) = open(&cluster, &format!(r#"{{"parallel": "{parallel}"}}"#)).await;
        session.run("SELECT queen.push('q', '1', 'released')").await;
        session.run("SELECT queen.release(lease_id) FROM queen.pop('q')").await;
        session.run("SELECT queen.push('q', '1', 'new')").await;
        session.run("DELETE FROM queen.ready").await;
        assert_eq!(session.number(POP_ALL).await, 0);
        assert_eq!(lost_after_maintain(&session).await, 2);
        assert_eq!(lost_after_maintain(&session).await, 2);
        assert_eq!(session.number(POP_ALL).await, 2);

        session.run("SELECT queen.push('q', '1', 'automatic')").await;
        session.run("DELETE FROM queen.ready; UPDATE queen.maintenance_progress SET due_at = '2000-01-01'").await;
        session.run("CALL queen.run_maintenance(60000)").await;
        assert_eq!(session.number(POP_ALL).await, 1);
        let item = "SELECT a ->> 'count' FROM json_array_elements(queen.status() -> 'attention') a
                     WHERE a ->> 'kind' = 'lost_hints'";
        assert_eq!(session.one(item).await, "3");
    }
    assert!(cluster.log().contains(r#"lost delivery hint in 2 partition(s) for group "__QUEUE_MODE__" of queue "q""#));

    // Each partition is checked when it gets its summary, also for a paused group.
    let (_, session) = open(&cluster, r#"{"parallel": "none"}"#).await;
    session.run("SELECT queen.push('q', '1', 'p' || n) FROM generate_series(1, 1010) n").await;
    session.run("SELECT queen.pause_group('q', '__QUEUE_MODE__'); DELETE FROM queen.ready").await;
    assert_eq!(lost_after_maintain(&session).await, 1010);

    // A round checks 1,000 partitions, and the next one continues.
    let (_, session) = open(&cluster, r#"{"parallel": "none"}"#).await;
    session.run("SET queen.summary_min_partitions = 2000").await;
    session.run("SELECT queen.push('q', '1', 'p' || n) FROM generate_series(1, 1010) n").await;
    session.run("DELETE FROM queen.ready").await;
    assert_eq!(lost_after_maintain(&session).await, 1000);
    assert_eq!(lost_after_maintain(&session).await, 1010);
}

#[tokio::test]
async fn no_hint_counts_as_lost_beside_open_transactions_pauses_leases_and_delays() {
    for parallel in ["none", "all"] {
        let options = format!(r#"{{"parallel": "{parallel}", "leaseTime": 3600, "partitionConcurrency": 1}}"#);
        let (db, session) = open(shared_cluster(), &options).await;
        let other = Session::open(shared_cluster(), &db).await;
        session.run("SELECT queen.push('q', '1', 'p' || n % 12) FROM generate_series(1, 48) n").await;
        for step in [
            "SELECT queen.push('q', '1', 'new'); SELECT queen.flush()",
            "SELECT queen.pop('q', 'sweeping', subscription_mode => 'all')",
            "SELECT queen.pause_group('q', 'sweeping')",
            "SELECT queen.resume_group('q', 'sweeping')",
            "SELECT queen.pop('q', 'named', partition => 'p1', subscription_mode => 'all')",
            "SELECT queen.nack(lease_id, transaction_id, delay => '1 hour') FROM queen.pop('q')",
            POP_ALL,
            POP_ALL,
            "SELECT queen.seek('q', '__QUEUE_MODE__', to_timestamp => '-infinity')",
            r#"SELECT queen.configure('q', '{"delayedProcessing": 3600}')"#,
            POP_ALL,
            r#"SELECT queen.configure('q', '{"delayedProcessing": 0}')"#,
        ] {
            for end in ["ROLLBACK", "COMMIT"] {
                other.run(&format!("BEGIN; {step}")).await;
                assert_eq!(lost_after_maintain(&session).await, 0, "{parallel}, open: {step}");
                other.run(end).await;
                assert_eq!(lost_after_maintain(&session).await, 0, "{parallel}, {end}: {step}");
            }
        }
    }
}

#[tokio::test]
async fn maintain_with_an_old_snapshot_leaves_the_check_to_the_next_round() {
    let (db, session) = open(shared_cluster(), r#"{"parallel": "none"}"#).await;
    session.run("SELECT queen.push('q', '1', 'p' || n) FROM generate_series(1, 1010) n").await;
    let old = Session::open(shared_cluster(), &db).await;
    old.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await;
    assert_eq!(lost_after_maintain(&session).await, 0);
    assert_eq!(lost_after_maintain(&old).await, 0);
}
