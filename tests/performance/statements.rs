//! Statements that the sidecar runs again and again for consoles and Prometheus.

use crate::support::{Backend, Report, cluster, size};
use queen_tests::sidecar_sql;

/// Statements that read all partitions.
const STATEMENTS: [&str; 5] = ["sample", "queues", "dlq_metrics", "lagging", "last_written"];

/// Statements that read a page of 100 partitions, with their arguments.
const PAGES: [(&str, &str); 4] = [
    ("queue", "'orders', 'p5', 100"),
    ("depth", "'orders', NULL, 'p5', 100"),
    ("depth", "'orders', 'billing', 'p5', 100"),
    ("consumer_group", "'billing', NULL, 'p5', 100"),
];

/// A queue whose planner statistics are from when it had one partition.
struct Queue {
    backend: Backend,
    partitions: usize,
}

impl Queue {
    async fn open(partitions: usize) -> Self {
        let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
        let pop = "SELECT count(*) FROM queen.pop('orders', 'billing', 100000, max_partitions => 0, auto_ack => true,
                                                  subscription_mode => 'all')";
        backend.run(&format!("SET jit = off; SELECT queen.push('orders', '0'); {pop}")).await;
        backend.run("VACUUM ANALYZE").await;
        let items = "SELECT json_agg(json_build_object('queue', 'orders', 'partition', 'p' || n, 'payload', n))";
        let push = format!("SELECT count(*) FROM queen.push_batch(({items} FROM generate_series(1, {partitions}) n))");
        backend.run(&format!("{push}; {pop}")).await;
        Self { backend, partitions }
    }

    /// Returns the cost of a statement, divided by the number of partitions. Each execution plans it again, as in the
    /// sidecar.
    async fn cost_per_partition(&self, sql: &str) -> f64 {
        let query = async { _ = self.backend.client.query(sql, &[]).await.expect("rows") };
        self.backend.cost(self.partitions, query).await
    }

    /// Returns the cost of a statement with these arguments.
    async fn execute_cost(&self, sql: &str, arguments: &str) -> f64 {
        self.backend.run(&format!("DEALLOCATE ALL; PREPARE asked AS {sql}")).await;
        let execute = format!("EXECUTE asked({arguments})");
        self.backend.cost(1, self.backend.run(&execute)).await
    }
}

/// With outdated statistics, the planner must not choose to read whole tables for each partition. That takes 10 seconds
/// with 3,000 partitions.
#[tokio::test]
async fn statements_cost_the_same_per_partition_with_500_and_3_000_partitions_and_old_statistics() {
    let few = Queue::open(500).await;
    let many = Queue::open(3_000).await;
    let mut report = Report::default();
    for name in STATEMENTS {
        // Select all queues instead of one.
        let sql = sidecar_sql::read(name).replace("$1::text", "NULL::text");
        let name = format!("statements/{name}.sql, per partition");
        report.compare(&name, 1.5, &few, &many, async |side: &Queue| side.cost_per_partition(&sql).await).await;
    }
    report.assert_within_limits();
}

#[tokio::test]
async fn pages_of_100_partitions_cost_the_same_with_1_000_and_10_000_partitions() {
    let few = Queue::open(1_000).await;
    let many = Queue::open(size(4_000, 10_000)).await;
    for side in [&few, &many] {
        side.backend.run("ANALYZE").await;
    }
    let mut report = Report::default();
    for (name, arguments) in PAGES {
        let sql = sidecar_sql::read(name);
        let name = format!("statements/{name}.sql with {arguments}");
        report.compare(&name, 1.3, &few, &many, async |side: &Queue| side.execute_cost(&sql, arguments).await).await;
    }
    // If a queue has many partitions, the sidecar lists only messages of those that were written to last.
    let listing = sidecar_sql::read("messages")
        .replace("$10::uuid[]", "coalesce($10::uuid[], (SELECT array_agg(partition_id) FROM newest))");
    let newest = "newest AS MATERIALIZED (SELECT partition_id FROM queen.partition_list('orders', max_rows => 100)),";
    let listing = listing.replacen("WITH ", &format!("WITH {newest} "), 1);
    let all = "'orders', NULL, NULL, NULL, NULL, NULL, NULL, 100, 0, NULL, NULL, false, NULL, NULL";
    report
        .compare("statements/messages.sql of 100 partitions", 1.3, &few, &many, async |side: &Queue| {
            side.execute_cost(&listing, all).await
        })
        .await;
    // The names and settings of groups can be selected without reading any partition.
    let groups =
        "SELECT consumer_group, conflation, subscription_mode FROM queen.consumer_groups WHERE queue = $1::text";
    report
        .compare("statements/names of groups", 1.3, &few, &many, async |side: &Queue| {
            side.execute_cost(groups, "'orders'").await
        })
        .await;
    report.assert_within_limits();
}

/// The statement must not read each partition again for each group.
#[tokio::test]
async fn sample_of_1_000_groups_costs_little_more_than_reading_their_cursors() {
    let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
    let items = "SELECT json_agg(json_build_object('queue', 'orders', 'partition', 'p' || n, 'payload', n)) FROM generate_series(1, 10) n";
    backend.run(&format!("SET jit = off; SELECT count(*) FROM queen.push_batch(({items}))")).await;
    let pop = "queen.pop('orders', 'g' || n, 100, max_partitions => 0, auto_ack => true, subscription_mode => 'all')";
    backend.run(&format!("SELECT count(*) FROM generate_series(1, 1000) n, {pop}")).await;
    backend.run("VACUUM ANALYZE").await;
    let mut report = Report::default();
    let cursors = "SELECT count(*) FROM queen.subscription g, queen.partition p
                    CROSS JOIN LATERAL (SELECT FROM queen.cursor c WHERE c.gid = g.gid AND c.pid = p.pid ORDER BY c.seq DESC LIMIT 1) c";
    let sample = sidecar_sql::read("sample");
    let query_cost =
        async |sql: &&str| backend.cost(1, async { _ = backend.client.query(*sql, &[]).await.expect("rows") }).await;
    report.compare("statements/sample.sql of 1,000 groups", 1.5, &cursors, &sample.as_str(), query_cost).await;
    report.assert_within_limits();
}
