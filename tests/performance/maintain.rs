//! `queen.maintain` blocks no other call, and writes little if nothing has changed.

use crate::support::{Backend, ROUNDS, Report, cluster};
use queen_tests::session::Session;

#[queen_tests::on_ordered_engine]
async fn no_call_waits_for_an_open_transaction_with_a_maintain() {
    let db = cluster().database_with_stopped_clock();
    let (maintainer, worker, observer) =
        (Session::open(cluster(), &db).await, Session::open(cluster(), &db).await, Session::open(cluster(), &db).await);
    worker.run(r#"SELECT queen.configure('orders', '{"retentionEnabled": true, "retentionSeconds": 1}')"#).await;
    worker.pop("'orders', 'billing', subscription_mode => 'all'").await;
    worker.append("orders", "Default", &["old 1", "old 2", "old 3"]).await;
    let delivered = worker.pop("'orders', 'billing'").await;
    assert_eq!(delivered.len(), 1);
    worker.run("UPDATE queen.segment SET created_at = created_at - interval '1 hour'").await;
    worker.append("orders", "Default", &["new"]).await;

    maintainer.run("BEGIN").await;
    let removed = maintainer.one("SELECT queen.maintain()->>'messagesRemoved'").await;
    assert_eq!(removed, "3");

    for sql in [
        "SELECT queen.push('orders', '1')",
        "SELECT queen.push_batch('[{\"queue\": \"orders\", \"payload\": 2}]')",
        "SELECT queen.push('orders', '1', 'another partition')",
        "SELECT queen.push('orders', '1', transaction_id => 'old 2')",
        "SELECT queen.pop('orders', 'billing', 10, max_partitions => 10)",
        "SELECT queen.ack_lease(lease_id) FROM queen.pop('orders', 'shipping', 10, subscription_mode => 'all')",
        "SELECT queen.maintain()",
    ] {
        let (call, waits) = worker.start_and_watch(&observer, sql).await;
        assert!(!waits, "this call waits for maintain: {sql}");
        call.result().await;
    }
    maintainer.run("COMMIT").await;
}

/// Creates a database with counts of dead letters for this many fingerprints. `maintain` has already summed them up.
async fn create_counts(fingerprints: usize) -> Backend {
    let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
    backend
        .run(&format!(
            "INSERT INTO queen.dlq_tally
             SELECT queen.current_tenant(), 'orders', 'billing', 'unknown', '', md5(n::text), 'pending', md5(n::text)::uuid,
                    '-infinity', 1, 0, 1
               FROM generate_series(1, {fingerprints}) n;
             SELECT queen.maintain()"
        ))
        .await;
    backend
}

/// Returns how many bytes of WAL this statement writes.
async fn wal_bytes(backend: &Backend, sql: &str) -> f64 {
    let row = backend.client.query_one(&format!("EXPLAIN (ANALYZE, WAL, FORMAT JSON) {sql}"), &[]).await;
    let plan: serde_json::Value = row.expect("a plan").get(0);
    plan[0]["Plan"]["WAL Bytes"].as_f64().expect("WAL Bytes")
}

/// `maintain` sums up counts of dead letters by fingerprint. It must not write sums again that have not changed.
#[tokio::test]
async fn idle_maintain_writes_the_same_wal_with_10_and_10_000_fingerprints() {
    let (few, many) = (create_counts(10).await, create_counts(10_000).await);
    let mut written = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        for (side, written) in [(&few, &mut written.0), (&many, &mut written.1)] {
            // Both write very little. Without this constant, a difference of a few bytes would be a large ratio.
            written.push(1_000.0 + wal_bytes(side, "SELECT queen.maintain()").await);
        }
    }
    let mut report = Report::default();
    report.ratio("maintain/WAL of an idle call", 1.5, written.0, written.1);
    report.assert_within_limits();
}

/// Creates old keys that one group has settled, and another never reads.
async fn create_held_keys(keys: usize) -> Backend {
    let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
    let each_key = format!("generate_series(1, {keys}) n");
    for statement in [
        r#"SELECT queen.configure('q', '{"completedRetentionSeconds": 60, "retentionSeconds": 86400}')"#,
        "SELECT queen.pop('q', name, subscription_mode => 'all') FROM unnest('{fast, gone}'::text[]) name",
        &format!("SELECT count(queen.push('q', '1', n::text)) FROM {each_key}"),
        &format!("SELECT count(*) FROM {each_key}, queen.pop('q', 'fast', partition => n::text, auto_ack => true)"),
        "UPDATE queen.segment SET created_at = created_at - interval '1 hour'",
        "UPDATE queen.partition SET created_at = created_at - interval '1 hour'",
        "SELECT queen.maintain()",
    ] {
        backend.run(statement).await;
    }
    backend
}

#[queen_tests::on_ordered_engine]
async fn a_round_does_not_visit_all_keys_that_a_group_holds() {
    let (few, many) = (create_held_keys(300).await, create_held_keys(3000).await);
    let round = async |backend: &Backend| {
        backend.run("UPDATE queen.maintenance_progress SET due_at = '-infinity', tidied_at = NULL").await;
        backend.cost(1, backend.run("CALL queen.run_maintenance(600000)")).await
    };
    let mut report = Report::default();
    report.compare("a round that tidies", 2.0, &few, &many, round).await;
    report.assert_within_limits();
}
