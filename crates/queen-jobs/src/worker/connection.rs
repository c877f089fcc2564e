//! The two connections of a worker, for all drivers.
//!
//! They are opened like those of the user's pool, so nothing here relies on how they were opened. They do not count
//! towards its size, so that handlers which use the whole pool cannot prevent the worker from renewing its leases.

use crate::backend::driver::Pool;
use crate::backend::statement::Statement;
use crate::backend::{DEFAULT_LEASE, Database, Link, POOLER_ADVICE, Waited, broken, call_timeout, host_name};
use crate::common::lock;
use crate::errors::Error;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::Deserialize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The longest time to get a connection from the pool.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// How long after the end of a wait its answer may arrive.
const WAIT_MARGIN: Duration = Duration::from_secs(4);

/// The share of a call's time after which PostgreSQL itself ends a repeated statement.
const STATEMENT_SHARE: f64 = 0.9;
/// Each statement in a row that runs out of time doubles the time for the next one, so that a slow one ends at last.
const MAX_DOUBLINGS: u32 = 4;

/// A connection that fails after this long without an answer was silent. It is less than any deadline.
const MIN_SILENCE: Duration = Duration::from_secs(4);

const INVALID_AUTHORIZATION_CLASS: &str = "28";
const QUERY_CANCELED: &str = "57014";
/// The errors with which a standby refuses a write, and `READ WRITE` or `SERIALIZABLE`.
const STANDBY_ERRORS: [&str; 2] = ["25006", "0A000"];

/// Reads [`Defaults`], and names a connection that has no name. PgBouncer keeps `application_name` for each client.
const INTRODUCE: &str = "\
SELECT json_build_object(
           'are_ordinary', current_setting('default_transaction_isolation') = 'read committed'
                           AND current_setting('default_transaction_read_only') = 'off',
           'is_standby', pg_is_in_recovery(),
           'statement_timeout_ms', (date_part('epoch', current_setting('statement_timeout')::interval) * 1000)::bigint,
           'name', CASE current_setting('application_name') WHEN '' THEN set_config('application_name', $1, false) END
       )::text";

pub(crate) fn database<P: Pool>(pool: P) -> Database {
    let timeout_ms = AtomicU64::new(call_timeout(DEFAULT_LEASE).as_millis() as u64);
    let state = || Mutex::new(LineState { session: None, doublings: 0 });
    Database(Arc::new(Connections {
        pool,
        taking: state(),
        settling: state(),
        timeout_ms,
        link: Link::default().into(),
        can_ack_leases: true.into(),
    }))
}

/// Returns whether a new connection would get the same error.
fn keeps_session(error: &Error) -> bool {
    error.is_locked() || error.missing_grant().is_some()
}

/// A call takes its connection out of its line, and puts it back only if it succeeds. So after an error, a missed
/// deadline or a dropped future, the next call has a new connection. [`keeps_session`] has the exceptions.
struct Connections<P: Pool> {
    pool: P,
    taking: Mutex<LineState<P>>,
    settling: Mutex<LineState<P>>,
    timeout_ms: AtomicU64,
    link: std::sync::Mutex<Link>,
    can_ack_leases: AtomicBool,
}

struct LineState<P: Pool> {
    session: Option<Session<P>>,
    doublings: u32,
}

struct Session<P: Pool> {
    connection: P::Connection,
    defaults: Defaults,
    /// Whether no statement has succeeded yet, so that the next one may repeat a failed one.
    is_new: bool,
}

#[derive(Deserialize)]
struct Defaults {
    are_ordinary: bool,
    is_standby: bool,
    statement_timeout_ms: u64,
}

impl<P: Pool> Session<P> {
    /// Returns what the next transaction must set for itself, because PgBouncer would hand a `SET` on to other clients.
    ///
    /// A statement that waits for a lock goes on when its connection is closed. So a repeated one gets a
    /// `statement_timeout`, or each missed deadline would leave another backend behind.
    fn settings(&self, timeout: Duration) -> Option<String> {
        (self.is_new || !self.defaults.are_ordinary).then(|| {
            let access = if self.defaults.is_standby { "" } else { ", READ WRITE" };
            let limit = timeout.mul_f64(STATEMENT_SHARE).as_millis();
            format!("SET TRANSACTION ISOLATION LEVEL READ COMMITTED{access}; SET LOCAL statement_timeout = {limit}")
        })
    }
}

