//! Pushes and pops cost the same while an old transaction prevents VACUUM from removing dead rows.

use crate::support::TransactionIds::Generated;
use crate::support::{Backend, CALLS_WITH_OLD_SNAPSHOT, Consumer, Producer, ROUNDS, Report, cluster, item};

/// Messages that are consumed after the old snapshot was taken. It keeps the dead rows that this leaves.
const CONSUMED: usize = 3_000;

#[derive(PartialEq)]
enum OldSnapshot {
    None,
    Held,
}

struct Queue {
    database: String,
    /// The session whose transaction holds the old snapshot.
    holder: Option<Backend>,
    producer: Producer,
    consumer: Consumer,
}

impl Queue {
    async fn open(snapshot: OldSnapshot, options: &str) -> Self {
        let database = cluster().database_with_stopped_clock();
        let producer = Producer::open(&database).await;
        producer.backend.run(&format!("SELECT queen.configure('orders', '{options}')")).await;
        let consumer = Consumer::open(&database, "billing", None).await;
        // Create the queue and the group before the snapshot.
        producer.fill(10, Generated).await;
        consumer.drain().await;
        let holder = if snapshot == OldSnapshot::Held {
            let holder = Backend::open(&database).await;
            holder.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM queen.queues").await;
            Some(holder)
        } else {
            None
        };
        Self { database, holder, producer, consumer }
    }

    /// Consumes `count` messages one by one. Each of them leaves dead delivery hints behind.
    async fn consume(&self, count: usize) {
        self.producer.fill(count, Generated).await;
        for _ in 0..count {
            self.consumer.ack_lease(&self.consumer.pop(1).await).await;
        }
    }

    async fn push_cost(&self) -> f64 {
        let items: Vec<String> = (0..100).map(|n| item("Default", n, None)).collect();
        self.producer.backend.cost(1, self.producer.push(&items)).await
    }

    async fn consume_cost(&self, consumer: &Consumer, batch: usize) -> f64 {
        consumer.backend.skip_recent_hints(async || consumer.ack_lease(&consumer.pop(batch).await).await).await;
        let work = async {
            for _ in 0..CALLS_WITH_OLD_SNAPSHOT {
                consumer.ack_lease(&consumer.pop(batch).await).await;
            }
        };
        consumer.backend.cost(CALLS_WITH_OLD_SNAPSHOT, work).await
    }

    /// Checks that the transaction still holds its first snapshot.
    async fn check_snapshot(&self) {
        let Some(holder) = &self.holder else { return };
        let age = "SELECT max(age(backend_xmin))::bigint FROM pg_stat_activity WHERE pid = $1";
        let age = self.producer.backend.number(age, &[&holder.pid]).await;
        assert!(age > CONSUMED as i64, "the snapshot is {age} transactions old");
    }
}

#[tokio::test]
async fn pushes_and_pops_cost_the_same_with_and_without_an_old_snapshot() {
    let none = Queue::open(OldSnapshot::None, r#"{"parallel": "none"}"#).await;
    let held = Queue::open(OldSnapshot::Held, r#"{"parallel": "none"}"#).await;
    let mut report = Report::default();
    for queue in [&none, &held] {
        queue.consume(CONSUMED).await;
        queue.producer.fill(20_000, Generated).await;
    }
    held.check_snapshot().await;
    report.compare("snapshot/push, 100", 1.5, &none, &held, Queue::push_cost).await;
    for batch in [1, 100] {
        let consume = async |queue: &Queue| queue.consume_cost(&queue.consumer, batch).await;
        report.compare(&format!("snapshot/pop + ack, {batch}"), 1.5, &none, &held, consume).await;
    }

    // The first pop of a new session reads each dead delivery hint once. The next ones skip them.
    let mut first = (Vec::new(), Vec::new());
    let mut next = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        for (queue, first, next) in [(&none, &mut first.0, &mut next.0), (&held, &mut first.1, &mut next.1)] {
            let consumer = Consumer::open(&queue.database, "billing", None).await;
            first.push(consumer.backend.cost(1, async { consumer.ack_lease(&consumer.pop(1).await).await }).await);
            next.push(queue.consume_cost(&consumer, 1).await);
        }
    }
    let with_dead_hints = first.0.iter().map(|cost| cost + CONSUMED as f64).collect();
    report.ratio("snapshot/new session, first pop + ack", 1.5, with_dead_hints, first.1);
    report.ratio("snapshot/new session, next pops + acks", 1.5, next.0, next.1);
    held.check_snapshot().await;
    report.assert_within_limits();
}

async fn compare_parallel(options: &str, limit: f64) {
    let none = Queue::open(OldSnapshot::None, options).await;
    let held = Queue::open(OldSnapshot::Held, options).await;
    let mut report = Report::default();
    for queue in [&none, &held] {
        queue.consume(CONSUMED).await;
        queue.producer.fill(20_000, Generated).await;
    }
    held.check_snapshot().await;
    for batch in [1, 100] {
        let consume = async |queue: &Queue| {
            // With the measurement's own pause, a second has three rounds.
            queue.producer.backend.run("SELECT pg_sleep(0.2)").await;
            queue.consume_cost(&queue.consumer, batch).await
        };
        report.compare(&format!("snapshot/parallel, pop + ack, {batch}"), limit, &none, &held, consume).await;
    }
    report.assert_within_limits();
}

#[tokio::test]
async fn pops_of_parallel_partitions_cost_the_same_with_and_without_an_old_snapshot() {
    compare_parallel(r#"{"parallel": "default"}"#, 1.5).await;
}

#[tokio::test]
async fn pops_with_limited_concurrency_cost_the_same_with_and_without_an_old_snapshot() {
    // The snapshot adds about 30 accesses to 45, because each pop also reads the leases of the last second.
    compare_parallel(r#"{"parallel": "default", "concurrency": 200}"#, 1.85).await;
}
