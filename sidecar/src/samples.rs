//! Caches the results of statistics queries for all clients.
//!
//! Dashboards and Prometheus request new figures every few seconds, but a query that reads many partitions can take
//! seconds. A slow query's result stays cached [`REUSE_FACTOR`] times as long as the query took. Caching thus limits
//! each slow query to a tenth of a CPU core in PostgreSQL, however many clients ask. Only an operator's change through
//! this sidecar ends that time early, because whoever has saved something expects to see it.

use crate::database::{Call, CallKind, Database, Param, Statement, sql_file};
use crate::error::CallError;
use crate::http::tenant::Tenant;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::OwnedMutexGuard;

/// Counts the stored messages of each queue, and the backlog of each consumer group.
pub const COUNTS: Statement = sql_file!("sample.sql");
/// Returns all queues, with the size of their stored messages.
pub const QUEUES: Statement = sql_file!("queues.sql");
/// Returns metrics of dead letters and scheduled messages, and the time since old data was last cleaned up.
pub const DLQ_METRICS: Statement = sql_file!("dlq_metrics.sql");
/// Returns the most recently written partitions. The parameter `$1` is the name of a queue, or NULL for all queues.
pub const LAST_WRITTEN: Statement = sql_file!("last_written.sql");
/// Returns the problems that need an operator's attention, and how far each consumer group is behind.
pub const STATUS: Statement = "SELECT queen.status(NULL)::text";
/// Returns the throughput and backlog of the queue `$1` and the consumer group `$2` for the last `$3` seconds. A NULL
/// queue means all queues, and a NULL group means the consumer group that is furthest behind.
pub const RECENT_HISTORY: Statement =
    "SELECT queen.history($1, $2, clock_timestamp() - $3::text::int * interval '1 second')::text";
/// Maximum number of partitions listed by `last_written.sql` and `lagging.sql`. If you change `MAX_PARTITIONS`, also
/// change its hard-coded value in `last_written.sql`, and the value plus 1 in `lagging.sql`.
pub const MAX_PARTITIONS: usize = 1000;

/// Timeout of statistics queries, which is generous because all clients share one run of a query.
pub const SAMPLE_TIMEOUT: Duration = Duration::from_secs(600);
const FAST_QUERY: Duration = Duration::from_millis(20);
const REUSE_FACTOR: u32 = 10;
/// Minimum time to cache the history of throughput and backlog, which changes only once a minute.
const HISTORY_REUSE_TIME: Duration = Duration::from_secs(20);
/// Maximum age of a cached query result, as a multiple of its refresh interval. Clients may get a stale query result
/// while it is being refreshed.
const MAX_AGE_FACTOR: u32 = 3;
/// Forgetting the used names only costs a fresh query.
const MAX_USED_NAMES: usize = 1 << 18;

/// A cache with the newest result of each query.
#[derive(Clone)]
pub struct Samples {
    database: Database,
    newest: Arc<Mutex<HashMap<Key, Arc<Newest>>>>,
    changes: Arc<Mutex<Changes>>,
}

/// When requests to this sidecar have last changed more than the counts of messages.
#[derive(Default)]
struct Changes {
    /// The last change of options, groups, schedules or dead letters, or of anything else that an operator decides.
    by_operator: HashMap<Tenant, Instant>,
    /// When a push or pop may last have created a queue or a consumer group.
    new_name: HashMap<Tenant, Instant>,
    /// Hashes of the names that pushes and pops have used. Only the first use can have created one.
    used_names: HashSet<u64>,
}

impl Changes {
    /// Returns the time of the last change that a result of `statement` must contain.
    fn to_show(&self, tenant: Tenant, statement: Statement) -> Option<Instant> {
        let by_operator = self.by_operator.get(&tenant).filter(|_| statement != RECENT_HISTORY);
        let new_name = self.new_name.get(&tenant).filter(|_| [COUNTS, QUEUES].contains(&statement));
        by_operator.max(new_name).copied()
    }
}

type Key = (Statement, Tenant, Vec<Option<String>>);

#[derive(Default)]
struct Newest {
    sample: Mutex<Option<Arc<Sample>>>,
    /// A lock held while this cache entry's query runs, so that the same query never runs twice at the same time.
    running: Arc<tokio::sync::Mutex<()>>,
}

/// The JSON result of a query, and the time at which the query ran.
#[derive(Debug)]
pub struct Sample {
    pub result: Value,
    began: Instant,
    reuse_time: Duration,
}

impl Sample {
    pub fn age_seconds(&self) -> u64 {
        self.began.elapsed().as_secs()
    }

    /// Returns the time until this cached result needs a refresh.
    pub fn time_left(&self) -> Duration {
        self.reuse_time.saturating_sub(self.began.elapsed())
    }