impl<P: Pool> Connections<P> {
    fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms.load(Relaxed))
    }

    async fn take_out(&self, state: &mut LineState<P>, line: Line) -> Result<Session<P>, Error> {
        match state.session.take().filter(|session| !P::is_closed(&session.connection)) {
            Some(session) => Ok(session),
            // A login's future is large, and would otherwise be a part of each call's.
            None => Box::pin(self.open(line)).await,
        }
    }

    async fn open(&self, line: Line) -> Result<Session<P>, Error> {
        let login = self.within(CONNECT_TIMEOUT, self.pool.detach()).await;
        self.note_login(login.as_ref().err());
        let mut connection = login?;
        if Executor::link(self).has_pooler.is_none() {
            let has_pooler = self.within(self.timeout(), P::has_pooler(&mut connection).map(Ok)).await?;
            lock(&self.link).has_pooler = Some(has_pooler);
        }
        // A stopping worker drops its wait, and sqlx cannot cancel one. A settlement may outlast its connection.
        if matches!(line, Line::Taking) {
            self.within(self.timeout(), P::watch_client(&mut connection).map(Ok)).await?;
        }
        let rows = self.within(self.timeout(), P::query(&mut connection, None, INTRODUCE, &application_name())).await?;
        Ok(Session { connection, defaults: serde_json::from_str(&rows.concat()).map_err(broken)?, is_new: true })
    }

    fn note_login(&self, error: Option<&Error>) {
        let refusal =
            error.filter(|error| error.refusal().is_some_and(|state| state.starts_with(INVALID_AUTHORIZATION_CLASS)));
        let mut link = lock(&self.link);
        let earlier = link.refused_login.take();
        link.refused_login = refusal.map(|error| earlier.unwrap_or_else(|| (Instant::now(), error.for_log())));
    }

    /// Gives a call a deadline. If its server is silent or a standby, the pool's idle connections lead there too, and each
    /// of them would cost another failed call.
    async fn within<T>(&self, limit: Duration, call: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let Ok(result) = tokio::time::timeout(limit, call).await else {
            self.pool.close_idle();
            let mut link = lock(&self.link);
            link.is_down = true;
            let advice = if link.has_pooler == Some(true) { format!(". {POOLER_ADVICE}") } else { String::new() };
            return Err(Error::Database(format!("no answer within {:.0} seconds{advice}", limit.as_secs_f64()).into()));
        };
        lock(&self.link).is_down = result.as_ref().is_err_and(Error::is_outage);
        if result.as_ref().is_err_and(|error| error.sqlstate().is_some_and(|state| STANDBY_ERRORS.contains(&&*state))) {
            self.pool.close_idle();
        }
        result
    }
}

/// PostgreSQL cuts the name after 63 bytes, so a long host name must leave room for the process id.
fn application_name() -> String {
    let host = host_name();
    format!("queen-jobs {} {}", &host[..host.floor_char_boundary(44)], std::process::id())
}

impl<P: Pool> Executor for Connections<P> {
    fn push(&self, push: Statement) -> BoxFuture<'_, Result<String, Error>> {
        Box::pin(self.within(CONNECT_TIMEOUT + self.timeout(), self.pool.push(push)))
    }

    fn query<'a>(&'a self, line: Line, sql: &'a str, argument: &'a str) -> BoxFuture<'a, Result<Vec<String>, Error>> {
        Box::pin(async move {
            let mut state = match line {
                Line::Taking => self.taking.lock().await,
                Line::Settling | Line::SettlingWithData => self.settling.lock().await,
            };
            let mut session = self.take_out(&mut state, line).await?;
            let (timeout, sent) = (self.timeout() * (1 << state.doublings), Instant::now());
            let settings = session.settings(timeout);
            let (connection, settings) = (&mut session.connection, settings.as_deref());
            let rows = match line {
                Line::SettlingWithData => {
                    self.within(timeout, P::query_with_data(connection, settings, sql, argument)).await
                }
                _ => self.within(timeout, P::query(connection, settings, sql, argument)).await,
            };
            if rows.as_ref().is_err_and(|error| error.sqlstate().is_none()) && sent.elapsed() >= MIN_SILENCE {
                lock(&self.link).last_silence = Some(Instant::now());
            }
            if rows.as_ref().err().is_none_or(keeps_session) {
                *state = LineState { session: Some(Session { is_new: false, ..session }), doublings: 0 };
            } else if sent.elapsed() >= timeout.mul_f64(STATEMENT_SHARE) {
                state.doublings = (state.doublings + 1).min(MAX_DOUBLINGS);
            }
            rows
        })
    }

    fn wait<'a>(&'a self, argument: &'a str, time: Duration) -> BoxFuture<'a, Result<Waited, Error>> {
        Box::pin(async move {
            let mut state = self.taking.lock().await;
            let mut session = self.take_out(&mut state, Line::Taking).await?;
            let time = match session.defaults.statement_timeout_ms {
                0 => time,
                limit => time.min(Duration::from_millis(limit / 2)),
            };
            // The procedure runs outside of a transaction block, and chooses its isolation level itself.
            let sql = wait_statement(time);
            let ready = self.within(time + WAIT_MARGIN, P::query(&mut session.connection, None, &sql, argument)).await;
            let waited = match ready {
                Err(error) if keeps_session(&error) => Err(error),
                Err(error) if error.sqlstate().as_deref() != Some(QUERY_CANCELED) => return Err(error),
                Err(_) => Ok(Waited::Cancelled),
                Ok(queues) => Ok(Waited::Ready(queues)),
            };
            state.session = Some(session);
            waited
        })
    }

    fn link(&self) -> Link {
        lock(&self.link).clone()
    }

    fn can_ack_leases(&self) -> bool {
        self.can_ack_leases.load(Relaxed)
    }

    fn give_up_ack_leases(&self) {
        self.can_ack_leases.store(false, Relaxed);
    }

    fn limit_calls(&self, timeout: Duration) {
        self.timeout_ms.store(timeout.as_millis() as u64, Relaxed);
    }
}

