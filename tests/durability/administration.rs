//! Runs an administrator's commands in random order while messages flow. No message may be lost or settled twice.
//!
//! `QUEEN_ADMINISTRATION_SECONDS` sets the duration (40 by default). `QUEEN_ADMINISTRATION_SEED` repeats an order of
//! commands. `make test-long` runs that test.

use queen_tests::session::{Session, describe, sqlstate};
use queen_tests::{Cluster, report_missing_program};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio_postgres::Error;

const PRODUCERS: usize = 4;
const CONSUMERS: usize = 3;
/// Short, so that the messages of a consumer whose connection was cut are soon delivered again.
const LEASE_SECONDS: u32 = 3;
/// How long the consumers may take to settle the remaining messages after the last command.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(120);
const NO_REPACK: &str = "This PostgreSQL has no pg_repack.";

/// Tables that pushes, pops and acks write to, each with one of its indexes and a column of that index.
const TABLES: [(&str, &str, &str); 8] = [
    ("queue", "queue_pkey", "qid"),
    ("partition", "partition_qid_name_key", "name"),
    ("segment", "segment_pkey", "pid"),
    ("transaction_id", "transaction_id_pid_hash_idx", "hash"),
    ("subscription", "subscription_pkey", "gid"),
    ("cursor", "cursor_pkey", "seq"),
    ("cursor", "cursor_indexed_lease_id_idx", "lease_id"),
    ("ready", "ready_gid_due_at_pid_idx", "pid"),
];

/// The commands run one at a time. `{table}`, `{index}` and `{column}` come from a random row of `TABLES`, and
/// `{space}` is a tablespace.
const STATEMENTS: &[&str] = &[
    "VACUUM queen.{table}",
    "VACUUM (FULL, ANALYZE) queen.{table}",
    "VACUUM (FREEZE, TRUNCATE) queen.{table}",
    "ANALYZE",
    "CLUSTER queen.{table} USING {index}",
    "REINDEX INDEX queen.{index}",
    "REINDEX INDEX CONCURRENTLY queen.{index}",
    "REINDEX (TABLESPACE {space}) INDEX queen.{index}",
    "REINDEX (TABLESPACE {space}) TABLE CONCURRENTLY queen.{table}",
    "REINDEX SCHEMA queen",
    "REINDEX SCHEMA CONCURRENTLY queen",
    "ALTER INDEX queen.{index} SET TABLESPACE {space}",
    "ALTER INDEX queen.{index} SET TABLESPACE {space}",
    "ALTER INDEX ALL IN TABLESPACE pg_default SET TABLESPACE fast",
    "ALTER INDEX ALL IN TABLESPACE fast SET TABLESPACE pg_default",
    "ALTER TABLE queen.{table} SET TABLESPACE {space}",
    "ALTER TABLE ALL IN TABLESPACE fast SET TABLESPACE pg_default",
    // In one transaction, so that no crash finds the table unlogged.
    "ALTER TABLE queen.{table} SET UNLOGGED; ALTER TABLE queen.{table} SET LOGGED",
    "ALTER TABLE queen.{table} SET (fillfactor = 70)",
    "ALTER TABLE queen.{table} ADD COLUMN note text",
    "ALTER TABLE queen.{table} DROP COLUMN IF EXISTS note",
    "CREATE INDEX CONCURRENTLY ON queen.{table} USING hash ({column})",
    "CREATE INDEX ON queen.{table} ({column}) WHERE {column} IS NOT NULL",
    "TRUNCATE queen.{table}",
    "SELECT queen.maintain()",
    "CHECKPOINT",
    "CREATE PUBLICATION everything FOR ALL TABLES",
    "DROP PUBLICATION IF EXISTS everything",
    "SELECT count(*) FROM pg_logical_slot_get_changes('audit', NULL, NULL)",
    "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM queen.queues; SELECT pg_sleep(1); COMMIT",
    "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()",
    "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()",
];

/// SQLSTATEs that the commands may cause in concurrent calls: connection lost (none, 57P…), cancelled, deadlock, lock
/// timeout.
const EXPECTED_ERRORS: [&str; 7] = ["", "57P01", "57P02", "57P03", "57014", "40P01", "55P03"];

/// The results of the clients' calls, by transaction id.
#[derive(Default)]
struct Tally {
    pushed: HashSet<String>,
    delivered: HashSet<String>,
    /// How often each message was acknowledged successfully.
    settled: HashMap<String, u32>,
    unexpected_errors: Vec<String>,
}

struct Traffic {
    cluster: Cluster,
    database: String,
    producing: AtomicBool,
    consuming: AtomicBool,
    errors: AtomicUsize,
    tally: Mutex<Tally>,
}