    fn is_old(&self) -> bool {
        self.began.elapsed() >= self.reuse_time * MAX_AGE_FACTOR
    }
}

/// Returns how long to cache a query's result, given how long the query took.
fn reuse_time(statement: Statement, took: Duration) -> Duration {
    let shortest = if statement == RECENT_HISTORY { HISTORY_REUSE_TIME } else { Duration::ZERO };
    if took < FAST_QUERY { shortest } else { shortest.max(took * REUSE_FACTOR) }
}

impl Samples {
    pub fn new(database: Database) -> Samples {
        Samples { database, newest: Arc::default(), changes: Arc::default() }
    }

    /// Notes that an operator's request may have changed something.
    pub fn note_change(&self, tenant: Tenant) {
        let mut changes = self.changes.lock();
        changes.by_operator.insert(tenant, Instant::now());
        changes.used_names.clear();
    }

    /// Notes the name of a queue, or of a queue and a group, that a push or pop creates if it is missing.
    pub fn note_name(&self, tenant: Tenant, name: impl Hash) {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((tenant, name));
        let mut changes = self.changes.lock();
        if changes.used_names.len() >= MAX_USED_NAMES {
            changes.used_names.clear();
        }
        if changes.used_names.insert(hash) {
            changes.new_name.insert(tenant, Instant::now());
        }
    }

    /// Like [`Samples::get`]. The result may have old counts, but shows what the tenant has created, changed and deleted
    /// through this sidecar.
    pub async fn get_with_changes(
        &self,
        tenant: Tenant,
        statement: Statement,
        params: &[Option<String>],
    ) -> Result<Arc<Sample>, CallError> {
        let changed = self.changes.lock().to_show(tenant, statement);
        self.get_since(changed, (statement, tenant, params.to_vec())).await
    }

    /// Returns the result of a query, from the cache if possible. Returns JSON `null` if the query finds nothing.
    pub async fn get(
        &self,
        tenant: Tenant,
        statement: Statement,
        params: &[Option<String>],
    ) -> Result<Arc<Sample>, CallError> {
        self.get_since(None, (statement, tenant, params.to_vec())).await
    }

    fn get_since(&self, changed: Option<Instant>, key: Key) -> BoxFuture<'_, Result<Arc<Sample>, CallError>> {
        Box::pin(self.reuse_or_run(changed, key))
    }

    async fn reuse_or_run(&self, changed: Option<Instant>, key: Key) -> Result<Arc<Sample>, CallError> {
        let asked = Instant::now();
        let newest = self.newest(&key);
        let cached = newest.sample.lock().clone();
        if let Some(sample) = cached.filter(|sample| !sample.is_old() && Some(sample.began) > changed) {
            if sample.began.elapsed() >= sample.reuse_time
                && let Ok(running) = newest.running.clone().try_lock_owned()
            {
                // Refresh the cache in the background, and give this client the stale result.
                tokio::spawn(self.clone().run(key, newest, running));
            }
            return Ok(sample);
        }
        let running = newest.running.clone().lock_owned().await;
        if let Some(sample) = newest.sample.lock().clone().filter(|sample| sample.began >= asked) {
            return Ok(sample);
        }
        // Run the query in a separate task, because this client may disconnect while other clients wait for the result.
        tokio::spawn(self.clone().run(key, newest, running)).await.map_err(|_| CallError::Lost)?
    }

    /// Returns the cache entry of a query. Evicts expired cache entries before adding a new one.
    fn newest(&self, key: &Key) -> Arc<Newest> {
        let mut all = self.newest.lock();
        if !all.contains_key(key) {
            all.retain(|_, newest| {
                Arc::strong_count(newest) > 1 || newest.sample.lock().as_ref().is_some_and(|sample| !sample.is_old())
            });
        }
        all.entry(key.clone()).or_default().clone()
    }

    async fn run(
        self,
        (statement, tenant, params): Key,
        newest: Arc<Newest>,
        _running: OwnedMutexGuard<()>,
    ) -> Result<Arc<Sample>, CallError> {
        let began = Instant::now();
        let params: Vec<Param<'_>> = params.iter().map(|param| param as Param<'_>).collect();
        let call = Call { timeout: SAMPLE_TIMEOUT, ..Call::new(CallKind::Expensive, tenant, statement, &params) };
        let text = self.database.call_with(call).await;
        let result = serde_json::from_str(&text?).map_err(|error| {
            tracing::error!(%error, "the database returned an unexpected result");
            CallError::Lost
        })?;
        let sample = Arc::new(Sample { result, began, reuse_time: reuse_time(statement, began.elapsed()) });
        *newest.sample.lock() = Some(sample.clone());
        Ok(sample)
    }
}
