//! `queen.verify` reports real problems, but not messages that are written or removed while it runs.

use queen_tests::session::Session;
use queen_tests::shared_cluster;

/// Stops `queen.verify` when it reaches this table, runs `traffic`, and returns the problems that `verify` reports.
async fn verify_stopped_at(table: &str, prepare: &[&str], traffic: &[&str]) -> String {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let [observer, busy, checker] =
        [Session::open(cluster, &db).await, Session::open(cluster, &db).await, Session::open(cluster, &db).await];
    observer.run("SET statement_timeout = '20s'").await;
    for sql in prepare {
        observer.run(sql).await;
    }
    busy.run(&format!("BEGIN; LOCK TABLE queen.{table} IN ACCESS EXCLUSIVE MODE")).await;
    let (verify, waits) = checker.start_and_watch(&observer, "SELECT problem FROM queen.verify()").await;
    assert!(waits, "verify does not read {table}");
    for sql in traffic {
        busy.run(sql).await;
    }
    busy.run("COMMIT").await;
    verify.result().await.into_iter().flatten().flatten().collect::<Vec<_>>().join("; ")
}

const PUSH: &str = r#"SELECT queen.push_batch('[{"queue": "q", "payload": 0}]')"#;
const POP: &str = "SELECT queen.pop('q', 'g', 10, auto_ack => true, subscription_mode => 'all')";

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn cursor_that_advances_to_new_messages_is_not_reported() {
    assert_eq!(verify_stopped_at("cursor", &[PUSH, POP], &[PUSH, POP]).await, "");
    // A cursor that is really past the end is reported.
    assert_ne!(verify_stopped_at("cursor", &[PUSH, POP], &["UPDATE queen.cursor SET committed = 1"]).await, "");
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn lease_of_new_messages_is_not_reported() {
    let lease = "SELECT queen.pop('q', 'g', 10)";
    assert_eq!(verify_stopped_at("cursor", &[PUSH, POP], &[PUSH, lease]).await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_removed_by_retention_are_not_reported() {
    let prepare = [
        r#"SELECT queen.configure('q', '{"maxWaitTimeSeconds": 100}')"#,
        PUSH,
        PUSH,
        "UPDATE queen.segment SET created_at = created_at - interval '1 hour'",
        PUSH,
    ];
    assert_eq!(verify_stopped_at("segment", &prepare, &["SELECT queen.maintain()"]).await, "");
    let gone = "DELETE FROM queen.segment WHERE base < 2";
    assert_eq!(verify_stopped_at("segment", &prepare, &[gone]).await, "offsets 0 to 1 are missing");
}
