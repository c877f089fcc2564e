//! Blocked keys cost the healthy ones nothing. Each call is compared with the same one beside as many idle keys.

use crate::support::{Backend, Report, cluster};
use crate::wal_records::records;

const PUSH: &str =
    r#"SELECT queen.push_batch('[{"queue": "orders", "partition": "healthy", "payload": {"type": "a"}}]')"#;
const POP: &str = "SELECT count(queen.ack_lease(lease_id)) FROM queen.pop('orders', 'billing')";
const POP_EVENTS: &str = r#"SELECT count(queen.ack_lease(lease_id))
                              FROM queen.pop_events('orders', 'billing', '{"handlers": [{"types": ["*"]}]}', 16)"#;
const HAS_WORK: &str = "SELECT queen.has_work('orders', 'billing')::int::bigint";
const KEYS_PER_CALL: i64 = 100;

/// Gives each key an event that ends with this status, and then a second one.
async fn fill(keys: i64, status: &str) -> Backend {
    let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
    backend.run(r#"SELECT queen.configure_group('orders', 'billing', '{"blockOnDeadLetter": true}')"#).await;
    backend.run(POP_EVENTS).await;
    let settle = format!(
        "SELECT queen.ack(partition_id, transaction_id, '{status}', 'billing', lease_id)
           FROM queen.pop('orders', 'billing', {KEYS_PER_CALL}, max_partitions => 0, lease_seconds => 3600)"
    );
    for call in 0..keys / KEYS_PER_CALL {
        let push =
            format!("SELECT queen.push('orders', '1', '{call}-' || n) FROM generate_series(1, {KEYS_PER_CALL}) n");
        for sql in [&push, &settle, &push, &settle] {
            backend.run(sql).await;
        }
    }
    backend.run("VACUUM ANALYZE queen.ready, queen.cursor").await;
    let blocked = backend.number("SELECT queen.count_blocked_keys('orders', 'billing')", &[]).await;
    assert_eq!(blocked, if status == "dlq" { keys } else { 0 });
    backend
}

#[tokio::test]
async fn calls_cost_at_most_twice_as_much_beside_many_blocked_keys() {
    let keys = if queen_tests::is_long() { 100_000 } else { 2000 };
    let (idle, blocked) = tokio::join!(fill(keys, "completed"), fill(keys, "dlq"));
    let mut report = Report::default();
    let wait = "CALL queen.wait('orders', 'billing', 0)";
    for (name, sql) in [("pop", POP), ("pop_events", POP_EVENTS), ("has_work", HAS_WORK), ("wait", wait)] {
        for events in [1, 0] {
            let cost = async |backend: &Backend| {
                if events == 1 {
                    backend.run(PUSH).await;
                }
                let call = async {
                    match name {
                        "wait" => backend.run(sql).await,
                        _ => assert_eq!(backend.number(sql, &[]).await, events, "{name}"),
                    }
                };
                let cost = backend.cost(1, call).await;
                backend.run(POP).await;
                cost
            };
            report.compare(&format!("{name}/{events} healthy event"), 2.0, &idle, &blocked, &cost).await;
            assert!(cost(&blocked).await < keys as f64 / 4.0, "{name} visits both idle and blocked keys");
        }
    }
    report.assert_within_limits();
}

#[tokio::test]
async fn a_healthy_key_writes_the_usual_wal_records_with_and_without_the_option() {
    let backend = fill(KEYS_PER_CALL, "dlq").await;
    backend.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq('orders', max_rows => 1)").await;
    for is_on in [true, false] {
        let options = serde_json::json!({"blockOnDeadLetter": is_on});
        backend.run(&format!("SELECT queen.configure_group('orders', 'billing', '{options}')")).await;
        while backend.number(POP, &[]).await > 0 {}
        let pop = "SELECT set_config('test.lease', lease_id::text, false) FROM queen.pop('orders', 'billing')";
        let ack = "SELECT queen.ack_lease(current_setting('test.lease')::uuid)";
        let mut lowest = [u64::MAX; 3];
        for _ in 0..8 {
            for (lowest, call) in lowest.iter_mut().zip([PUSH, pop, ack]) {
                *lowest = records(&backend, call).await.min(*lowest);
            }
        }
        // The same as in `wal_records.rs`.
        assert_eq!(lowest, [4, 2, 3], "{options}");
    }
}
