//! A connection for tests that use several sessions. It knows its backend's pid and returns values as text. It uses the
//! simple protocol, so that a transaction can stay open between calls.

use crate::Cluster;
use futures_util::future::BoxFuture;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use tokio_postgres::{Client, Error, SimpleQueryMessage};

/// How long a test waits for an expected event before it fails.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The pauses of a loop that polls. They double up to 25 ms, so that a long wait costs little CPU time.
pub struct Pauses {
    begun: Instant,
    next: Duration,
}

impl Default for Pauses {
    fn default() -> Self {
        Self { begun: Instant::now(), next: Duration::from_millis(1) }
    }
}

impl Pauses {
    /// Returns `false` after [`WAIT_TIMEOUT`].
    pub async fn sleep(&mut self) -> bool {
        tokio::time::sleep(self.next).await;
        self.next = (2 * self.next).min(Duration::from_millis(25));
        self.begun.elapsed() < WAIT_TIMEOUT
    }
}

/// The text of each column. NULL is `None`.
pub type Row = Vec<Option<String>>;

/// A connection. Its clones share it, so that several tasks can use it.
#[derive(Clone)]
pub struct Session {
    client: Arc<Client>,
    pub pid: i32,
}

/// A delivered message.
#[derive(Clone, Debug, PartialEq)]
pub struct Message {
    pub partition: String,
    pub partition_id: String,
    pub offset: i64,
    pub id: String,
    pub transaction_id: String,
    pub payload: String,
    pub lease: Option<String>,
    pub attempt: i32,
}

/// Returns the text as an SQL literal.
pub fn quote(text: &str) -> String {
    let text = text.replace('\'', "''");
    if crate::has_unusual_defaults() { format!("E'{}'", text.replace('\\', r"\\")) } else { format!("'{text}'") }
}

impl Session {
    pub async fn open(cluster: &Cluster, database: &str) -> Self {
        Self::try_open(cluster, database).await.unwrap_or_else(|e| panic!("cannot connect to {database}: {e}"))
    }

    /// As [`Self::open`], for tests in which connecting may fail.
    pub fn try_open<'a>(cluster: &'a Cluster, database: &'a str) -> BoxFuture<'a, Result<Self, Error>> {
        Box::pin(async move {
            let client = cluster.try_client_as(database, crate::SUPERUSER).await?;
            let row = client.query_one("SELECT pg_backend_pid()", &[]).await?;
            Ok(Self { pid: row.get(0), client: Arc::new(client) })
        })
    }

    /// Runs SQL and returns the rows of the last statement that returns rows.
    pub fn try_rows<'a>(&'a self, sql: &'a str) -> BoxFuture<'a, Result<Vec<Row>, Error>> {
        Box::pin(async move {
            let mut rows: Vec<Row> = Vec::new();
            let answer = self.client.simple_query(sql).await;
            if answer.is_err() {
                // PostgreSQL sends an error before it rolls back, so another session could still see the transaction run.
                let _ = self.client.simple_query("").await;
            }
            for message in answer? {
                match message {
                    SimpleQueryMessage::RowDescription(_) => rows.clear(),
                    SimpleQueryMessage::Row(row) => {
                        rows.push((0..row.len()).map(|i| row.get(i).map(str::to_owned)).collect())
                    }
                    _ => {}
                }
            }
            Ok(rows)
        })
    }

    pub async fn rows(&self, sql: &str) -> Vec<Row> {
        match self.try_rows(sql).await {
            Ok(rows) => rows,
            Err(e) => panic!("{sql}\n{}", describe(&e)),
        }
    }

    /// Returns the first column of the first row. NULL and the absence of a row are an empty text.
    pub async fn one(&self, sql: &str) -> String {
        let rows = self.rows(sql).await;
        let first = rows.into_iter().next().and_then(|r| r.into_iter().next());
        first.flatten().unwrap_or_default()
    }

    pub async fn number(&self, sql: &str) -> i64 {
        let text = self.one(sql).await;
        text.parse().unwrap_or_else(|_| panic!("{sql} returned {text:?}"))
    }

