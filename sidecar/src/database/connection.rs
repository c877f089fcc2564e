//! Runs statements so that they do not depend on the defaults of a session.
//!
//! A database or a login can have other defaults for the isolation level, for read-only, and for the formats of values.
//! PgBouncer in transaction mode refuses them as startup parameters, and hands a `SET` on to other clients. So each
//! transaction sets what it needs. `TimeZone` stays, because a time without a zone means the database's zone, and the
//! driver sets `client_encoding` at the login.

use super::server_session::ServerSession;
use super::{Param, Target, gaps, typed};
use crate::error::CallError;
use deadpool_postgres::ClientWrapper;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use queen_connect::Canceller;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::task::AbortHandle;
use tokio_postgres::error::{Severity, SqlState};
use tokio_postgres::{AsyncMessage, Client, Error, Row, SimpleQueryMessage};

/// The settings that we need. `reset_val` is the default even if another client of a pooler has changed the session.
const READ_DEFAULTS: &str = "\
    SELECT bool_and(s.setting = n.value AND s.reset_val = n.value), \
           bool_or(s.name = 'default_transaction_read_only' AND 'on' IN (s.setting, s.reset_val)) \
               AND NOT pg_catalog.pg_is_in_recovery() \
      FROM pg_catalog.pg_settings s JOIN unnest($1, $2) n (name, value) USING (name)";

/// PostgreSQL's own defaults, which our statements and the readers of their results expect.
const FORMATS: [(&str, &str); 5] = [
    ("DateStyle", "ISO, MDY"),
    ("IntervalStyle", "postgres"),
    ("standard_conforming_strings", "on"),
    ("extra_float_digits", "1"),
    ("bytea_output", "hex"),
];
const TRANSACTIONS: [(&str, &str); 2] =
    [("default_transaction_isolation", "read committed"), ("default_transaction_read_only", "off")];

pub struct Connection {
    /// Each use needs a [deadline](super::deadline).
    pub(super) client: ClientWrapper,
    pub(super) canceller: Canceller,
    pub(super) target: Target,
    pub(super) session: ServerSession,
    pub(super) misses_at_last_answer: AtomicU64,
    io_task: AbortHandle,
    io_wakeups: Arc<AtomicU64>,
    defaults: Mutex<Defaults>,
    /// The text of the last message of level `INFO`.
    info: Arc<Mutex<Option<String>>>,
    gaps: Arc<Mutex<Vec<String>>>,
}

#[derive(Clone, Copy, Default, PartialEq)]
struct Defaults {
    are_ordinary: bool,
    /// False on a standby, which refuses `READ WRITE` even for a query.
    is_read_only_primary: bool,
}

/// Why a statement has given no result.
#[derive(Debug, thiserror::Error)]
pub enum StatementError {
    #[error("{}", queen_connect::describe(.0))]
    Driver(Error),
    /// `BEGIN` has failed, and the statement that was sent with it may have run in a transaction of its own.
    #[error("the transaction could not begin")]
    MayHaveRunAlone,
    #[error("the database does not answer")]
    NoAnswer,
    /// A service was refused, and its transaction has ended.
    #[error(transparent)]
    Denied(CallError),
}

impl From<Error> for StatementError {
    fn from(error: Error) -> StatementError {
        StatementError::Driver(error)
    }
}

