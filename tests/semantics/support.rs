//! Helpers for the tests of this layer.
//!
//! Tests compare the result of a query as text: one line per row, columns separated by `|`, NULL as `~`.

use futures_util::future::BoxFuture;
pub use queen_core::defaults::Preset;
use queen_tests::session::WAIT_TIMEOUT;
pub use queen_tests::session::quote;
use queen_tests::sidecar_sql::acknowledge;
use queen_tests::{Client, Engine, SUPERUSER, shared_cluster};
use serde_json::{Value, json};
use tokio_postgres::SimpleQueryMessage;

pub const PRESETS: [Preset; 2] = [Preset::Recommended, Preset::QueenMq];

/// A session in a database of its own.
pub struct Db {
    pub name: String,
    pub client: Client,
}

/// The messages that one pop returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The transaction ids in order, separated by spaces.
    pub ids: String,
    /// Empty with `auto_ack`, and if no message was returned.
    pub lease: String,
    /// Of the first message.
    pub partition_id: String,
    /// Of the first message.
    pub attempt: i32,
    /// The names of the partitions in order, separated by spaces.
    pub partitions: String,
    pub group: String,
}

fn format_rows(rows: &[SimpleQueryMessage]) -> String {
    let mut lines = Vec::new();
    for message in rows {
        if let SimpleQueryMessage::Row(row) = message {
            let cells: Vec<&str> = (0..row.len()).map(|i| row.get(i).unwrap_or("~")).collect();
            lines.push(cells.join("|"));
        }
    }
    lines.join("\n")
}

impl Db {
    /// Time passes only in sleeps such as `pg_sleep`, so a test always comes before the end of a lease or a pause.
    pub async fn new() -> Self {
        Self::open(shared_cluster().database_with_stopped_clock()).await
    }

    /// For a test of groups that skip the stored messages.
    pub async fn with_groups_starting_at_the_end() -> Self {
        let name = shared_cluster().database_with_stopped_clock();
        shared_cluster()
            .psql(&name, &queen_tests::alter_database(&name, &[("queen.default_subscription_mode", "new")]));
        Self::open(name).await
    }

    /// For a test that sets the clock.
    pub async fn with_clock() -> (Self, queen_tests::clock::Clock) {
        let name = shared_cluster().fresh_database().await;
        let clock = queen_tests::clock::Clock::stop(shared_cluster(), &name);
        (Self::open(name).await, clock)
    }

    /// For a test in which a timeout or a budget must end while a call works, or in which sessions wait for each other.
    pub async fn with_real_clock() -> Self {
        Self::open(shared_cluster().fresh_database().await).await
    }

    async fn open(name: String) -> Self {
        Self { client: shared_cluster().client(&name).await, name }
    }

    /// Opens another session in the same database.
    pub async fn session(&self) -> Self {
        self.session_as(SUPERUSER).await
    }

    pub async fn session_as(&self, role: &str) -> Self {
        Self { name: self.name.clone(), client: shared_cluster().client_as(&self.name, role).await }
    }

    /// PostgreSQL's timeouts do not end while the clock stands, so a call that waits by mistake would do so for ever.
    fn query<'a>(&'a self, sql: &'a str) -> BoxFuture<'a, Result<Vec<SimpleQueryMessage>, tokio_postgres::Error>> {
        Box::pin(async move {
            let answer = tokio::time::timeout(3 * WAIT_TIMEOUT, self.client.simple_query(sql)).await;
            answer.unwrap_or_else(|_| panic!("this does not end: {sql:.200}"))
        })
    }

    /// Returns the result as text, see above. Panics if the query fails.
    pub async fn rows(&self, sql: &str) -> String {
        match self.query(sql).await {
            Ok(messages) => format_rows(&messages),
            Err(e) => panic!("{}\n{e:?}", sql.chars().take(2000).collect::<String>()),
        }
    }

    /// Returns the result as text, or the SQLSTATE of an error.
    pub async fn try_rows(&self, sql: &str) -> Result<String, String> {
        let messages = self.query(sql).await.map_err(|e| queen_tests::session::sqlstate(&e).to_owned())?;
        Ok(format_rows(&messages))
    }