    pub async fn run(&self, sql: &str) {
        self.rows(sql).await;
    }

    /// Calls `queen.pop(…)` with these arguments.
    pub async fn pop(&self, arguments: &str) -> Vec<Message> {
        self.try_pop(arguments).await.unwrap_or_else(|e| panic!("pop({arguments})\n{}", describe(&e)))
    }

    pub async fn try_pop(&self, arguments: &str) -> Result<Vec<Message>, Error> {
        let rows = self
            .try_rows(&format!(
                "SELECT partition, partition_id, \"offset\", message_id, transaction_id, payload_text, lease_id,
                        delivery_attempt FROM queen.pop({arguments})"
            ))
            .await?;
        Ok(rows.into_iter().map(message).collect())
    }

    /// Pushes one message per transaction id, in one `push_batch`.
    pub async fn append(&self, queue: &str, partition: &str, ids: &[&str]) {
        self.run(&format!("SELECT queen.push_batch({})", batch(queue, partition, ids))).await;
    }

    /// Returns the transaction ids of all stored messages of the queue by partition, in order of their offsets. Panics
    /// if an offset is missing, unless its append was still open when the next one was written.
    pub async fn stored_ids(&self, queue: &str) -> HashMap<String, Vec<String>> {
        let rows = self
            .rows(&format!(
                r#"SELECT partition, transaction_id, CASE WHEN "offset" = wanted THEN true ELSE EXISTS (
                              SELECT FROM queen.segment s JOIN queen.partition p USING (pid)
                               WHERE p.partition_id = m.partition_id AND s.base = m."offset" AND s.open_from <= wanted) END
                     FROM (SELECT partition, partition_id, "offset", transaction_id,
                                  lag("offset", 1, -1) OVER (PARTITION BY partition ORDER BY "offset") + 1 AS wanted
                             FROM queen.messages({}, max_rows => 1000000)) m
                    ORDER BY partition, "offset""#,
                quote(queue)
            ))
            .await;
        let mut stored: HashMap<String, Vec<String>> = HashMap::new();
        for row in rows {
            let [Some(partition), Some(id), Some(is_next)] = row.as_slice() else {
                panic!("a column is NULL: {row:?}")
            };
            assert_eq!(is_next, "t", "partition {partition} lacks an offset before {id}");
            stored.entry(partition.clone()).or_default().push(id.clone());
        }
        stored
    }

    /// Checks the extension's tables and indexes. The database must have the extension `amcheck`.
    pub async fn check_storage(&self) {
        let problems = self
            .rows(
                "SELECT problem FROM queen.verify()
                 UNION ALL SELECT t.oid::regclass || ': ' || h.msg FROM pg_class t, verify_heapam(t.oid) h
                  WHERE t.relnamespace = 'queen'::regnamespace AND t.relkind = 'r'",
            )
            .await;
        assert_eq!(problems, Vec::<Row>::new());
        // This fails if an index lacks an entry for a row.
        self.run(
            "SELECT bt_index_check(i.indexrelid, true) FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid
              WHERE c.relnamespace = 'queen'::regnamespace AND c.relam = 403 AND i.indisvalid AND i.indisready",
        )
        .await;
    }

    /// Runs SQL in the background.
    pub fn start(&self, sql: &str) -> BackgroundCall {
        let (session, sql) = (self.clone(), sql.to_owned());
        let pid = self.pid;
        BackgroundCall { pid, task: tokio::spawn(async move { session.try_rows(&sql).await }) }
    }

    /// As [`Self::start`], but returns only when the call has ended (`false`) or waits for a lock (`true`). `observer`
    /// is a session that reads `pg_locks`.
    pub async fn start_and_watch(&self, observer: &Session, sql: &str) -> (BackgroundCall, bool) {
        let started = self.start(sql);
        let waits_for_lock = started.waits_for_lock(observer).await;
        (started, waits_for_lock)
    }

    /// Terminates another backend, and waits until it has exited.
    pub async fn terminate(&self, pid: i32) {
        self.run(&format!("SELECT pg_terminate_backend({pid})")).await;
        self.wait_for(&format!("SELECT count(*) = 0 FROM pg_stat_activity WHERE pid = {pid}")).await;
    }

    /// Turns `statement_timeout` off. Tries again if a short timeout cancels this statement, or even the next one.
    pub async fn reset_statement_timeout(&self) {
        for statement in ["SET statement_timeout = 0", "SELECT"] {
            while let Err(error) = self.try_rows(statement).await {
                assert_eq!(sqlstate(&error), "57014", "{}", describe(&error));
            }
        }
    }

    /// Repeats a query until it returns true. Panics after [`WAIT_TIMEOUT`].
    pub async fn wait_for(&self, condition: &str) {
        let mut pauses = Pauses::default();
        while self.one(condition).await != "t" {
            assert!(pauses.sleep().await, "never true: {condition}");
        }
    }
}

