//! The search for a bad message adds no writes to a successful acknowledgment.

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
    let backend = Backend::open(&cluster().fresh_database().await).await;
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
