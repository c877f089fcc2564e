//! Lookups of messages cost the same however many are stored. The cost of views is proportional to their rows.

use crate::support::{Backend, Producer, Report, TransactionIds, cluster, item, size};
use tokio_postgres::Statement;
use tokio_postgres::types::ToSql;
use uuid::Uuid;

/// A partition with `messages` messages.
struct Partition {
    backend: Backend,
    partition_id: Uuid,
    /// 40 transaction ids from the whole partition.
    ids: Vec<String>,
    message: Statement,
    seek: Statement,
    range: Statement,
    read: Statement,
    messages: usize,
}

impl Partition {
    async fn open(messages: usize, ids: TransactionIds) -> Self {
        let database = cluster().database_with_stopped_clock();
        Producer::open(&database).await.fill(messages, ids).await;
        let backend = Backend::open(&database).await;
        backend.run("SELECT queen.pop('orders', 'billing', subscription_mode => 'all')").await;
        let row = backend.client.query_one("SELECT partition_id FROM queen.partitions", &[]).await;
        let partition_id: Uuid = row.expect("a partition").get(0);
        let ids = backend
            .client
            .query(
                "SELECT r.transaction_id
                   FROM generate_series(1, 40) n, queen.read($1, n * $2::bigint / 41, 1) r",
                &[&partition_id, &(messages as i64)],
            )
            .await
            .expect("ids");
        Self {
            message: backend.prepare("SELECT m.payload_text FROM queen.message($1, $2) m").await,
            seek: backend
                .prepare(
                    "SELECT queen.seek('orders', 'billing', allow_skip => true, to_timestamp =>
                        (SELECT created_at FROM queen.message($1, $2)))",
                )
                .await,
            range: backend
                .prepare(
                    "SELECT count(*) FROM queen.messages('orders', 'Default', max_rows => 10, \"to\" =>
                        (SELECT created_at + interval '1 microsecond' FROM queen.message($1, $2)))",
                )
                .await,
            read: backend.prepare("SELECT count(*) FROM queen.read($1, $2, 10)").await,
            ids: ids.iter().map(|row| row.get(0)).collect(),
            backend,
            partition_id,
            messages,
        }
    }

    /// Returns the cost of a statement that looks up one message, measured with 20 messages of the whole partition.
    async fn lookup_cost(&self, statement: &Statement, check: impl Fn(&tokio_postgres::Row)) -> f64 {
        let work = async {
            for id in self.ids.iter().step_by(2) {
                let arguments: &[&(dyn ToSql + Sync)] = &[&self.partition_id, id];
                check(&self.backend.client.query_one(statement, arguments).await.expect("a row"));
            }
        };
        self.backend.cost(20, work).await
    }

    /// Returns the cost of reading 10 messages.
    async fn read_cost(&self) -> f64 {
        let work = async {
            for n in 1..=20 {
                let from = (n * self.messages / 21) as i64;
                let got = self.backend.number(&self.read, &[&self.partition_id, &from]).await;
                assert_eq!(got, 10);
            }
        };
        self.backend.cost(20, work).await
    }
}

async fn compare(name: &str, ids: TransactionIds) {
    let few = Partition::open(20_000, ids).await;
    let many = Partition::open(500_000, ids).await;
    let mut report = Report::default();
    report
        .compare(&format!("read/{name}, message()"), 2.0, &few, &many, async |p: &Partition| {
            p.lookup_cost(&p.message, |row| assert!(row.get::<_, Option<String>>(0).is_some())).await
        })
        .await;
    report
        .compare(&format!("read/{name}, seek to a time"), 2.0, &few, &many, async |p: &Partition| {
            p.lookup_cost(&p.seek, |row| assert_eq!(row.get::<_, i64>(0), 1)).await
        })
        .await;
    report
        .compare(&format!("read/{name}, messages up to a time"), 2.0, &few, &many, async |p: &Partition| {
            p.lookup_cost(&p.range, |row| assert_eq!(row.get::<_, i64>(0), 10)).await
        })
        .await;
    report.compare(&format!("read/{name}, read()"), 2.0, &few, &many, Partition::read_cost).await;
    report.assert_within_limits();
}

#[tokio::test]
async fn lookups_cost_the_same_with_20_000_and_500_000_explicit_ids() {
    compare("explicit ids", TransactionIds::Explicit).await;
}

