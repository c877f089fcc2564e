//! Measures the cost of a call as the number of pages that it accesses plus the number of rows that it reads.
//!
//! PostgreSQL counts both for one session, and the databases have a clock that stands. So other load and the speed of the
//! machine do not change them. A test compares a small case with a large one, for example a short backlog with a long one, by the ratio of their medians.

use queen_tests::{Client, Cluster, shared_cluster};
use tokio_postgres::Statement;
use tokio_postgres::types::ToSql;
use uuid::Uuid;

/// Measured rounds of one comparison. An additional first round fills the caches and is not counted.
pub const ROUNDS: usize = 11;

/// Calls per measurement in tests with an old snapshot, which keeps dead delivery hints. Once a second, a session reads
/// all of these again. Most measurements contain no such read.
pub const CALLS_WITH_OLD_SNAPSHOT: usize = 3;

/// Returns the size of a large case. A test's name has that of the long run. The short one must still take a cost that
/// grows in proportion above the test's limit.
pub fn size(short: usize, long: usize) -> usize {
    if queen_tests::is_long() { long } else { short }
}

/// Returns the shared cluster with enough memory for the large cases. Sessions count their accesses only in
/// [`Backend::cost`]. Without these counts there is no autovacuum, so tests run VACUUM where it matters.
pub fn cluster() -> &'static Cluster {
    shared_cluster().once("settings for large cases", || {
        shared_cluster().configure(&[
            ("shared_buffers", "512MB"),
            ("synchronous_commit", "off"),
            ("max_wal_size", "8GB"),
            ("track_counts", "off"),
        ]);
        shared_cluster().restart();
    });
    shared_cluster()
}

/// A connection whose cost can be measured.
pub struct Backend {
    pub client: Client,
    pub pid: i32,
}

impl Backend {
    pub async fn open(database: &str) -> Self {
        let client = cluster().client(database).await;
        client.batch_execute("SET statement_timeout = '2min'").await.expect("statement_timeout");
        let row = client.query_one("SELECT pg_backend_pid()", &[]).await;
        Self { pid: row.expect("pg_backend_pid").get(0), client }
    }

    /// Returns the page accesses and rows read by `work`, divided by `operations`.
    pub async fn cost(&self, operations: usize, work: impl Future<Output = ()>) -> f64 {
        let before = self.accesses().await;
        self.run("SET track_counts = on").await;
        work.await;
        self.run("SET track_counts = off; SELECT pg_stat_force_next_flush()").await;
        (self.accesses().await - before) as f64 / operations as f64
    }

    /// Lets all delivery hints get older than 100 ms, and makes one call. After that, calls skip these hints.
    pub async fn skip_recent_hints(&self, call: impl AsyncFn()) {
        self.run("SELECT pg_sleep(0.15)").await;
        call().await;
    }

    /// Returns all page accesses and rows read that were counted in this database.
    async fn accesses(&self) -> i64 {
        let counted =
            "SELECT blks_hit + blks_read + tup_returned FROM pg_stat_database WHERE datname = current_database()";
        self.number(counted, &[]).await
    }

    pub async fn run(&self, sql: &str) {
        let done = self.client.batch_execute(sql).await;
        done.unwrap_or_else(|e| panic!("{sql}\n{e:?}"));
    }

    pub async fn prepare(&self, sql: &str) -> Statement {
        let prepared = self.client.prepare(sql).await;
        prepared.unwrap_or_else(|e| panic!("{sql}\n{e:?}"))
    }

    /// Returns the number that a prepared statement or SQL text selects.
    pub async fn number<S>(&self, statement: &S, arguments: &[&(dyn ToSql + Sync)]) -> i64
    where
        S: tokio_postgres::ToStatement + ?Sized + Sync,
    {
        let row = self.client.query_one(statement, arguments).await;
        row.unwrap_or_else(|e| panic!("{e:?}")).get(0)
    }
}

/// Who chooses the transaction ids of messages.
#[derive(Clone, Copy, PartialEq)]
pub enum TransactionIds {
    /// The producer: `order-0`, `order-1` and so on.
    Explicit,
    /// The extension.
    Generated,
}

/// Pushes batches.
pub struct Producer {
    pub backend: Backend,
    batch: Statement,
}

impl Producer {
    pub async fn open(database: &str) -> Self {
        let backend = Backend::open(database).await;
        let batch =
            backend.prepare("SELECT count(*) FROM queen.push_batch($1::text::json) WHERE status = 'queued'").await;
        Self { backend, batch }
    }

    /// Pushes a batch. Fails if one of its messages is a duplicate.
    pub async fn push(&self, items: &[String]) {
        let text = format!("[{}]", items.join(","));
        let queued = self.backend.number(&self.batch, &[&text]).await;
        assert_eq!(queued, items.len() as i64, "messages queued");
    }

    /// Pushes `count` messages to the partition `Default` of the queue `orders`, in segments of a thousand.
    pub async fn fill(&self, count: usize, ids: TransactionIds) {
        for from in (0..count).step_by(1000) {
            let items: Vec<String> = (from..count.min(from + 1000))
                .map(|n| item("Default", n, (ids == TransactionIds::Explicit).then(|| format!("order-{n}"))))
                .collect();
            self.push(&items).await;
        }
    }
}