impl Traffic {
    fn tally(&self) -> std::sync::MutexGuard<'_, Tally> {
        self.tally.lock().expect("the tally")
    }

    /// Returns the session. Opens a new one if there is none.
    async fn session(&self, session: &mut Option<Session>) -> Session {
        loop {
            if let Some(session) = session {
                return session.clone();
            }
            match Session::try_open(&self.cluster, &self.database).await {
                Ok(opened) => *session = Some(opened),
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    }

    /// Counts a failed call, and forgets the session if its connection was lost.
    fn record_error(&self, error: &Error, session: &mut Option<Session>) {
        self.errors.fetch_add(1, Relaxed);
        if !EXPECTED_ERRORS.contains(&sqlstate(error)) {
            self.tally().unexpected_errors.push(describe(error));
        }
        if error.is_closed() || sqlstate(error).is_empty() || sqlstate(error).starts_with("57P") {
            *session = None;
        }
    }

    /// Pushes one message at a time. Repeats each push with the same transaction id until it succeeds.
    async fn produce(self: Arc<Self>, n: usize) {
        let mut session = None;
        for i in 0.. {
            if !self.producing.load(Relaxed) {
                return;
            }
            let id = format!("{n}-{i}");
            let push = format!("SELECT queen.push('orders', '{{}}', 'p{n}', '{id}')");
            while let Err(error) = self.session(&mut session).await.try_rows(&push).await {
                self.record_error(&error, &mut session);
            }
            self.tally().pushed.insert(id);
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    async fn consume(self: Arc<Self>) {
        let pop = format!("'orders', 'g', 50, lease_seconds => {LEASE_SECONDS}, subscription_mode => 'all'");
        let mut session = None;
        while self.consuming.load(Relaxed) {
            let batch = match self.session(&mut session).await.try_pop(&pop).await {
                Ok(batch) => batch,
                Err(error) => {
                    self.record_error(&error, &mut session);
                    continue;
                }
            };
            self.tally().delivered.extend(batch.iter().map(|m| m.transaction_id.clone()));
            let Some(lease) = batch.first().and_then(|m| m.lease.clone()) else {
                tokio::time::sleep(Duration::from_millis(20)).await;
                continue;
            };
            let ack = format!("SELECT queen.ack_lease('{lease}')");
            match self.session(&mut session).await.try_rows(&ack).await {
                Ok(rows) if rows[0][0].as_deref() != Some("0") => {
                    let mut tally = self.tally();
                    for message in batch {
                        *tally.settled.entry(message.transaction_id).or_default() += 1;
                    }
                }
                Ok(_) => {}
                Err(error) => self.record_error(&error, &mut session),
            }
        }
    }
}

/// A pseudorandom generator. Its numbers depend only on the seed.
struct Random(u64);

impl Random {
    fn below(&mut self, n: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % n as u64) as usize
    }
}

fn environment_number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap_or_else(|_| panic!("{name} is not a number")))
}

