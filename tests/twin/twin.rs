//! The two queues, and how their results are compared. A job's payload is the id of an order.

use queen_tests::Cluster;
use queen_tests::session::{BackgroundCall, Session, sqlstate};
use std::fmt::Debug;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Table,
    Parallel,
    Ordered,
}

pub const KINDS: [Kind; 3] = [Kind::Table, Kind::Parallel, Kind::Ordered];

/// A database with the table `orders`, and an empty queue of one kind.
pub struct Twin<'a> {
    pub kind: Kind,
    pub cluster: &'a Cluster,
    pub database: String,
    /// Its commits wait for no standby.
    pub admin: Session,
}

impl<'a> Twin<'a> {
    pub async fn new(cluster: &'a Cluster, kind: Kind) -> Self {
        let database = cluster.fresh_database().await;
        let admin = Session::open(cluster, &database).await;
        admin.run("SET synchronous_commit = local; CREATE TABLE orders (id int PRIMARY KEY)").await;
        let twin = Self { kind, cluster, database, admin };
        let parallel = if kind == Kind::Parallel { "all" } else { "none" };
        twin.admin
            .run(&twin.choose(
                "CREATE TABLE job (id bigserial PRIMARY KEY, key text UNIQUE, payload jsonb, state text DEFAULT 'waiting')",
                format!(
                    r#"SELECT queen.configure('q', '{{"parallel": "{parallel}"}}'); SELECT queen.pop('q');
                       SELECT queen.push('q', '0'), queen.flush(); SELECT queen.pop('q', auto_ack => true)"#
                ),
            ))
            .await;
        twin
    }

    pub async fn session(&self) -> Session {
        Session::open(self.cluster, &self.database).await
    }

    pub fn choose(&self, table: impl Into<String>, queen: impl Into<String>) -> String {
        if self.kind == Kind::Table { table.into() } else { queen.into() }
    }

    /// The table that stores the jobs.
    pub fn table(&self) -> String {
        self.choose("job", "queen.segment")
    }

    pub fn push(&self, order: i32) -> String {
        self.choose(
            format!("INSERT INTO job (payload) VALUES ('{order}')"),
            format!("SELECT queen.push('q', '{order}')"),
        )
    }

    pub fn order_and_push(&self, order: i32) -> String {
        format!("INSERT INTO orders VALUES ({order}); {}", self.push(order))
    }

    /// Answers `queued` or `duplicate`. Like queen, the table's statement returns the original's row.
    pub fn push_once(&self, order: i32) -> String {
        self.choose(
            format!(
                "INSERT INTO job (key, payload) VALUES ('{order}', '{order}') ON CONFLICT (key) DO UPDATE SET key = excluded.key
                 RETURNING CASE WHEN xmax = 0 THEN 'queued' ELSE 'duplicate' END"
            ),
            format!("SELECT status FROM queen.push('q', '{order}', transaction_id => '{order}')"),
        )
    }

    /// Takes at most `limit` jobs for good, and returns the orders that it sees for them, or `?`.
    pub fn take_with_orders(&self, limit: &str) -> String {
        let take = self.choose(
            format!(
                "UPDATE job SET state = 'done' WHERE id IN (
                     SELECT id FROM job WHERE state = 'waiting' ORDER BY id LIMIT {limit} FOR UPDATE SKIP LOCKED)
                 RETURNING payload"
            ),
            format!("SELECT payload FROM queen.pop('q', batch => {limit}, auto_ack => true)"),
        );
        format!(
            "WITH taken AS ({take}) SELECT string_agg(coalesce(o.id::text, '?'), ' ' ORDER BY t.payload)
               FROM taken t LEFT JOIN orders o ON o.id = t.payload::int"
        )
    }

    /// Returns the payloads of all jobs that were ever stored.
    pub async fn stored(&self, session: &Session) -> String {
        let jobs = self.choose("job", "queen.messages('q')");
        session
            .one(&format!("SELECT string_agg(payload::text, ' ' ORDER BY payload) FROM {jobs} WHERE payload <> '0'"))
            .await
    }

    /// Waits until a call has ended or waits for something. Returns `ended`, `lock`, or another wait event.
    pub async fn state_of(&self, session: &Session, call: &BackgroundCall) -> String {
        let sql = format!(
            "SELECT CASE wait_event_type WHEN 'Lock' THEN 'lock' WHEN 'IPC' THEN wait_event WHEN 'Extension' THEN 'queen' END
               FROM pg_stat_activity WHERE pid = {}",
            session.pid
        );
        while !call.is_finished() {
            let state = self.admin.one(&sql).await;
            if ["lock", "SyncRep", "queen"].contains(&state.as_str()) {
                return state;
            }
        }
        "ended".to_owned()
    }
}

/// Returns `ok`, or the SQLSTATE of the call's error. A terminated session may lose its connection before the report.
pub async fn outcome(call: BackgroundCall) -> String {
    match call.try_result().await {
        Ok(_) => "ok".to_owned(),
        Err(error) if sqlstate(&error).is_empty() => "57P01".to_owned(),
        Err(error) => sqlstate(&error).to_owned(),
    }
}

/// Checks that the table and both kinds of partition give the expected result.
pub async fn same<T: PartialEq<E> + Debug, E: Debug>(
    cluster: &Cluster,
    expected: E,
    scenario: impl AsyncFn(Twin<'_>) -> T,
) {
    for kind in KINDS {
        let result = scenario(Twin::new(cluster, kind).await).await;
        assert!(result == expected, "{kind:?} gives {result:?} instead of {expected:?}");
    }
}

/// Checks a known difference. `expected` has the results in the order of [`KINDS`], and `words` stand in the manual.
pub async fn differs(cluster: &Cluster, expected: [&str; 3], words: &str, scenario: impl AsyncFn(Twin<'_>) -> String) {
    let manual = include_str!("../../docs/guarantees.md").split_whitespace().collect::<Vec<_>>().join(" ");
    let (_, differences) = manual.split_once("## Differences from a job table").expect("the section of the manual");
    assert!(differences.contains(words), "docs/guarantees.md does not list the difference \"{words}\"");
    for (kind, expected) in KINDS.into_iter().zip(expected) {
        assert_eq!(scenario(Twin::new(cluster, kind).await).await, expected, "{kind:?}");
    }
}

/// Starts a cluster whose synchronous standby is away. Only sessions that set `synchronous_commit` to `on` wait for it.
pub fn without_its_standby() -> Cluster {
    let settings = [("synchronous_standby_names", "nobody"), ("synchronous_commit", "local")];
    Cluster::start_with(&[settings[0], settings[1], queen_tests::NO_BACKGROUND_WORKER])
}
