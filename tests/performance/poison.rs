//! A message that fails again and again does not slow down the other partitions of its queue.

use crate::support::{Backend, Consumer, Producer, ROUNDS, Report, cluster, item};
use std::cell::Cell;
use std::time::{Duration, Instant};
use tokio_postgres::Statement;

/// Partitions without the failing message.
const HEALTHY_PARTITIONS: usize = 99;
/// The queue's `retryDelay`.
const RETRY_DELAY: Duration = Duration::from_millis(20);

struct Queue {
    producer: Producer,
    consumer: Consumer,
    nack: Statement,
    /// The number of pushed messages, which makes each payload unique.
    pushed: Cell<usize>,
    /// Deliveries of the failing message.
    failures: Cell<usize>,
}

#[derive(PartialEq)]
enum FailingMessage {
    None,
    One,
}

impl Queue {
    async fn open(failing: FailingMessage) -> Self {
        let database = cluster().database_with_stopped_clock();
        let operator = Backend::open(&database).await;
        let options = r#"{"retryLimit": 1000000, "retryBackoff": "fixed", "retryDelay": 20, "retryJitter": 0}"#;
        operator.run(&format!("SELECT queen.configure('orders', '{options}')")).await;
        let (producer, consumer) = (Producer::open(&database).await, Consumer::open(&database, "billing", None).await);
        let nack = consumer.backend.prepare("SELECT success FROM queen.nack($1, $2)").await;
        if failing == FailingMessage::One {
            producer.push(&[item("poison", 0, Some("poison".to_owned()))]).await;
        }
        Self { producer, consumer, nack, pushed: Cell::new(1), failures: Cell::new(0) }
    }

    /// Pushes a message to each healthy partition, and pops until all of these are acknowledged. Returns the cost of a
    /// pop and its ack or nack.
    async fn consume_cost(&self) -> f64 {
        let items: Vec<String> = (0..HEALTHY_PARTITIONS)
            .map(|p| {
                self.pushed.set(self.pushed.get() + 1);
                item(&format!("p{p}"), self.pushed.get(), None)
            })
            .collect();
        self.producer.push(&items).await;
        let work = async {
            let mut completed = 0;
            while completed < HEALTHY_PARTITIONS {
                let got = self.consumer.pop(1).await;
                if got[0].transaction_id == "poison" {
                    let arguments: &[&(dyn tokio_postgres::types::ToSql + Sync)] =
                        &[&got[0].lease, &got[0].transaction_id];
                    let row = self.consumer.backend.client.query_one(&self.nack, arguments).await;
                    assert!(row.expect("nack").get::<_, bool>(0));
                    self.failures.set(self.failures.get() + 1);
                    continue;
                }
                self.consumer.ack_lease(&got).await;
                completed += 1;
            }
        };
        let failures = self.failures.get();
        let cost = self.consumer.backend.cost(1, work).await;
        cost / (HEALTHY_PARTITIONS + self.failures.get() - failures) as f64
    }
}

#[tokio::test]
async fn pop_and_ack_cost_the_same_beside_a_message_that_fails_again_and_again() {
    let (healthy, failing) = (Queue::open(FailingMessage::None).await, Queue::open(FailingMessage::One).await);
    let begun = Instant::now();
    let (mut without, mut with) = (Vec::new(), Vec::new());
    while with.len() < ROUNDS || failing.failures.get() < 10 {
        without.push(healthy.consume_cost().await);
        with.push(failing.consume_cost().await);
    }
    let (failures, max) = (failing.failures.get(), begun.elapsed().div_duration_f64(RETRY_DELAY) as usize + 1);
    assert!(failures <= max, "delivered {failures} times in {:?}, at most {max} expected", begun.elapsed());
    let mut report = Report::default();
    report.ratio("poison/pop and ack with a failing message in one of 100 partitions", 1.5, without, with);
    report.assert_within_limits();
}