/// Runs random commands until `end`. Returns how often each one succeeded and failed.
async fn administer(traffic: &Traffic, random: &mut Random, end: Instant) -> BTreeMap<String, [usize; 2]> {
    let mut counts: BTreeMap<String, [usize; 2]> = BTreeMap::new();
    let has_repack = traffic.cluster.has_program("pg_repack");
    let mut session = None;
    while Instant::now() < end {
        let (table, index, column) = TABLES[random.below(TABLES.len())];
        let space = ["pg_default", "fast"][random.below(2)];
        let (name, succeeded) = match random.below(STATEMENTS.len() + 5) {
            0 => {
                tokio::task::block_in_place(|| traffic.cluster.stop_immediate());
                tokio::task::block_in_place(|| traffic.cluster.restart());
                ("immediate stop", true)
            }
            1 => {
                tokio::task::block_in_place(|| traffic.cluster.restart());
                ("restart", true)
            }
            n @ 2..=4 if has_repack => {
                let table = format!("--table=queen.{table}");
                let options = [vec![table.as_str()], vec![table.as_str(), "--only-indexes"], vec![]][n - 2].clone();
                let output = tokio::task::block_in_place(|| traffic.cluster.pg_repack(&traffic.database, &options));
                if !output.status.success() {
                    eprintln!("pg_repack {options:?}: {}", String::from_utf8_lossy(&output.stderr));
                    // Remove the triggers and tables of the failed run, because they prevent the next one.
                    let reinstall = "DROP EXTENSION IF EXISTS pg_repack CASCADE; CREATE EXTENSION pg_repack";
                    // The last restart may have closed the session. Then repeat this in a new one.
                    while let Err(error) = traffic.session(&mut session).await.try_rows(reinstall).await {
                        traffic.record_error(&error, &mut session);
                    }
                }
                (["pg_repack --table", "pg_repack --only-indexes", "pg_repack"][n - 2], output.status.success())
            }
            2..=4 => continue,
            n => {
                let statement = STATEMENTS[n - 5];
                let sql = statement
                    .replace("{table}", table)
                    .replace("{index}", index)
                    .replace("{column}", column)
                    .replace("{space}", space);
                let outcome = traffic.session(&mut session).await.try_rows(&sql).await;
                if let Err(error) = &outcome {
                    eprintln!("{sql}: {}", describe(error));
                    if sqlstate(error).is_empty() || error.is_closed() {
                        session = None;
                    }
                }
                assert!(outcome.is_err() || !sql.starts_with("TRUNCATE"), "{sql} was not rejected");
                (statement, outcome.is_ok())
            }
        };
        counts.entry(name.to_owned()).or_default()[usize::from(!succeeded)] += 1;
    }
    counts
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_message_is_lost_or_settled_twice_while_the_database_is_administered() {
    let seconds = environment_number("QUEEN_ADMINISTRATION_SECONDS").unwrap_or(40);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_nanos() as u64;
    let seed = environment_number("QUEEN_ADMINISTRATION_SEED").unwrap_or(now) | 1;
    eprintln!("QUEEN_ADMINISTRATION_SEED={seed}");

    let cluster = Cluster::start_with(&[
        ("fsync", "on"),
        ("wal_level", "logical"),
        ("allow_in_place_tablespaces", "on"),
        ("deadlock_timeout", "100ms"),
    ]);
    let database = cluster.fresh_database().await;
    let admin = Session::open(&cluster, &database).await;
    admin.run("CREATE TABLESPACE fast LOCATION ''").await;
    admin.run("CREATE EXTENSION amcheck").await;
    admin.run("SELECT pg_create_logical_replication_slot('audit', 'test_decoding')").await;
    if cluster.has_program("pg_repack") {
        admin.run("CREATE EXTENSION pg_repack").await;
    } else {
        report_missing_program(NO_REPACK);
    }
    let traffic = Arc::new(Traffic {
        cluster,
        database,
        producing: AtomicBool::new(true),
        consuming: AtomicBool::new(true),
        errors: AtomicUsize::new(0),
        tally: Mutex::default(),
    });
    let producers: Vec<_> = (0..PRODUCERS).map(|n| tokio::spawn(traffic.clone().produce(n))).collect();
    let consumers: Vec<_> = (0..CONSUMERS).map(|_| tokio::spawn(traffic.clone().consume())).collect();

    let end = Instant::now() + Duration::from_secs(seconds);
    let counts = administer(&traffic, &mut Random(seed), end).await;
    traffic.producing.store(false, Relaxed);
    for producer in producers {
        producer.await.expect("a producer");
    }
    let session = Session::open(&traffic.cluster, &traffic.database).await;
    let begun = Instant::now();
    let unsettled = "SELECT coalesce(sum(pending + processing), 0) FROM queen.consumer_groups";
    while begun.elapsed() < DRAIN_TIMEOUT && session.number(unsettled).await > 0 {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    traffic.consuming.store(false, Relaxed);
    for consumer in consumers {
        consumer.await.expect("a consumer");
    }

    for (command, [succeeded, failed]) in &counts {
        eprintln!("{succeeded:5} succeeded {failed:5} failed  {command}");
    }
    let (pushed, lost, settled_twice, unexpected_errors) = {
        let tally = traffic.tally();
        let settled_twice = tally.settled.values().filter(|times| **times > 1).count();
        let lost = tally.pushed.difference(&tally.delivered).count();
        (tally.pushed.len(), lost, settled_twice, tally.unexpected_errors.clone())
    };
    let errors = traffic.errors.load(Relaxed);
    eprintln!("messages: {pushed} pushed, {lost} lost, {settled_twice} settled twice; failed calls: {errors}");
    // `verify` reports added columns.
    for (table, ..) in TABLES {
        session.run(&format!("ALTER TABLE queen.{table} DROP COLUMN IF EXISTS note")).await;
    }
    session.check_storage().await;
    assert_eq!(unexpected_errors, Vec::<String>::new());
    assert!(pushed > 0);
    assert_eq!((lost, settled_twice), (0, 0));
    assert_eq!(session.number(unsettled).await, 0, "the consumers did not settle all messages");
    assert_eq!(session.stored_ids("orders").await.values().map(Vec::len).sum::<usize>(), pushed);
}

#[tokio::test(flavor = "multi_thread")]
async fn pg_repack_keeps_messages_and_positions() {
    // pg_repack waits for the transactions of other sessions, so it gets a cluster of its own.
    let cluster = Cluster::start();
    if !cluster.has_program("pg_repack") {
        return report_missing_program(NO_REPACK);
    }
    let database = cluster.fresh_database().await;
    let session = Session::open(&cluster, &database).await;
    session.run("CREATE EXTENSION pg_repack; CREATE EXTENSION amcheck").await;
    session.run("SELECT queen.push('orders', to_jsonb(n), 'p', n::text) FROM generate_series(1, 4) n").await;
    let pop = "SELECT string_agg(transaction_id, ' ') \
               FROM queen.pop('orders', 'g', 2, auto_ack => true, subscription_mode => 'all')";
    assert_eq!(session.one(pop).await, "1 2");

    let file = "SELECT pg_relation_filenode('queen.segment')::text";
    let file_before = session.one(file).await;
    let output = cluster.pg_repack(&database, &["--schema=queen"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_ne!(session.one(file).await, file_before, "pg_repack has rewritten the table");

    session.run("SELECT queen.push('orders', '5', 'p', '5')").await;
    assert_eq!(session.one(pop).await, "3 4");
    assert_eq!(session.one(pop).await, "5");
    session.check_storage().await;
}
