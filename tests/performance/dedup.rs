//! Pushes and acks cost the same however many transaction ids are stored for deduplication.

use crate::support::{Consumer, Producer, Report, TransactionIds, cluster, item, size};
use std::cell::Cell;
use std::time::{SystemTime, UNIX_EPOCH};
use tokio_postgres::Statement;

const FEW: usize = 1_000;
const LIMIT: f64 = 1.5;
/// Nearly all of the cost of a batch comes from the index on transaction ids, which has one more level in the large
/// case.
const BATCH_LIMIT: f64 = 2.0;

struct Partition {
    producer: Producer,
    consumer: Consumer,
    push: Statement,
    next_number: Cell<usize>,
}

impl Partition {
    async fn open(messages: usize, ids: TransactionIds) -> Self {
        let database = cluster().database_with_stopped_clock();
        let producer = Producer::open(&database).await;
        let partition = Self {
            push: producer
                .backend
                .prepare("SELECT (queen.push('orders', $1::text::jsonb, transaction_id => $2)).status")
                .await,
            consumer: Consumer::open(&database, "billing", None).await,
            next_number: Cell::new(messages),
            producer,
        };
        partition.producer.fill(messages, ids).await;
        partition
    }

    fn next_number(&self) -> usize {
        self.next_number.replace(self.next_number.get() + 1)
    }

    /// Returns the cost of a `push_batch` with `size` messages.
    async fn push_batch_cost(&self, times: usize, size: usize, id: impl Fn(usize) -> Option<String>) -> f64 {
        let mut batches = Vec::new();
        for _ in 0..times {
            let items = (0..size).map(|_| self.next_number());
            batches.push(items.map(|n| item("Default", n, id(n))).collect::<Vec<_>>());
        }
        let work = async {
            for items in &batches {
                self.producer.push(items).await;
            }
        };
        self.producer.backend.cost(times, work).await
    }

    /// Returns the cost of a `push`, which stores its message at the commit.
    async fn push_cost(&self, times: usize, ids: TransactionIds) -> f64 {
        let backend = &self.producer.backend;
        let work = async {
            for _ in 0..times {
                let n = self.next_number();
                let id = (ids == TransactionIds::Explicit).then(|| format!("order-{n}"));
                let payload = format!("{{\"order\":{n}}}");
                let row = backend.client.query_one(&self.push, &[&payload, &id]).await;
                assert_eq!(row.expect("push").get::<_, String>(0), "queued");
            }
        };
        backend.cost(times, work).await
    }

    /// Returns the cost of a push whose transaction id is already stored.
    async fn duplicate_cost(&self, times: usize) -> f64 {
        let backend = &self.producer.backend;
        let work = async {
            for i in 0..times {
                let id = Some(format!("order-{}", i * 17 % FEW));
                let row = backend.client.query_one(&self.push, &[&"{}", &id]).await;
                assert_eq!(row.expect("push").get::<_, String>(0), "duplicate");
            }
        };
        backend.cost(times, work).await
    }

    /// Returns the cost of an ack of one message. All messages come from the same pop.
    async fn ack_cost(&self, times: usize) -> f64 {
        let messages = self.consumer.pop(times).await;
        let work = async {
            for message in &messages {
                self.consumer.ack(message).await;
            }
        };
        self.consumer.backend.cost(times, work).await
    }
}

/// Returns a UUID v7 that a client has generated `seconds_ago`.
fn uuid_v7(n: usize, seconds_ago: u64) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("clock");
    let millis = now.as_millis() as u64 - seconds_ago * 1000;
    let (high, low) = (millis >> 16, millis & 0xffff);
    format!("{high:08x}-{low:04x}-7{:03x}-8abc-{n:012x}", n & 0xfff)
}

#[tokio::test]
async fn pushes_and_acks_cost_the_same_with_1_000_and_500_000_explicit_ids() {
    let few = Partition::open(FEW, TransactionIds::Explicit).await;
    let many = Partition::open(size(50_000, 500_000), TransactionIds::Explicit).await;
    let mut report = Report::default();
    let order = |n| Some(format!("order-{n}"));
    report
        .compare("dedup/push", LIMIT, &few, &many, async |p: &Partition| {
            p.push_cost(20, TransactionIds::Explicit).await
        })
        .await;
    report
        .compare("dedup/push_batch of 1", LIMIT, &few, &many, async |p: &Partition| {
            p.push_batch_cost(20, 1, order).await
        })
        .await;
    report
        .compare("dedup/push_batch of 100", BATCH_LIMIT, &few, &many, async |p: &Partition| {
            p.push_batch_cost(2, 100, order).await
        })
        .await;
    report
        .compare("dedup/push_batch of 10, client's UUIDs", BATCH_LIMIT, &few, &many, async |p: &Partition| {
            p.push_batch_cost(5, 10, |n| Some(uuid_v7(n, 0))).await
        })
        .await;
    report
        .compare(
            "dedup/push_batch of 10, client's UUIDs from 2 s ago",
            BATCH_LIMIT,
            &few,
            &many,
            async |p: &Partition| p.push_batch_cost(5, 10, |n| Some(uuid_v7(n, 2))).await,
        )
        .await;
    report.compare("dedup/duplicate", LIMIT, &few, &many, async |p: &Partition| p.duplicate_cost(20).await).await;
    report.compare("dedup/ack by id", LIMIT, &few, &many, async |p: &Partition| p.ack_cost(40).await).await;
    report.assert_within_limits();
}

#[tokio::test]
async fn pushes_and_acks_cost_the_same_with_1_000_and_500_000_generated_ids() {
    let few = Partition::open(FEW, TransactionIds::Generated).await;
    let many = Partition::open(size(50_000, 500_000), TransactionIds::Generated).await;
    let mut report = Report::default();
    report
        .compare("dedup/generated ids, push", LIMIT, &few, &many, async |p: &Partition| {
            p.push_cost(20, TransactionIds::Generated).await
        })
        .await;
    report
        .compare("dedup/generated ids, push_batch of 100", LIMIT, &few, &many, async |p: &Partition| {
            p.push_batch_cost(2, 100, |_| None).await
        })
        .await;
    report
        .compare("dedup/generated ids, ack by id", LIMIT, &few, &many, async |p: &Partition| p.ack_cost(40).await)
        .await;
    report.assert_within_limits();
}
