//! Calls PostgreSQL through a pool of connections.
//!
//! Each database call runs in its own transaction, and sets parameters such as `queen.tenant` only for that
//! transaction. In transaction mode, PgBouncer supports prepared statements only from version 1.21, with
//! `max_prepared_statements` above 0. For a PgBouncer before 1.21, set `QUEEN_PREPARED_STATEMENTS=false`.
//!
//! Functions with many callers return a [`BoxFuture`]. The compiler would otherwise check their nested futures again for
//! each route.

mod active_connection;
mod connection;
pub mod dead_letter_actions;
pub mod dead_letter_export;
pub mod dead_letters;
mod deadline;
pub mod errors;
pub mod gaps;
mod health;
pub mod lock_waits;
mod param;
mod probe;
mod server_session;
mod service_role;
mod statement;
mod target;
pub(crate) mod time_macros;
pub mod versions;

pub use connection::{Connection, StatementError};
pub use health::DatabaseHealth;
pub use param::{SqlParam, typed};
pub(crate) use statement::{sql, sql_file};
pub use target::Target;

use crate::config::Config;
use crate::error::CallError;
use crate::http::scope::Scope;
use crate::http::tenant::Tenant;
use crate::memory::{Budget, MEMORY_WAIT_TIMEOUT};
use active_connection::ActiveConnection;
use deadline::{Answer, Missed};
use deadpool::Runtime;
use deadpool::managed::{Pool, Timeouts};
use errors::ProblemLog;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use target::CONNECT_TIMEOUT;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};
use tokio_postgres::error::DbError;
use tokio_postgres::types::Type;
use tokio_postgres::{Error, Row};

const STATEMENT_TIMEOUT: Duration = Duration::from_secs(30);
const RECONNECT_INTERVAL: Duration = Duration::from_millis(100);
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Maximum size of the result of a query that returns a list.
const MAX_LISTING_BYTES: usize = 32 << 20;
/// Query results up to this size do not count towards the sidecar's memory limit for responses, because each pooled
/// connection reads only one result at a time.
const MAX_UNRESERVED_BYTES: usize = 1 << 20;
/// A connection is closed after a query result of more bytes than this, to release the connection's memory.
const MAX_KEPT_BYTES: usize = 8 << 20;

/// Sets the transaction's tenant, the caller's name for the audit log, and the masking for viewers. Turns off JIT
/// compilation, which costs more than it saves. Makes new queues deliver each partition in order, for compatibility
/// with the broker Queen MQ.
const SETTINGS: Statement = "SELECT set_config('jit', 'off', true), \
          set_config('queen.default_parallel', 'none', true), \
          CASE WHEN $1 <> '' THEN set_config('queen.tenant', $1, true) END, \
          CASE WHEN $2 <> '' THEN set_config('queen.actor', $2, true) END, \
          CASE WHEN $3 THEN set_config('queen.mask_secrets', 'on', true) END";

/// An SQL statement that returns a single `text` value, or no row.
pub type Statement = &'static str;
pub type Param<'a> = &'a (dyn SqlParam + Sync);
type Object = deadpool::managed::Object<Target>;

#[derive(Clone)]
pub struct Database {
    pool: Pool<Target>,
    /// Opens connections that do not belong to the pool, for calls that take long.
    pub target: Target,
    prepares_statements: bool,
    /// Maximum time to wait for a database connection.
    connection_wait: Duration,
    pub response_memory: Budget,
    /// Limits queries that read many rows to half of the connection pool, so that they do not delay pushes and pops.
    browsing: Arc<Semaphore>,
    pub problems: Arc<ProblemLog>,
}

pub struct Call<'a> {
    pub kind: CallKind,
    pub scope: Scope,
    /// The call is denied unless the service of its scope may push to these queues.
    pub push_to: Option<Vec<String>>,
    /// The client's name to record in the audit log, or `None` to record the sidecar's database login.
    pub actor: Option<&'a str>,
    pub sql: &'a str,
    pub params: &'a [Param<'a>],
    pub timeout: Duration,
}

