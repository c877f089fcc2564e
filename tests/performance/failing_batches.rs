//! The search for a bad message adds no writes to a successful acknowledgment, and no pop reads all keys that have failed.

use crate::support::{Backend, cluster};
use crate::wal_records::records;

/// The lowest number of these rounds counts, as in `wal_records.rs`.
const ROUNDS: usize = 5;

const FAIL: &str = "SELECT queen.nack(lease_id, transaction_id, 'timeout') FROM queen.pop('orders', 'billing', 65)";
const POP: &str = "SELECT count(*) FROM queen.pop('orders', 'billing', 65)";
const ACK: &str = "SELECT queen.ack_lease((SELECT lease_id FROM queen.cursor))";

/// Pops and completes a batch. Returns its size, and the WAL records of the acknowledgment. Each written row has one.
async fn complete_batch(backend: &Backend) -> (i64, u64) {
    (backend.number(POP, &[]).await, records(backend, ACK).await)
}

#[tokio::test]
async fn completing_a_part_of_a_failed_batch_writes_no_more_than_completing_any_batch() {
    let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
    backend.run(r#"SELECT queen.configure('orders', '{"retryBackoff": "none"}')"#).await;
    backend.run("SELECT queen.push_many('orders', array_fill('1'::jsonb, '{1000}'), 'ada')").await;
    // For a whole batch, the first message alone, and each half of the rest.
    let mut lowest = [u64::MAX; 9];
    for _ in 0..ROUNDS {
        let mut steps = vec![complete_batch(&backend).await];
        backend.run(FAIL).await;
        backend.run(FAIL).await;
        while steps.len() < lowest.len() {
            steps.push(complete_batch(&backend).await);
        }
        assert_eq!(steps.iter().map(|step| step.0).collect::<Vec<_>>(), [65, 1, 32, 16, 8, 4, 2, 1, 1]);
        for (lowest, (_, records)) in lowest.iter_mut().zip(steps) {
            *lowest = records.min(*lowest);
        }
    }
    assert_eq!(lowest, [2; 9]);
}

/// Returns the cost of a pop that takes an urgent message, while `keys` others must come alone. `give_back` ends their leases.
async fn cost_of_urgent_pop(keys: usize, give_back: &str) -> f64 {
    let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
    backend.run(r#"SELECT queen.configure('orders', '{"retryBackoff": "none", "maxDeliveries": 3}')"#).await;
    backend.run(&format!("SELECT queen.push('orders', '1', 'key ' || n) FROM generate_series(1, {keys}) n")).await;
    for _ in 0..2 {
        let pop = format!("queen.pop('orders', 'billing', {keys}, max_partitions => 0)");
        backend.run(&format!("WITH m AS MATERIALIZED (SELECT * FROM {pop}) SELECT {give_back}")).await;
    }
    backend.run("SELECT queen.push('orders', '1', '__URGENT__')").await;
    backend.run("VACUUM queen.ready").await;
    let pop = "SELECT count(*) FROM queen.pop('orders', 'billing', 100, max_partitions => 0)";
    backend.cost(1, async { assert_eq!(backend.number(pop, &[]).await, 1) }).await
}

#[tokio::test]
async fn a_pop_that_has_a_message_does_not_visit_each_key_that_must_come_alone() {
    let fail = "count(*) FROM queen.ack_batch((SELECT json_agg(json_build_object('leaseId', lease_id, 'partitionId', partition_id,
                                                      'transactionId', transaction_id, 'status', 'failed')) FROM m))";
    let release = "queen.release((SELECT min(lease_id::text)::uuid FROM m))";
    for give_back in [fail, release] {
        let (few, many) = (cost_of_urgent_pop(300, give_back).await, cost_of_urgent_pop(3000, give_back).await);
        println!("{few} accesses with 300 keys, {many} with 3,000");
        assert!(many < 1.5 * few, "{few} accesses with 300 keys, {many} with 3,000: {give_back}");
    }
}