    /// Runs SQL in a new session, and returns what psql writes to stderr: NOTICEs and errors.
    pub fn notices(&self, sql: &str) -> String {
        let output = shared_cluster().try_psql(&self.name, sql);
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    pub async fn run(&self, sql: &str) {
        self.rows(sql).await;
    }

    /// Returns SQLSTATE and message of the error. Panics if the SQL succeeds.
    pub async fn error(&self, sql: &str) -> (String, String) {
        match self.query(sql).await {
            Ok(messages) => panic!("no error from {sql}\n{}", format_rows(&messages)),
            Err(e) => {
                let e = e.as_db_error().unwrap_or_else(|| panic!("connection lost in {sql:.200}: {e}"));
                (e.code().code().to_owned(), e.message().to_owned())
            }
        }
    }

    /// Returns the SQLSTATE of the error. Panics if the SQL succeeds.
    pub async fn sqlstate(&self, sql: &str) -> String {
        self.error(sql).await.0
    }

    /// Pushes one message for each of these transaction ids, separated by spaces, in one call.
    pub async fn push(&self, queue: &str, ids: &str) {
        self.push_to(queue, "Default", ids).await;
    }

    /// Pushes messages only on the parallel engine. It does not hold later messages back while one is retried, so a
    /// test pushes them afterwards.
    pub async fn push_if_parallel(&self, queue: &str, ids: &str) {
        if Engine::current() == Some(Engine::Parallel) {
            self.push(queue, ids).await;
        }
    }

    pub async fn push_to(&self, queue: &str, partition: &str, ids: &str) {
        let ids: Vec<String> = ids.split_whitespace().map(quote).collect();
        let payloads: Vec<String> = (0..ids.len()).map(|n| format!("'{n}'")).collect();
        self.run(&format!(
            "SELECT queen.push_many({}, ARRAY[{}]::jsonb[], {}, ARRAY[{}])",
            quote(queue),
            payloads.join(","),
            quote(partition),
            ids.join(",")
        ))
        .await;
    }

    /// Calls `queen.pop` with these arguments, written as in SQL.
    pub async fn pop(&self, arguments: &str) -> Batch {
        self.pop_from(&format!("queen.pop({arguments})")).await
    }

    /// Returns the transaction ids that one pop gets from an ordered partition. A parallel partition needs several
    /// pops, because it delivers the messages of an expired lease one by one.
    pub async fn pop_all(&self, arguments: &str) -> String {
        let mut ids = self.pop(arguments).await.ids;
        while Engine::current() == Some(Engine::Parallel) {
            match self.pop(arguments).await.ids.as_str() {
                "" => break,
                more => ids = format!("{ids} {more}"),
            }
        }
        ids
    }

    /// Calls a function that pops, such as `queen.pop_matching('shop')`.
    pub async fn pop_from(&self, call: &str) -> Batch {
        let text = self
            .rows(&format!(
                "SELECT transaction_id, coalesce(lease_id::text, ''), partition_id, delivery_attempt, partition, consumer_group FROM {call}"
            ))
            .await;
        let rows: Vec<Vec<&str>> = text.lines().map(|l| l.split('|').collect()).collect();
        let first = |n: usize| rows.first().map_or(String::new(), |r| r[n].to_owned());
        let mut partitions: Vec<&str> = rows.iter().map(|r| r[4]).collect();
        partitions.dedup();
        for row in &rows {
            assert_eq!(row[1], rows[0][1], "all messages of a call have the same lease id");
        }
        Batch {
            ids: rows.iter().map(|r| r[0]).collect::<Vec<_>>().join(" "),
            lease: first(1),
            partition_id: first(2),
            attempt: first(3).parse().unwrap_or(0),
            partitions: partitions.join(" "),
            group: first(5),
        }
    }

    /// Acknowledges one message of a batch with its lease id. Returns the verdict, see [`verdict_columns`].
    pub async fn ack(&self, batch: &Batch, id: &str, status: &str) -> String {
        self.ack_with(batch, id, status, &batch.lease, "NULL").await
    }

    /// As [`Self::ack`], after completing each earlier message of the batch.
    pub async fn ack_through(&self, batch: &Batch, id: &str, status: &str) -> String {
        for earlier in batch.ids.split(' ').take_while(|earlier| *earlier != id) {
            self.ack(batch, earlier, "completed").await;
        }
        self.ack(batch, id, status).await
    }

    /// As [`Self::ack`], but as Queen MQ's routes do it: in an ordered partition, this settles the earlier messages too.
    pub async fn ack_as_queen_mq(&self, batch: &Batch, id: &str, status: &str) -> String {
        self.ack_all_as_queen_mq(batch, &[(id, status)]).await
    }

    /// As [`Self::ack_as_queen_mq`], but without a lease id.
    pub async fn ack_without_lease(&self, batch: &Batch, id: &str, status: &str) -> String {
        self.ack_as_queen_mq(&Batch { lease: String::new(), ..batch.clone() }, id, status).await
    }

    /// As [`Self::ack`], with another lease id and an error, written as in SQL.
    pub async fn ack_with(&self, batch: &Batch, id: &str, status: &str, lease: &str, error: &str) -> String {
        self.rows(&format!(
            "SELECT {} FROM queen.ack({}, {}, {}, {}, {}::uuid, {error}) a",
            verdict_columns("a"),
            quote(&batch.partition_id),
            quote(id),
            quote(status),
            quote(&batch.group),
            quote(lease),
        ))
        .await
    }

    /// Acknowledges several messages of a batch in one `ack_batch`. Returns one verdict per line.
    pub async fn ack_all(&self, batch: &Batch, items: &[(&str, &str)]) -> String {
        self.rows(&format!(
            "SELECT {} FROM queen.ack_batch({}, {}) a",
            verdict_columns("a"),
            quote(&ack_items(batch, items)),
            quote(&batch.group)
        ))
        .await
    }

    /// As [`Self::ack_all`], with `ack_many_json`.
    pub async fn ack_all_as_queen_mq(&self, batch: &Batch, items: &[(&str, &str)]) -> String {
        self.verdicts_as_queen_mq(&ack_items(batch, items), &batch.group).await
    }

    /// Calls `ack_many_json` with these items. Returns one verdict per line.
    pub async fn verdicts_as_queen_mq(&self, items: &str, group: &str) -> String {
        self.rows(&format!(
            r#"SELECT {} FROM json_to_recordset({})
                   a (success bool, error text, "leaseReleased" bool, dlq bool, dropped bool, noop bool),
                   LATERAL (SELECT a."leaseReleased" AS lease_released) renamed"#,
            verdict_columns("a"),
            acknowledge(items, group)
        ))
        .await
    }

    /// Lets every lease and every pause of a parallel partition end now, and makes its messages available again.
    pub async fn expire_leases(&self) {
        self.run(
            "DO $$
             DECLARE c record; t timestamptz;
             BEGIN
               FOR c IN SELECT gid, pid, seq, expires_at FROM queen.cursor WHERE expires_at > clock_timestamp() LOOP
                 t := clock_timestamp();
                 UPDATE queen.ready SET due_at = t WHERE gid = c.gid AND pid = c.pid AND due_at = c.expires_at;
                 UPDATE queen.cursor SET expires_at = t WHERE gid = c.gid AND pid = c.pid AND seq = c.seq;
               END LOOP;
               t := clock_timestamp();
               UPDATE queen.ready SET due_at = t WHERE due_at > t AND pid IN (SELECT pid FROM queen.delivery);
               UPDATE queen.delivery SET due_at = t;
             END $$",
        )
        .await;
    }

    /// Makes all stored messages of a queue older by this many seconds.
    pub async fn age(&self, queue: &str, seconds: i32) {
        self.run(&format!(
            "UPDATE queen.segment s SET created_at = s.created_at - make_interval(secs => {seconds})
               FROM queen.partition p JOIN queen.queue q USING (qid) WHERE p.pid = s.pid AND q.name = {};
             DELETE FROM queen.queue_summary",
            quote(queue)
        ))
        .await;
    }

    pub async fn configure(&self, queue: &str, options: &str) {
        self.run(&format!("SELECT queen.configure({}, {})", quote(queue), quote(options))).await;
    }

    /// Creates a queue as Queen MQ's routes do, but with the test's engine.
    pub async fn create_as_queen_mq(&self, queue: &str) {
        let options = Engine::current().map_or(json!({}), |engine| json!({"parallel": engine.option()}));
        self.run(&format!("SELECT queen.configure_json({}, '{options}')", quote(queue))).await;
    }

    /// Creates a queue with this preset. The database must not have called `use_defaults`.
    pub async fn create(&self, queue: &str, preset: Preset) {
        match preset {
            Preset::Recommended => self.configure(queue, "{}").await,
            Preset::QueenMq => self.create_as_queen_mq(queue).await,
        }
    }

    /// Writes these keys into the stored options of a queue, as a release up to 0.8.0 would have. The row loses its own
    /// `jobSetup`.
    pub async fn store_old_options(&self, queue: &str, options: Value) {
        let old = format!("(options::jsonb - 'jobSetup') || {}", quote(&options.to_string()));
        self.run(&format!("UPDATE queen.queue SET options = {old} WHERE name = {}", quote(queue))).await;
    }

    /// Creates the row that SQL has left up to 0.8.0 in a database without `use_defaults`, with these keys changed.
    pub async fn create_old_queue(&self, queue: &str, mut options: Value) {
        self.create_as_queen_mq(queue).await;
        for (name, value) in [("retryBackoff", "exponential"), ("parallel", "default")] {
            options.as_object_mut().expect("options").entry(name).or_insert(value.into());
        }
        self.store_old_options(queue, options).await;
    }

    /// Returns the values of some options of a queue. Their names are separated by spaces.
    pub async fn options(&self, queue: &str, names: &str) -> String {
        let columns = Vec::from_iter(names.split(' ').map(|name| format!("options ->> '{name}'"))).join(", ");
        self.rows(&format!("SELECT {columns} FROM queen.queues WHERE queue = {}", quote(queue))).await
    }

    /// Creates or changes a queue, so that failed messages are delivered again without a pause.
    pub async fn retry_at_once(&self, queue: &str) {
        self.configure(queue, r#"{"retryBackoff": "none"}"#).await;
    }

    /// Returns the transaction ids of all stored messages of a queue, by partition and offset.
    pub async fn stored_ids(&self, queue: &str) -> String {
        self.rows(&format!(
            "SELECT string_agg(r.transaction_id, ' ' ORDER BY p.partition, r.\"offset\")
               FROM queen.partitions p CROSS JOIN queen.read(p.partition_id, 0, 1000000) r WHERE p.queue = {}",
            quote(queue)
        ))
        .await
        .replace('~', "")
    }

    /// Returns the offsets that the lookup table `transaction_id` lists for a transaction id. Tests cannot count all rows
    /// of that table, because a push that commits slowly adds a second row for its message id.
    pub async fn offsets_listed_for(&self, transaction_id: &str) -> String {
        let hash = queen_core::segment::transaction_hash(transaction_id) as i64;
        self.rows(&format!("SELECT at_offset FROM queen.transaction_id WHERE hash = {hash} ORDER BY 1")).await
    }

    /// Returns the group's cursor in each partition: last committed offset, retry counter, whether a lease exists.
    /// In a parallel partition, the first two describe the oldest message that is not settled.
    pub async fn cursor(&self, queue: &str, group: &str) -> String {
        self.rows(&format!(
            "WITH c AS (
               SELECT gid, pid, seq, committed, retries, lease_id IS NOT NULL AS leased FROM queen.cursor
               UNION ALL
               SELECT gid, pid, seq, coalesce(d.first - 1, upto), coalesce(d.failures[1], 0), d.leases > 0
                 FROM queen.parallel_cursor p, LATERAL (
                   SELECT min(first_offset) AS first, array_agg(failures ORDER BY first_offset) AS failures,
                          count(lease_id) AS leases
                     FROM queen.delivery WHERE gid = p.gid AND pid = p.pid) d)
             SELECT DISTINCT ON (c.pid) c.committed, c.retries, c.leased
               FROM c JOIN queen.subscription s USING (gid) JOIN queen.queue q ON q.qid = s.qid
              WHERE q.name = {} AND s.name = {} ORDER BY c.pid, c.seq DESC",
            quote(queue),
            quote(group)
        ))
        .await
    }

    pub async fn partition_id(&self, queue: &str, partition: &str) -> String {
        self.rows(&format!(
            "SELECT partition_id FROM queen.partitions WHERE queue = {} AND partition = {}",
            quote(queue),
            quote(partition)
        ))
        .await
    }

    /// Checks that `queen.verify` finds no problem in the stored data.
    pub async fn verify(&self) {
        assert_eq!(self.rows("SELECT * FROM queen.verify()").await, "");
    }
}

/// Returns the messages in the response of `pop_json` and similar functions. Values that the response contains once per
/// batch or segment are copied into each message.
pub fn messages(text: &str) -> Vec<Value> {
    let response: Value = serde_json::from_str(text).unwrap_or_else(|e| panic!("{e} in {text:.2000}"));
    let list = |value: &Value, key: &str| value[key].as_array().cloned().unwrap_or_default();
    let mut found = Vec::new();
    for batch in list(&response, "batches") {
        for segment in list(&batch, "segments") {
            for (n, mut message) in list(&segment, "messages").into_iter().enumerate() {
                message["leaseId"] = response["leaseId"].clone();
                for key in ["queue", "partition", "partitionId", "consumerGroup", "deliveryAttempt"] {
                    message[key] = batch[key].clone();
                }
                message["createdAt"] = segment["createdAt"].clone();
                message["offset"] = (segment["offset"].as_i64().unwrap_or_default() + n as i64).into();
                if message["transactionId"].is_null() {
                    message["transactionId"] = message["id"].clone();
                }
                found.push(message);
            }
        }
    }
    found
}

/// Returns an SQL expression for the verdict of an `ack_result`: `ok` or `no: <error>`, followed by the flags that are
/// set.
pub fn verdict_columns(alias: &str) -> String {
    format!(
        "CASE WHEN {alias}.success THEN concat_ws(' ', 'ok', CASE WHEN lease_released THEN 'released' END,
             CASE WHEN {alias}.dlq THEN 'dlq' END, CASE WHEN dropped THEN 'dropped' END, CASE WHEN noop THEN 'noop' END,
             'error: ' || {alias}.error)
         ELSE concat_ws(' ', 'no: ' || {alias}.error, CASE WHEN lease_released THEN 'released' END,
             CASE WHEN {alias}.dlq THEN 'dlq' END, CASE WHEN dropped THEN 'dropped' END, CASE WHEN noop THEN 'noop' END) END"
    )
}

