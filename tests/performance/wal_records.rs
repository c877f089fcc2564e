//! Single messages write few WAL records. `docs/internals/architecture.md` contains the same numbers.

use crate::support::{Backend, cluster};
use tokio_postgres::SimpleQueryMessage;

/// Rounds of each measurement. The lowest number counts, because now and then PostgreSQL also removes old row versions
/// from a page, or splits an index page.
const ROUNDS: usize = 5;

const PUSH: &str = r#"SELECT queen.push_batch('[{"queue": "orders", "partition": "ada", "payload": 1}]')"#;
const POP: &str = "SELECT lease_id FROM queen.pop('orders', 'billing', subscription_mode => 'all')";
const ACK: &str =
    "SELECT queen.ack_lease((SELECT lease_id FROM queen.cursor UNION ALL SELECT lease_id FROM queen.delivery))";

/// Returns the WAL records that a statement writes, without its commit.
pub async fn records(backend: &Backend, statement: &str) -> u64 {
    let plan = backend.client.simple_query(&format!("EXPLAIN (ANALYZE, WAL, FORMAT JSON) {statement}")).await;
    let plan = plan.unwrap_or_else(|e| panic!("{statement}\n{e:?}"));
    let text = plan.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0),
        _ => None,
    });
    let plan: serde_json::Value = serde_json::from_str(text.expect("a plan")).expect("JSON");
    plan[0]["Plan"]["WAL Records"].as_u64().expect("WAL records")
}

/// Pushes, pops and acknowledges one message several times. Returns the lowest number of records of each call.
async fn records_of_one_message(parallel: &str, overlapping_pushes: &str, waiting: usize) -> [u64; 3] {
    let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
    let options = serde_json::json!({"parallel": parallel, "overlappingPushes": overlapping_pushes});
    backend.run(&format!("SELECT queen.configure('orders', '{options}')")).await;
    // The first calls create the partition and the group.
    for call in std::iter::repeat_n(PUSH, waiting + 1).chain([POP, ACK]) {
        backend.run(call).await;
    }
    let mut lowest = [u64::MAX; 3];
    for _ in 0..ROUNDS {
        for (lowest, call) in lowest.iter_mut().zip([PUSH, POP, ACK]) {
            *lowest = records(&backend, call).await.min(*lowest);
        }
    }
    lowest
}

#[tokio::test]
async fn message_in_a_drained_partition_writes_few_wal_records() {
    assert_eq!(records_of_one_message("none", "all", 0).await, [4, 2, 3]);
    assert_eq!(records_of_one_message("none", "parallel", 0).await, [5, 2, 3]);
}

#[tokio::test]
async fn message_in_a_full_queue_writes_few_wal_records() {
    assert_eq!(records_of_one_message("none", "all", 100).await, [2, 2, 2]);
    assert_eq!(records_of_one_message("none", "parallel", 100).await, [3, 2, 2]);
}

#[tokio::test]
async fn message_in_a_full_parallel_partition_writes_few_wal_records() {
    let [push, pop, ack] = records_of_one_message("all", "all", 100).await;
    // A pop writes 5 records. Every 100 ms, it also writes one delivery hint and moves another, which takes 5 more.
    assert!(push == 2 && pop <= 10 && ack == 1, "{push}, {pop}, {ack}");
}