fn message(row: Row) -> Message {
    let mut row = row.into_iter();
    let mut next = || row.next().flatten();
    let mut text = || next().unwrap_or_default();
    Message {
        partition: text(),
        partition_id: text(),
        offset: text().parse().expect("offset"),
        id: text(),
        transaction_id: text(),
        payload: text(),
        lease: Some(text()).filter(|t| !t.is_empty()),
        attempt: text().parse().expect("delivery_attempt"),
    }
}

/// Returns the argument of `push_batch` for one message per transaction id. Each payload contains only that id.
pub fn batch(queue: &str, partition: &str, ids: &[&str]) -> String {
    let items: Vec<_> = ids
        .iter()
        .map(|id| {
            serde_json::json!({
                "queue": queue, "partition": partition, "payload": {"id": id}, "transactionId": id,
            })
        })
        .collect();
    quote(&serde_json::Value::Array(items).to_string())
}

/// SQL that runs in the background.
pub struct BackgroundCall {
    pid: i32,
    task: JoinHandle<Result<Vec<Row>, Error>>,
}

/// The condition for the row of `pg_locks` that marks a wait for the turn to change schedules.
pub const POLLS_FOR_TURN: &str = "(locktype, mode) = ('advisory', 'AccessShareLock')";

impl BackgroundCall {
    /// Waits until the call has ended or waits for a lock. Returns whether it waits for a lock.
    pub async fn waits_for_lock(&self, observer: &Session) -> bool {
        // Two queries in a row must see the same wait, because short waits end by themselves.
        let mut previous = String::new();
        let begun = Instant::now();
        while !self.task.is_finished() {
            let current = observer
                .one(&format!(
                    "SELECT string_agg(concat_ws(' ', locktype, mode, transactionid, objid, objsubid, waitstart), ',')
                       FROM pg_locks WHERE pid = {} AND (NOT granted OR {POLLS_FOR_TURN})",
                    self.pid
                ))
                .await;
            if !current.is_empty() && current == previous {
                return true;
            }
            previous = current;
            assert!(begun.elapsed() < WAIT_TIMEOUT, "the call neither ends nor waits for a lock");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        false
    }

    pub fn is_finished(&self) -> bool {
        self.task.is_finished()
    }

    /// Waits until the call has ended. Panics after [`WAIT_TIMEOUT`].
    pub async fn try_result(self) -> Result<Vec<Row>, Error> {
        tokio::time::timeout(WAIT_TIMEOUT, self.task).await.expect("the call does not end").expect("the call's task")
    }

    pub async fn result(self) -> Vec<Row> {
        self.try_result().await.unwrap_or_else(|e| panic!("{}", describe(&e)))
    }
}

/// Returns the SQLSTATE of an error. A lost connection has none, so the text is empty.
pub fn sqlstate(error: &Error) -> &str {
    error.code().map_or("", |code| code.code())
}

/// Returns SQLSTATE, message and detail of an error.
pub fn describe(error: &Error) -> String {
    match error.as_db_error() {
        Some(e) => format!("{} {} {}", e.code().code(), e.message(), e.detail().unwrap_or_default()),
        None => error.to_string(),
    }
}