/// Runs the worker's statements, outside of a transaction block.
pub(crate) trait Executor: Send + Sync {
    /// Runs a [`Statement::Push`] or a [`Statement::Schedule`] on a connection of the pool.
    fn push(&self, push: Statement) -> BoxFuture<'_, Result<String, Error>>;
    /// Runs a statement, and returns the first column of each row.
    fn query<'a>(&'a self, line: Line, sql: &'a str, argument: &'a str) -> BoxFuture<'a, Result<Vec<String>, Error>>;
    /// Runs [`wait_statement`], at most for `time`.
    fn wait<'a>(&'a self, argument: &'a str, time: Duration) -> BoxFuture<'a, Result<Waited, Error>>;
    /// Sets how long a call may take.
    fn limit_calls(&self, timeout: Duration);
    fn link(&self) -> Link {
        Link::default()
    }
    /// Returns whether to call `queen.ack_leases`. A login with grants on single functions may lack it.
    fn can_ack_leases(&self) -> bool {
        false
    }
    fn give_up_ack_leases(&self) {}
    /// Returns false if the login may not call the function with this signature, and a refusal does harm.
    fn may_try<'a>(&'a self, _function: &'a str) -> BoxFuture<'a, Result<bool, Error>> {
        Box::pin(async { Ok(true) })
    }
}

/// The two tasks for which a worker has a connection each.
#[derive(Clone, Copy)]
pub(crate) enum Line {
    /// Takes messages, and waits for them.
    Taking,
    /// Settles messages, and renews leases.
    Settling,
    /// The same connection, for an argument with results or progress, which must stay out of the statement's text.
    SettlingWithData,
}

/// Returns the statement that waits for messages. Its argument has a line for the group and one for each queue, because
/// arguments of CALL cannot contain subqueries, and names cannot contain line breaks.
fn wait_statement(time: Duration) -> String {
    let milliseconds = time.as_micros().div_ceil(1000);
    format!("CALL queen.wait_any((string_to_array($1, E'\\n'))[2:], split_part($1, E'\\n', 1), {milliseconds})")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A server that needs this long for each statement of a worker.
    struct Slow(Duration);

    impl Pool for Slow {
        type Connection = Duration;

        async fn detach(&self) -> Result<Duration, Error> {
            Ok(self.0)
        }

        fn close_idle(&self) {}

        async fn push(&self, _: Statement) -> Result<String, Error> {
            std::future::pending().await
        }

        fn is_closed(_: &Duration) -> bool {
            false
        }

        async fn query(time: &mut Duration, _: Option<&str>, sql: &str, _: &str) -> Result<Vec<String>, Error> {
            if sql == INTRODUCE {
                return Ok(vec![
                    r#"{"are_ordinary": true, "is_standby": false, "statement_timeout_ms": 0}"#.to_owned(),
                ]);
            }
            tokio::time::sleep(*time).await;
            Ok(Vec::new())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_statement_that_is_slower_than_its_deadline_ends_at_last() {
        let (database, mut results) = (database(Slow(call_timeout(DEFAULT_LEASE) * 3)), Vec::new());
        for _ in 0..4 {
            results.push(database.0.renew(&[], DEFAULT_LEASE).await.is_ok());
        }
        assert_eq!(results, [false, false, true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn waits_and_pushes_have_deadlines_too() {
        let database = database(Slow(Duration::from_secs(3600)));
        assert!(database.0.wait(&[], "", crate::backend::MAX_WAIT).await.is_err());
        assert!(
            database.0.push(Statement::Cancel { queue: String::new(), message_id: uuid::Uuid::nil() }).await.is_err()
        );
    }
}
