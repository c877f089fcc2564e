//! Pops and acks cost the same with a long backlog or history as with a short one.

use crate::support::{Consumer, Message, Producer, Report, TransactionIds::Generated, cluster, size};
use std::cell::Cell;

/// A partition that always has at least `backlog` pending messages.
struct Partition {
    consumer: Consumer,
    producer: Producer,
    backlog: usize,
    pending: Cell<usize>,
}

impl Partition {
    async fn open(backlog: usize, consumed: usize) -> Self {
        let database = cluster().database_with_stopped_clock();
        let partition = Self {
            consumer: Consumer::open(&database, "billing", None).await,
            producer: Producer::open(&database).await,
            backlog,
            pending: Cell::new(0),
        };
        partition.producer.fill(consumed, Generated).await;
        assert_eq!(partition.consumer.drain().await, consumed);
        partition.refill(backlog).await;
        partition
    }

    /// Pushes until at least `messages` messages are pending.
    async fn refill(&self, messages: usize) {
        let missing = messages.saturating_sub(self.pending.get()).next_multiple_of(1000);
        self.producer.fill(missing, Generated).await;
        self.pending.set(self.pending.get() + missing);
    }

    /// Returns the cost of a pop and its ack, measured with `times` batches.
    async fn pop_and_ack_cost(&self, times: usize, batch: usize, ack: impl AsyncFn(&Consumer, Vec<Message>)) -> f64 {
        self.refill(self.backlog + times * batch).await;
        self.pending.set(self.pending.get() - times * batch);
        let consumer = &self.consumer;
        consumer
            .backend
            .cost(times, async {
                for _ in 0..times {
                    ack(consumer, consumer.pop(batch).await).await;
                }
            })
            .await
    }
}

async fn compare(report: &mut Report, topic: &str, few: &Partition, many: &Partition) {
    let name = |ack| format!("{topic}/{ack}");
    let by_lease = async |c: &Consumer, m: Vec<Message>| c.ack_lease(&m).await;
    let by_id = async |c: &Consumer, m: Vec<Message>| c.ack(&m[0]).await;
    let by_ids = async |c: &Consumer, m: Vec<Message>| c.ack_batch(&m).await;
    report
        .compare(&name("lease, 1"), 1.3, few, many, async |p: &Partition| p.pop_and_ack_cost(40, 1, by_lease).await)
        .await;
    report.compare(&name("id, 1"), 1.3, few, many, async |p: &Partition| p.pop_and_ack_cost(40, 1, by_id).await).await;
    report
        .compare(&name("lease, 100"), 1.3, few, many, async |p: &Partition| p.pop_and_ack_cost(10, 100, by_lease).await)
        .await;
    report
        .compare(&name("ids, 100"), 1.3, few, many, async |p: &Partition| p.pop_and_ack_cost(10, 100, by_ids).await)
        .await;
}

#[queen_tests::on_both_engines]
async fn pop_and_ack_cost_the_same_with_a_backlog_of_1_000_and_1_000_000_messages() {
    let few = Partition::open(1_000, 0).await;
    let many = Partition::open(size(100_000, 1_000_000), 0).await;
    let mut report = Report::default();
    compare(&mut report, "backlog", &few, &many).await;
    report.assert_within_limits();
}

#[queen_tests::on_both_engines]
async fn pop_and_ack_cost_the_same_after_1_000_and_1_000_000_consumed_messages() {
    let few = Partition::open(1_000, 1_000).await;
    let many = Partition::open(1_000, size(100_000, 1_000_000)).await;
    let mut report = Report::default();
    compare(&mut report, "history", &few, &many).await;
    report.assert_within_limits();
}

enum Ack {
    Lease,
    EachId,
}

#[queen_tests::on_ordered_engine]
async fn ack_of_100_ids_costs_at_most_15_times_an_ack_of_their_lease() {
    let partition = Partition::open(1_000, 0).await;
    let mut report = Report::default();
    report
        .compare("ack/100 ids against the lease", 15.0, &Ack::Lease, &Ack::EachId, async |ack: &Ack| {
            let consumer = &partition.consumer;
            partition.refill(2_000).await;
            let mut cost = 0.0;
            for _ in 0..5 {
                let messages = consumer.pop(100).await;
                cost += consumer
                    .backend
                    .cost(5, async {
                        match ack {
                            Ack::Lease => consumer.ack_lease(&messages).await,
                            Ack::EachId => consumer.ack_batch(&messages).await,
                        }
                    })
                    .await;
            }
            partition.pending.set(partition.pending.get() - 500);
            cost
        })
        .await;
    report.assert_within_limits();
}

/// A segment that does not fit into the backend's cache would be read again by each pop.
#[tokio::test]
async fn small_pops_cost_the_same_after_a_huge_transaction() {
    let pushed_at_once = async |messages: usize| {
        let database = cluster().database_with_stopped_clock();
        let push = format!(
            "SELECT count(*) FROM generate_series(1, {messages}) n,
                    queen.push('orders', to_jsonb(sha512(n::text::bytea)::text))"
        );
        Producer::open(&database).await.backend.run(&push).await;
        Consumer::open(&database, "billing", None).await
    };
    let (small, huge) = (pushed_at_once(200).await, pushed_at_once(40_000).await);
    let mut report = Report::default();
    let pop = async |consumer: &Consumer| {
        consumer.backend.cost(1, async { consumer.ack_lease(&consumer.pop(1).await).await }).await
    };
    report.compare("pop after a huge transaction", 1.5, &small, &huge, pop).await;
    report.assert_within_limits();
}
