//! `queen.wait` and `queen.due_json` cost the same while an old snapshot keeps dead delivery hints, and
//! however many messages wait for a retry.

use crate::support::TransactionIds::Generated;
use crate::support::{Backend, CALLS_WITH_OLD_SNAPSHOT, Consumer, Producer, Report, cluster};

const DEAD_HINTS: usize = 100_000;

struct Group {
    waiter: Backend,
    /// Holds a snapshot, which keeps the dead hints in the index.
    holder: Backend,
}

impl Group {
    /// Creates a group without pending messages, and leaves dead hints. Half of them are for past times, as for
    /// messages, and half for future times, as for leases.
    async fn open(dead_hints: usize) -> Self {
        // `due_json` avoids these hints after a scan has taken long, which needs the real clock. A slow machine only helps.
        let database = cluster().fresh_database().await;
        Producer::open(&database).await.fill(10, Generated).await;
        Consumer::open(&database, "billing", None).await.drain().await;
        let (waiter, holder) = (Backend::open(&database).await, Backend::open(&database).await);
        holder.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM queen.queues").await;
        let hints = format!(
            "INSERT INTO queen.ready
             SELECT gid, clock_timestamp() + sign * (interval '1 minute' + interval '1 ms' * n), 1
               FROM queen.subscription, generate_series(1, {dead_hints} / 2) n, (VALUES (-1), (1)) of (sign)"
        );
        waiter.run(&hints).await;
        waiter.run("DELETE FROM queen.ready").await;
        Self { waiter, holder }
    }

    /// Creates a group whose messages in a parallel partition all wait for a retry, except for a new one.
    async fn with_retries(retries: usize) -> Self {
        let database = cluster().database_with_stopped_clock();
        let (waiter, holder) = (Backend::open(&database).await, Backend::open(&database).await);
        waiter.run(r#"SELECT queen.configure('orders', '{"parallel": "all"}')"#).await;
        waiter.run(&format!("SELECT queen.push('orders', '1') FROM generate_series(0, {retries})")).await;
        let fail = format!(
            "SELECT queen.nack(lease_id, transaction_id, 'no', delay => '1 hour')
               FROM queen.pop('orders', 'billing', batch => {retries}, subscription_mode => 'all')"
        );
        waiter.run(&fail).await;
        Self { waiter, holder }
    }

    async fn call_cost(&self, sql: &str) -> f64 {
        self.waiter.skip_recent_hints(async || self.waiter.run(sql).await).await;
        let work = async {
            for _ in 0..CALLS_WITH_OLD_SNAPSHOT {
                self.waiter.run(sql).await;
            }
        };
        self.waiter.cost(CALLS_WITH_OLD_SNAPSHOT, work).await
    }
}

async fn compare(name: &str, limit: f64, sql: &str) {
    let (none, many) = (Group::open(0).await, Group::open(DEAD_HINTS).await);
    let mut report = Report::default();
    report.compare(name, limit, &none, &many, async |group: &Group| group.call_cost(sql).await).await;
    for group in [none, many] {
        group.holder.run("COMMIT").await;
    }
    report.assert_within_limits();
}

#[tokio::test]
async fn wait_costs_the_same_with_0_and_100_000_dead_hints() {
    compare("wait/dead hints", 1.5, "CALL queen.wait('orders', 'billing', 0)").await;
}

#[tokio::test]
async fn due_json_costs_the_same_with_0_and_100_000_dead_hints() {
    // The call needs only three accesses, and the deeper index adds two.
    compare("due_json/dead hints", 2.0, "SELECT queen.due_json('[[\"orders\", \"billing\"]]')").await;
}

#[tokio::test]
async fn wait_costs_the_same_with_1_and_1_000_messages_that_wait_for_a_retry() {
    let (few, many) = (Group::with_retries(1).await, Group::with_retries(1000).await);
    let cost = async |group: &Group| group.call_cost("CALL queen.wait('orders', 'billing', 0)").await;
    let mut report = Report::default();
    report.compare("wait/retries and a new message", 1.5, &few, &many, cost).await;
    for group in [&few, &many] {
        // A pop that names the partition leaves the delivery hint, so `wait` must still check the partition.
        group.waiter.run("SELECT queen.pop('orders', 'billing', partition => 'Default', auto_ack => true)").await;
    }
    report.compare("wait/only retries", 1.5, &few, &many, cost).await;
    report.assert_within_limits();
}