#[derive(Clone, Copy, PartialEq)]
pub enum CallKind {
    /// To save time, frequent calls such as pushes and pops run as a single statement for the default tenant, without
    /// `BEGIN`, [`SETTINGS`] and `COMMIT`, unless the session has unusual defaults, or a service calls.
    Frequent,
    Ordinary,
    /// Calls that read many rows may use only half of the connection pool, and are planned anew each time, because a
    /// cached query plan can become very slow as tables grow.
    Expensive,
}

enum Query<'a> {
    Prepared(tokio_postgres::Statement),
    Text(&'a str),
}

impl Database {
    /// Creates the connection pool without opening a connection.
    pub fn new(config: &Config) -> Result<Database, String> {
        let target = Target::new(&config.database_url, "queen-sidecar")?;
        let limit = Some(CONNECT_TIMEOUT);
        let pool = Pool::builder(target.clone())
            .max_size(usize::from(config.pool_size))
            .runtime(Runtime::Tokio1)
            .timeouts(Timeouts { wait: None, create: limit, recycle: limit })
            .build()
            .map_err(|e| e.to_string())?;
        Ok(Database {
            pool,
            prepares_statements: config.prepared_statements && target.allows_prepared_statements(),
            connection_wait: Duration::from_secs(config.database_wait_seconds),
            response_memory: Budget::new(config.answer_budget_bytes),
            browsing: Arc::new(Semaphore::new(usize::from(config.pool_size) / 2)),
            problems: Arc::new(ProblemLog::new(target.address())),
            target,
        })
    }