/// Returns an item of `push_batch` for the queue `orders`, with a payload of about 100 bytes.
pub fn item(partition: &str, n: usize, transaction_id: Option<String>) -> String {
    let id = transaction_id.map_or_else(String::new, |t| format!(r#","transactionId":"{t}""#));
    let payload = format!(
        r#"{{"order":{n},"customer":"c-{:08x}","note":"to be delivered before noon, please ring twice"}}"#,
        n.wrapping_mul(2_654_435_761) as u32
    );
    format!(r#"{{"queue":"orders","partition":"{partition}","payload":{payload}{id}}}"#)
}

pub struct Message {
    pub partition_id: Uuid,
    pub transaction_id: String,
    pub lease: Option<Uuid>,
}

/// Pops and acknowledges messages of the queue `orders` for one group.
pub struct Consumer {
    pub backend: Backend,
    group: String,
    pop: Statement,
    pop_auto_ack: Statement,
    ack_lease: Statement,
    ack: Statement,
    ack_batch: Statement,
}

impl Consumer {
    /// Without a `partition`, pops take messages of any.
    pub async fn open(database: &str, group: &str, partition: Option<&str>) -> Self {
        let backend = Backend::open(database).await;
        let pop = |rest: &str| {
            let partition = partition.map_or_else(|| "NULL".into(), |p| format!("'{p}'"));
            format!(
                "SELECT partition_id, transaction_id, lease_id FROM queen.pop('orders', '{group}', $1, {partition}, $2,
                    3600, {rest}, 'all')"
            )
        };
        Self {
            pop: backend.prepare(&pop("false")).await,
            pop_auto_ack: backend.prepare(&pop("true")).await,
            ack_lease: backend.prepare("SELECT queen.ack_lease($1)").await,
            ack: backend.prepare("SELECT success FROM queen.ack($1, $2, 'completed', $3, $4)").await,
            ack_batch: backend.prepare("SELECT count(*) FROM queen.ack_batch($1::text::json, $2) WHERE success").await,
            group: group.to_owned(),
            backend,
        }
    }

    /// Leases messages of at most `partitions` partitions. 0 means any number.
    pub async fn pop_from(&self, partitions: i32, batch: usize) -> Vec<Message> {
        self.messages(&self.pop, partitions, batch).await
    }

    /// Leases exactly `batch` messages of one partition.
    pub async fn pop(&self, batch: usize) -> Vec<Message> {
        let messages = self.pop_from(1, batch).await;
        assert_eq!(messages.len(), batch, "messages popped");
        messages
    }

    /// Consumes all messages, and returns their number.
    pub async fn drain(&self) -> usize {
        let mut total = 0;
        loop {
            let got = self.messages(&self.pop_auto_ack, 0, 10_000).await.len();
            total += got;
            if got == 0 {
                return total;
            }
        }
    }

    async fn messages(&self, pop: &Statement, partitions: i32, batch: usize) -> Vec<Message> {
        let rows = self.backend.client.query(pop, &[&(batch as i32), &partitions]).await;
        rows.unwrap_or_else(|e| panic!("{e:?}"))
            .iter()
            .map(|row| Message { partition_id: row.get(0), transaction_id: row.get(1), lease: row.get(2) })
            .collect()
    }

    pub async fn ack_lease(&self, messages: &[Message]) {
        let done = self.backend.number(&self.ack_lease, &[&messages[0].lease]).await;
        assert_eq!(done, messages.len() as i64, "messages completed");
    }

    pub async fn ack(&self, m: &Message) {
        let arguments: &[&(dyn ToSql + Sync)] = &[&m.partition_id, &m.transaction_id, &self.group, &m.lease];
        let row = self.backend.client.query_one(&self.ack, arguments).await;
        assert!(row.expect("ack").get::<_, bool>(0), "acknowledged");
    }

    pub async fn ack_batch(&self, messages: &[Message]) {
        let items: Vec<_> = messages
            .iter()
            .map(|m| {
                serde_json::json!({
                    "partitionId": m.partition_id.to_string(),
                    "transactionId": m.transaction_id,
                    "leaseId": m.lease.map(|l| l.to_string()),
                })
            })
            .collect();
        let text = serde_json::Value::Array(items).to_string();
        let done = self.backend.number(&self.ack_batch, &[&text, &self.group]).await;
        assert_eq!(done, messages.len() as i64, "messages acknowledged");
    }
}

/// Compares costs, and collects the comparisons that are above their limit.
#[derive(Default)]
pub struct Report {
    above_limit: Vec<String>,
}

impl Report {
    /// Measures `work`, which returns the cost of one operation, alternately for both cases.
    pub async fn compare<T>(&mut self, name: &str, limit: f64, few: &T, many: &T, work: impl AsyncFn(&T) -> f64) {
        let mut costs = (Vec::new(), Vec::new());
        for round in 0..=ROUNDS {
            let (a, b) = (work(few).await, work(many).await);
            if round > 0 {
                costs.0.push(a);
                costs.1.push(b);
            }
        }
        self.ratio(name, limit, costs.0, costs.1);
    }

    /// Compares the medians of two lists of costs.
    pub fn ratio(&mut self, name: &str, limit: f64, few: Vec<f64>, many: Vec<f64>) {
        let (few, many) = (median(few), median(many));
        let ratio = many / few;
        let line = format!("{name}: {ratio:.2} (limit {limit}) [{many:.1} against {few:.1} accesses]");
        println!("{line}");
        if ratio > limit {
            self.above_limit.push(line);
        }
    }

    /// Fails if a ratio is above its limit.
    pub fn assert_within_limits(self) {
        assert!(self.above_limit.is_empty(), "above the limit:\n{}", self.above_limit.join("\n"));
    }
}

fn median(mut costs: Vec<f64>) -> f64 {
    assert!(costs.len() >= 5, "too few rounds");
    costs.sort_by(f64::total_cmp);
    costs[costs.len() / 2]
}
