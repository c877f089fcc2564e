//! The cost of a push grows at most in proportion to the number of consumer groups.

use crate::support::{Producer, Report, TransactionIds::Generated, cluster, item};

/// A queue with `groups` consumer groups, each of which has a pending message.
struct Subscribed {
    producer: Producer,
    groups: usize,
}

impl Subscribed {
    async fn open(groups: usize) -> Self {
        let producer = Producer::open(&cluster().database_with_stopped_clock()).await;
        producer.fill(1, Generated).await;
        let pop = "SELECT count(*) FROM generate_series(1, COUNT) n, queen.pop('orders', 'g' || n, subscription_mode => 'new')";
        producer.backend.run(&pop.replace("COUNT", &groups.to_string())).await;
        // The groups start after the first message, so this is their first pending one.
        producer.fill(1, Generated).await;
        Self { producer, groups }
    }
}

#[tokio::test]
async fn push_costs_the_same_per_group_with_100_and_1_000_groups() {
    let few = Subscribed::open(100).await;
    let many = Subscribed::open(1_000).await;
    let mut report = Report::default();
    report
        .compare("groups/push, per group", 1.2, &few, &many, async |side: &Subscribed| {
            let items = [item("Default", 1, None)];
            side.producer.backend.cost(side.groups, side.producer.push(&items)).await
        })
        .await;
    report.assert_within_limits();
}