/// Returns the JSON argument of `ack_batch` for these pairs of transaction id and status.
pub fn ack_items(batch: &Batch, items: &[(&str, &str)]) -> String {
    let items: Vec<Value> = items
        .iter()
        .map(|(id, status)| {
            json!({"transactionId": id, "partitionId": batch.partition_id,
                               "leaseId": batch.lease, "status": status})
        })
        .collect();
    Value::Array(items).to_string()
}

/// Returns a table `j` with the jobs that `list_jobs` has in this state.
pub fn jobs(state: &str) -> String {
    format!(
        r#"json_to_recordset(queen.list_jobs('{{"state": "{state}"}}') -> 'jobs') j (
               "group" text, partition text, "offset" bigint, "messageId" uuid, "transactionId" text, "jobType" text,
               attempt int, error text, traceback text, worker text, "dueAt" timestamptz, "runningSince" timestamptz)"#
    )
}

/// A subquery with a row for each leased batch of an ordered partition, and each leased range of a parallel one.
pub const LEASES: &str = "(SELECT gid, lease_id, expires_at FROM queen.cursor WHERE lease_id IS NOT NULL
                           UNION ALL SELECT gid, lease_id, due_at FROM queen.delivery WHERE lease_id IS NOT NULL)";

// Verdicts of refused acknowledgments.
pub const INVALID_LEASE: &str = "no: invalid or expired lease";
pub const ALREADY_COMMITTED: &str = "no: already committed: the cursor moved past this message before this ack";
pub const UNRESOLVABLE: &str = "no: unresolvable: transaction not in the ack window (hash purged or never pushed); if leased, the message redelivers";
pub const NO_LEASE: &str = "no: no leased batch";

/// Pushes message `a` to queue `q` and files it as a dead letter of a group. Returns the dead letter's id.
pub async fn push_and_file_dead_letter(db: &Db, group: &str) -> String {
    db.push("q", "a").await;
    file_dead_letter(db, group).await
}

/// Files message `a` of queue `q`, which must exist, as a dead letter of a group. Returns the dead letter's id.
pub async fn file_dead_letter(db: &Db, group: &str) -> String {
    let batch = db.pop(&format!("'q', '{group}', subscription_mode => 'all'")).await;
    assert_eq!(db.ack_with(&batch, "a", "dlq", &batch.lease, "'boom'").await, "ok released dlq");
    db.rows(&format!("SELECT id FROM queen.dlq(consumer_group => '{group}')")).await
}

/// Moves a dead letter into a queue and returns the result. The arguments are written as in SQL.
pub async fn move_dead_letter(db: &Db, arguments: &str) -> Value {
    serde_json::from_str(&db.rows(&format!("SELECT queen.dlq_move_v1({arguments})")).await).unwrap()
}