    /// Calls an SQL function for a tenant, and returns its result as text. After an error, the database is unchanged,
    /// except that [`CallError::Lost`] leaves the outcome unknown.
    pub async fn call(
        &self,
        scope: impl Into<Scope>,
        statement: &str,
        params: &[Param<'_>],
    ) -> Result<String, CallError> {
        self.call_with(Call::new(CallKind::Frequent, scope, statement, params)).await
    }

    /// Like [`Database::call`], but the caller chooses the [`CallKind`], the timeout and the audit log's user name.
    pub async fn call_with(&self, call: Call<'_>) -> Result<String, CallError> {
        let Some(row) = self.run(call).await? else { return Ok(String::new()) };
        Ok(row.try_get::<_, Option<String>>(0)?.unwrap_or_default())
    }

    /// Runs a query that returns a list, up to a size limit. Fails if the query result exceeds [`MAX_LISTING_BYTES`],
    /// or does not fit within the sidecar's memory limit for responses.
    pub async fn query(
        &self,
        scope: impl Into<Scope>,
        statement: Statement,
        params: &[Param<'_>],
    ) -> Result<String, CallError> {
        Ok(self.read(MAX_LISTING_BYTES, scope.into(), statement, params).await?.unwrap_or_default())
    }

    /// Runs a query for a single object, for example a message or a queue, without a size limit for the result. Returns
    /// `None` if the query finds no row. Fails if the sidecar cannot reserve memory for the query result.
    pub async fn find(
        &self,
        scope: impl Into<Scope>,
        statement: Statement,
        params: &[Param<'_>],
    ) -> Result<Option<String>, CallError> {
        self.read(usize::MAX, scope.into(), statement, params).await
    }

    /// Runs a query; if its result exceeds [`MAX_UNRESERVED_BYTES`], reserves memory for it and runs the query again.
    async fn read(
        &self,
        max_bytes: usize,
        scope: Scope,
        statement: Statement,
        params: &[Param<'_>],
    ) -> Result<Option<String>, CallError> {
        // `OFFSET 0` keeps PostgreSQL from inlining the subquery and evaluating it twice.
        let sql = format!(
            "SELECT CASE WHEN octet_length(body) <= ${} THEN body END, octet_length(body) \
             FROM (SELECT body FROM (\n{}\n) AS result(body) OFFSET 0) AS once",
            params.len() + 1,
            statement,
        );
        let (mut limit, mut reserved) = (MAX_UNRESERVED_BYTES, None);
        loop {
            let limit_param = i64::try_from(limit).unwrap_or(i64::MAX);
            let params = [params, &[&limit_param]].concat();
            let call = Call::new(CallKind::Expensive, scope.clone(), &sql, &params);
            let Some(row) = self.run(call).await? else { return Ok(None) };
            let bytes = match (row.try_get::<_, Option<String>>(0)?, row.try_get::<_, Option<i32>>(1)?) {
                (None, Some(bytes)) => usize::try_from(bytes).unwrap_or(usize::MAX),
                (text, _) => return Ok(Some(text.unwrap_or_default())),
            };
            if bytes > max_bytes {
                return Err(CallError::TooLarge { bytes, limit: max_bytes });
            }
            if reserved.is_some() {
                return Err(self.response_memory.count_refusal());
            }
            // Before repeating a query whose result was too large to fetch without reserving memory, allow for the
            // result to grow by an eighth. Reserve memory for two copies of the query result: the received row and a
            // `String`.
            limit = bytes + bytes / 8;
            reserved = Some(self.response_memory.reserve(2 * limit, Instant::now() + MEMORY_WAIT_TIMEOUT).await?);
        }
    }

    async fn browsing_permit(&self) -> Result<OwnedSemaphorePermit, CallError> {
        let permit = timeout(self.connection_wait, self.browsing.clone().acquire_owned()).await;
        permit.ok().and_then(Result::ok).ok_or_else(|| {
            let cause = "queries that read many rows already use half of the connections, their limit".to_owned();
            self.problems.warn("no database connection", Some(cause));
            CallError::NoConnection
        })
    }

    /// Returns a connection from the pool. Keeps trying to connect for `QUEEN_DATABASE_WAIT_SECONDS`, so that a
    /// failover delays requests instead of failing them.
    async fn connection(&self) -> Result<Object, CallError> {
        let deadline = Instant::now() + self.connection_wait;
        loop {
            let connection = self.try_connection(deadline).await;
            if connection.is_ok() || Instant::now() + RECONNECT_INTERVAL > deadline {
                return connection;
            }
            tokio::time::sleep(RECONNECT_INTERVAL).await;
        }
    }

    /// Returns a connection from the pool, waiting until `deadline` if all are busy.
    async fn try_connection(&self, deadline: Instant) -> Result<Object, CallError> {
        let timeouts = Timeouts { wait: Some(deadline - Instant::now()), ..self.pool.timeouts() };
        self.pool.timeout_get(&timeouts).await.map_err(|error| {
            self.problems.warn("no database connection", Some(errors::describe_pool(&error)));
            CallError::NoConnection
        })
    }

    fn run<'a>(&'a self, call: Call<'a>) -> BoxFuture<'a, Result<Option<Row>, CallError>> {
        Box::pin(async move {
            let browsing = if call.kind == CallKind::Expensive { Some(self.browsing_permit().await?) } else { None };
            let active = ActiveConnection::new(self.connection().await?, browsing);
            let Some(connection) = &active.connection else { return Err(CallError::NoConnection) };
            let work = Box::pin(async {
                let result = self.execute(connection, &call).await;
                gaps::report(connection.take_gaps());
                let Some(error) = refusal(&result) else { return (result, None) };
                // Wait for the rollback: PostgreSQL reports an error before it releases the transaction's locks, so an
                // immediate retry of a failed pop could find the messages still locked.
                _ = connection.client.simple_query("").await;
                let mismatch =
                    if versions::may_explain(error) { versions::mismatch(&connection.client).await } else { None };
                (result, mismatch)
            });
            let ((result, mismatch), was_cancelled) = match connection.wait_at_most(call.timeout, work).await {
                Ok(Answer::InTime(answer)) => (answer, false),
                Ok(Answer::AfterCancel(answer)) => (answer, true),
                Err(Missed) => {
                    active.close();
                    return Err(CallError::Lost);
                }
            };
            let must_close = was_cancelled
                || match &result {
                    Ok(row) => row.as_ref().is_some_and(|row| row.raw_size_bytes() > MAX_KEPT_BYTES),
                    Err(StatementError::Denied(_)) => false,
                    // If PostgreSQL is a read-only standby, close the connection, because the next connection may reach the
                    // primary. After an unknown outcome, the state of the session is unknown, too.
                    Err(_) => refusal(&result).is_none_or(|error| error.code().code() == "25006"),
                };
            if must_close {
                active.close();
            } else {
                active.return_to_pool();
            }
            if let Some(mismatch) = mismatch {
                return Err(CallError::WrongVersion(mismatch.into_advice()));
            }
            match result {
                // PostgreSQL reports success for a commit that was cancelled while waiting for a synchronous standby. A
                // failover can undo a commit that the synchronous standby has not confirmed.
                Ok(_) if was_cancelled => Err(CallError::Lost),
                Err(error) if was_cancelled => Err(errors::timed_out(error.into(), call.timeout)),
                result => Ok(result?),
            }
        })
    }

    /// Runs a call. Repeats it once if PostgreSQL has refused it because an update of the extension has made its prepared
    /// statement stale, or because the session's defaults have changed.
    async fn execute(&self, connection: &Object, call: &Call<'_>) -> Result<Option<Row>, StatementError> {
        let result = self.execute_once(connection, call).await;
        match &result {
            _ if refusal(&result).is_some_and(versions::is_stale_statement) => {
                connection.client.statement_cache.clear()
            }
            Err(StatementError::Driver(error)) if connection.adapt_after(error).await => {}
            _ => return result,
        }
        self.execute_once(connection, call).await
    }

    fn execute_once<'a>(
        &'a self,
        connection: &'a Object,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<Option<Row>, StatementError>> {
        Box::pin(async move {
            let query = match call.kind {
                CallKind::Frequent | CallKind::Ordinary => self.prepare(connection, call.sql, call.params).await?,
                CallKind::Expensive => Query::Text(call.sql),
            };
            // Leave `queen.tenant` unset for the default tenant, because the sidecar's login may lack the right to set it.
            let tenant = (call.scope.tenant != Tenant::default()).then(|| call.scope.tenant.0.to_string());
            let settings: [Param<'_>; 3] = [&tenant, &call.actor, &call.scope.is_viewer];
            if let Some(service) = &call.scope.service {
                return Box::pin(self.execute_as(service, connection, &settings, &query, call)).await;
            }
            if tenant.is_none() && !call.scope.is_viewer && call.kind == CallKind::Frequent {
                let row = query.run(connection, call.params);
                return if connection.has_ordinary_defaults() {
                    Ok(row.await?)
                } else {
                    connection.in_transaction(row).await
                };
            }
            let set = self.prepare(connection, SETTINGS, &settings).await?;
            let work = async {
                let (set, row) =
                    tokio::join!(biased; set.run(connection, &settings), query.run(connection, call.params));
                set.and(row)
            };
            connection.in_transaction(work).await
        })
    }

    async fn prepare<'a>(&self, connection: &Object, sql: &'a str, params: &[Param<'_>]) -> Result<Query<'a>, Error> {
        if !self.prepares_statements {
            return Ok(Query::Text(sql));
        }
        let types: Vec<Type> = params.iter().map(|param| param.sql_type()).collect();
        connection.client.prepare_typed_cached(sql, &types).await.map(Query::Prepared)
    }

    /// Checks the database until it is healthy, so that problems are logged even before the first request.
    pub async fn watch(self) {
        while !self.health().await.is_healthy() {
            tokio::time::sleep(HEALTH_CHECK_INTERVAL).await;
        }
    }

    /// Returns the pool's size, its number of idle connections, and its number of waiting callers.
    pub fn pool_status(&self) -> (usize, usize, usize) {
        let status = self.pool.status();
        (status.size, status.available, status.waiting)
    }
}

/// Returns the error with which PostgreSQL has rolled a statement back.
fn refusal(result: &Result<Option<Row>, StatementError>) -> Option<&DbError> {
    match result {
        Err(StatementError::Driver(error)) if !queen_connect::is_outcome_unknown(error) => error.as_db_error(),
        _ => None,
    }
}

impl<'a> Call<'a> {
    pub fn new(kind: CallKind, scope: impl Into<Scope>, sql: &'a str, params: &'a [Param<'a>]) -> Call<'a> {
        Call { kind, scope: scope.into(), push_to: None, actor: None, sql, params, timeout: STATEMENT_TIMEOUT }
    }
}

impl Query<'_> {
    async fn run(&self, connection: &Object, params: &[Param<'_>]) -> Result<Option<Row>, Error> {
        match self {
            Query::Prepared(statement) => {
                let params: Vec<_> = typed(params).into_iter().map(|(param, _)| param).collect();
                connection.client.query_opt(statement, &params).await
            }
            Query::Text(sql) => connection.client.query_typed_opt(sql, &typed(params)).await,
        }
    }
}
