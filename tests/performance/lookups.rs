//! Duplicates and dead letters need few index scans.

use queen_tests::session::Session;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER};

const CALLS: usize = 50;

/// Returns the index scans of a statement with its commit in each table, rounded down.
async fn scans<const N: usize>(setup: &str, statement: &str, tables: [&str; N]) -> [usize; N] {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let session = Session::open(&cluster, &cluster.fresh_database().await).await;
    for sql in [setup, statement, "SELECT pg_stat_force_next_flush()"] {
        session.run(sql).await;
    }
    session.run("SELECT pg_stat_reset()").await;
    for _ in 0..CALLS {
        session.run(statement).await;
    }
    session.run("SELECT pg_stat_force_next_flush()").await;
    let mut counts = [0; N];
    for (count, table) in counts.iter_mut().zip(tables) {
        let sql = format!("SELECT idx_scan / {CALLS} FROM pg_stat_user_tables WHERE relid = 'queen.{table}'::regclass");
        *count = session.one(&sql).await.parse().expect("a number");
    }
    counts
}

#[tokio::test]
async fn a_duplicate_outside_of_flows_searches_neither_flows_nor_groups() {
    let push = "SELECT queen.push('q', '1', NULL, 'key', unique_until => 'started')";
    let tables = ["transaction_id", "watched_job", "flow_member", "subscription"];
    assert_eq!(scans("SELECT queen.pop('q')", push, tables).await, [2, 0, 0, 0]);
}

#[tokio::test]
async fn a_duplicate_until_settled_looks_for_its_original_once() {
    let push = "SELECT queen.push('q', '1', NULL, 'key', unique_until => 'settled')";
    let tables = ["transaction_id", "partition", "segment", "watched_job", "flow_member", "subscription"];
    assert_eq!(scans("SELECT queen.pop('q')", push, tables).await, [1, 1, 1, 0, 0, 0]);
}

#[tokio::test]
async fn a_dead_letter_searches_each_unused_class_once() {
    let setup = r#"SELECT queen.configure('q', '{"autoPauseCount": 100}');
                   SELECT queen.push('q', '1') FROM generate_series(1, 60)"#;
    let reject = "SELECT queen.nack(lease_id, transaction_id, 'no answer', status => 'dlq') FROM queen.pop('q')";
    let (for_an_earlier_one, own_statuses, other_classes) = (2, 4, 6);
    let expected = [for_an_earlier_one + own_statuses + other_classes];
    assert_eq!(scans(setup, reject, ["dead_letter_record"]).await, expected);
}