impl Connection {
    pub(super) fn new(
        target: Target,
        client: Client,
        mut io: queen_connect::Connection,
        canceller: Canceller,
    ) -> Connection {
        let info = Arc::new(Mutex::new(None));
        let received = info.clone();
        let gaps = Arc::<Mutex<Vec<String>>>::default();
        let received_gaps = gaps.clone();
        let io_wakeups = Arc::<AtomicU64>::default();
        let wakeups = io_wakeups.clone();
        let task = tokio::spawn(async move {
            let mut next_message = |context: &mut std::task::Context<'_>| {
                wakeups.fetch_add(1, Relaxed);
                io.poll_message(context)
            };
            while let Some(message) = poll_fn(&mut next_message).await {
                match message {
                    Ok(AsyncMessage::Notice(notice)) if notice.parsed_severity() == Some(Severity::Info) => {
                        *received.lock() = Some(notice.message().to_owned());
                    }
                    Ok(AsyncMessage::Notice(notice)) => {
                        received_gaps.lock().extend(gaps::read_notice(&notice));
                    }
                    Ok(_) => {}
                    Err(error) => {
                        tracing::debug!(error = queen_connect::describe(&error), "a database connection has ended");
                        break;
                    }
                }
            }
        });
        let misses_at_last_answer = AtomicU64::new(*target.misses.borrow());
        Connection {
            io_task: task.abort_handle(),
            io_wakeups,
            client: ClientWrapper::new(client, task),
            canceller,
            target,
            session: ServerSession::default(),
            misses_at_last_answer,
            defaults: Mutex::default(),
            info,
            gaps,
        }
    }

    /// Returns a number that grows while bytes are sent or received.
    pub(super) fn traffic(&self) -> u64 {
        self.io_wakeups.load(Relaxed)
    }

    /// Closes the socket, so that later calls fail at once.
    pub(super) fn close(&self) {
        self.io_task.abort();
    }

    /// Calls the driver, and waits as long as the server works on the call.
    pub async fn call<'a, T, F>(&'a self, work: impl FnOnce(&'a Client) -> F) -> Result<T, StatementError>
    where
        F: Future<Output = Result<T, Error>>,
    {
        Ok(self.wait(work(&self.client)).await??)
    }

    /// Returns the warnings of [`gaps`] since the last call.
    pub fn take_gaps(&self) -> Vec<String> {
        std::mem::take(&mut self.gaps.lock())
    }

    /// Asks for the session's defaults, and returns whether they have changed.
    pub(super) async fn read_defaults(&self) -> Result<bool, Error> {
        let needed = FORMATS.iter().chain(&TRANSACTIONS).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let (names, values): (Vec<String>, Vec<String>) = needed.unzip();
        let row = self.client.query_typed_one(READ_DEFAULTS, &typed(&[&names, &values])).await?;
        let defaults = Defaults { are_ordinary: row.try_get(0)?, is_read_only_primary: row.try_get(1)? };
        Ok(std::mem::replace(&mut *self.defaults.lock(), defaults) != defaults)
    }

    /// Returns whether a statement has failed because the defaults have changed since the login, and adapts to them. This
    /// happens after a reload of the settings, and when a pooler opens a new server connection.
    pub(super) async fn adapt_after(&self, error: &Error) -> bool {
        let states = [SqlState::READ_ONLY_SQL_TRANSACTION, SqlState::T_R_SERIALIZATION_FAILURE];
        let is_suspect = error.code().is_some_and(|state| states.contains(state));
        is_suspect && !queen_connect::is_outcome_unknown(error) && self.read_defaults().await.unwrap_or(false)
    }

    /// Returns whether a statement may run without [`Connection::in_transaction`].
    pub(super) fn has_ordinary_defaults(&self) -> bool {
        self.defaults.lock().are_ordinary
    }

    /// Returns the statements that begin a transaction with ordinary defaults.
    pub fn begin_statement(&self) -> String {
        let Defaults { are_ordinary, is_read_only_primary } = *self.defaults.lock();
        let mut begin = "BEGIN ISOLATION LEVEL READ COMMITTED".to_owned();
        if is_read_only_primary {
            begin.push_str(" READ WRITE");
        }
        if !are_ordinary {
            begin.extend(FORMATS.map(|(name, value)| format!("; SET LOCAL {name} = '{value}'")));
        }
        begin
    }

    /// Runs `work` in a transaction, without a round trip of its own. So `work` must send all its statements when it is
    /// first polled.
    pub(super) async fn in_transaction<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, StatementError> {
        let begin = self.begin_statement();
        match tokio::join!(biased; self.client.batch_execute(&begin), work, self.client.batch_execute("COMMIT")) {
            (Err(error), Err(later), _) if later.code() == Some(&SqlState::IN_FAILED_SQL_TRANSACTION) => {
                Err(error.into())
            }
            (Err(_), ..) => Err(StatementError::MayHaveRunAlone),
            (_, Err(error), _) | (_, _, Err(error)) => Err(error.into()),
            (Ok(()), Ok(result), Ok(())) => Ok(result),
        }
    }

    /// Runs a statement that returns at most one row, in a transaction of its own.
    pub fn query_row<'a>(
        &'a self,
        sql: &'a str,
        params: &'a [Param<'a>],
    ) -> BoxFuture<'a, Result<Option<Row>, StatementError>> {
        Box::pin(async move {
            let values = typed(params);
            self.wait(self.in_transaction(self.client.query_typed_opt(sql, &values))).await?
        })
    }

    /// Calls a procedure that commits, and returns its `INOUT` argument `result`. The arguments are SQL text.
    pub fn call_procedure<'a>(
        &'a self,
        name: &'a str,
        arguments: &'a str,
    ) -> BoxFuture<'a, Result<Option<String>, StatementError>> {
        Box::pin(async move { Ok(self.wait(self.run_procedure(name, arguments)).await??) })
    }

    async fn run_procedure(&self, name: &str, arguments: &str) -> Result<Option<String>, Error> {
        if self.has_ordinary_defaults() {
            let messages = self.client.simple_query(&format!("CALL {name}({arguments})")).await?;
            return Ok(messages.iter().find_map(|message| match message {
                SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
                _ => None,
            }));
        }
        // The procedure begins its own transactions, so only the session's settings reach them. One block sets and resets
        // these, because a pooler gives the session to others between two statements.
        let needed = || FORMATS.iter().chain(&TRANSACTIONS);
        let set: String = needed().map(|(name, value)| format!("SET {name} = '{value}'; ")).collect();
        let reset: String = needed().map(|(name, _)| format!("RESET {name}; ")).collect();
        let block = format!(
            "DO $$ DECLARE r jsonb; BEGIN {set}COMMIT; CALL {name}({arguments}, result => r); {reset}RAISE INFO '%', r; END $$"
        );
        if let Err(error) = self.client.batch_execute(&block).await {
            // PgBouncer hands out the session that it got back last, so this usually reaches the same one.
            _ = self.client.batch_execute(&reset).await;
            return Err(error);
        }
        Ok(self.info.lock().take())
    }
}