#[tokio::test]
async fn lookups_cost_the_same_with_20_000_and_500_000_generated_ids() {
    compare("generated ids", TransactionIds::Generated).await;
}

/// A queue with two messages in each partition, and a group that has popped from half of them.
struct ManyPartitions {
    backend: Backend,
    partitions: usize,
}

impl ManyPartitions {
    async fn open(partitions: usize) -> Self {
        let database = cluster().database_with_stopped_clock();
        let producer = Producer::open(&database).await;
        for _ in 0..2 {
            for from in (0..partitions).step_by(1000) {
                let items: Vec<String> = (from..from + 1000).map(|p| item(&format!("p{p}"), p, None)).collect();
                producer.push(&items).await;
            }
        }
        let backend = Backend::open(&database).await;
        // PostgreSQL decides by its statistics whether to compile a query, which costs more than reading 1,000
        // partitions.
        backend.run("SET jit = off").await;
        for _ in 0..partitions / 1000 {
            backend
                .run(
                    "SELECT count(*) FROM queen.pop('orders', 'billing', 1000, NULL, 1000, subscription_mode => 'all')",
                )
                .await;
        }
        Self { backend, partitions }
    }

    /// Returns the cost of a query, divided by the number of partitions.
    async fn query_cost(&self, sql: &str) -> f64 {
        let work = async {
            let rows = self.backend.client.query(sql, &[]).await.expect(sql);
            assert!(!rows.is_empty());
        };
        self.backend.cost(self.partitions, work).await
    }
}

#[tokio::test]
async fn views_cost_the_same_per_partition_with_1_000_and_10_000_partitions() {
    let few = ManyPartitions::open(1_000).await;
    let many = ManyPartitions::open(size(3_000, 10_000)).await;
    let mut report = Report::default();
    for sql in [
        "SELECT * FROM queen.partitions",
        "SELECT queue, partitions, messages FROM queen.queues",
        "SELECT queue, pending, processing, oldest_pending_at FROM queen.queues",
        "SELECT * FROM queen.queues",
        "SELECT * FROM queen.consumer_groups",
    ] {
        report
            .compare(&format!("views/{sql}, per partition"), 2.0, &few, &many, async |side: &ManyPartitions| {
                side.query_cost(sql).await
            })
            .await;
    }
    report.assert_within_limits();
}

/// A partition with 1,000 messages, and dead letters of messages that are no longer stored.
struct DeadLetters {
    backend: Backend,
    partition_id: Uuid,
}

impl DeadLetters {
    async fn open(dead_letters: usize) -> Self {
        let database = cluster().database_with_stopped_clock();
        Producer::open(&database).await.fill(1_000, TransactionIds::Generated).await;
        let backend = Backend::open(&database).await;
        let file = "INSERT INTO queen.dead_letter_record
                    SELECT gen_random_uuid(), q.tenant, q.qid, q.name, p.name, p.partition_id, 'billing', 1000 + n,
                           gen_random_uuid(), 'tx' || n, '1', NULL, NULL, NULL, 'e', 'r', 0, now(), now(), now(), false,
                           'unknown', '', 'f', NULL, 1, '{}', NULL, 'none', 'pending', 0, n, gen_random_uuid()
                      FROM queen.queue q JOIN queen.partition p USING (qid), generate_series(1, COUNT) n";
        backend.run(&file.replace("COUNT", &dead_letters.to_string())).await;
        let row = backend.client.query_one("SELECT partition_id FROM queen.partition", &[]).await;
        Self { partition_id: row.expect("a partition").get(0), backend }
    }
}

#[tokio::test]
async fn reading_100_messages_costs_the_same_with_1_000_and_100_000_dead_letters() {
    let few = DeadLetters::open(1_000).await;
    let many = DeadLetters::open(size(10_000, 100_000)).await;
    let mut report = Report::default();
    for sql in [
        "SELECT count(*) FROM queen.read($1, 0, 100)",
        "SELECT count(*) FROM queen.messages('orders', max_rows => 100) WHERE partition_id = $1",
        "SELECT count(*) FROM queen.messages('orders', max_rows => 100, status => 'pending') WHERE partition_id = $1",
    ] {
        report
            .compare(&format!("read/dead letters, {sql}"), 2.0, &few, &many, async |side: &DeadLetters| {
                let read = async { assert_eq!(side.backend.number(sql, &[&side.partition_id]).await, 100) };
                side.backend.cost(1, read).await
            })
            .await;
    }
    report.assert_within_limits();
}
