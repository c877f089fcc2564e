//! What a driver implements: [`Connection`] for producers, [`Pool`] for workers, and [`Source`] for `once`.

use super::statement::Statement;
use crate::errors::Error;
use futures_util::future::BoxFuture;
use std::future::Future;
use std::time::Duration;

/// A connection, a transaction, a pool or a [`MemoryBackend`](crate::MemoryBackend), on which the library runs a
/// statement.
///
/// | driver | types |
/// | --- | --- |
/// | `tokio-postgres` | `&Client`, `&Transaction`, and the same types and the `&Pool` of `deadpool-postgres` |
/// | `sqlx` | `&PgPool`, `&mut PgConnection`, and so `&mut *transaction` |
///
/// For other drivers, use [`PushStatement`](crate::PushStatement).
pub trait Connection: Send {
    /// Runs a statement and returns the first column of its first row.
    #[doc(hidden)]
    fn run(&mut self, statement: Statement) -> impl Future<Output = Result<String, Error>> + Send;

    /// Returns the connection for a handler of [`once`](crate::once), unless this is a pool.
    #[doc(hidden)]
    fn lend_to_handler(&mut self) -> Option<Box<dyn Transaction + '_>> {
        None
    }

    /// Returns whether each statement is committed by itself.
    #[doc(hidden)]
    fn commits_each_statement(&mut self) -> impl Future<Output = Result<bool, Error>> + Send {
        async { Ok(false) }
    }
}

/// As a simple query, this returns a row only outside a transaction block.
pub(crate) const OUTSIDE_TRANSACTION: &str = "SELECT 1 WHERE transaction_timestamp() = statement_timestamp()";

/// Lets the server end a statement within a second after its client has left. A value that somebody has chosen stays.
pub(crate) const WATCH_CLIENT: &str = "\
SELECT set_config(name, '1s', false) FROM pg_settings WHERE name = 'client_connection_check_interval' AND source = 'default'";

/// The pool of a driver.
pub(crate) trait Pool: Send + Sync + 'static {
    type Connection: Send;

    /// Returns a connection like those of the pool, which does not count towards its size.
    fn detach(&self) -> impl Future<Output = Result<Self::Connection, Error>> + Send;
    /// Closes the connections that nobody uses.
    fn close_idle(&self);
    /// Runs a [`Statement::Push`] or a [`Statement::Schedule`] on a connection of the pool.
    fn push(&self, push: Statement) -> impl Future<Output = Result<String, Error>> + Send;
    /// Returns whether the connection is known to have ended.
    fn is_closed(connection: &Self::Connection) -> bool;
    fn has_pooler(_: &mut Self::Connection) -> impl Future<Output = bool> + Send {
        async { false }
    }
    /// Runs [`WATCH_CLIENT`], and ignores a refusal. A pooler's sessions also serve other clients, so nothing is set there.
    fn watch_client(_: &mut Self::Connection) -> impl Future<Output = ()> + Send {
        async {}
    }
    /// Runs a statement, and returns the first column of each row, or its elements if it is an array. `settings` are statements that run before it in the
    /// same transaction. All is sent at once, so that a lost connection leaves no transaction open.
    fn query(
        connection: &mut Self::Connection,
        settings: Option<&str>,
        sql: &str,
        argument: &str,
    ) -> impl Future<Output = Result<Vec<String>, Error>> + Send;
    /// As [`Self::query`], but the argument is never a part of the statement's text, which PostgreSQL logs.
    fn query_with_data(
        connection: &mut Self::Connection,
        settings: Option<&str>,
        sql: &str,
        argument: &str,
    ) -> impl Future<Output = Result<Vec<String>, Error>> + Send {
        Self::query(connection, settings, sql, argument)
    }
}

/// A pool.
pub trait Source: Send + Sync {
    fn acquire(&self) -> BoxFuture<'_, Result<Box<dyn PooledConnection>, NoConnection>>;

    /// Closes the connections that nobody uses. If one is silent, each of them could cost another wait.
    fn close_idle(&self) {}

    /// Returns an address that all handles of the pool share.
    fn identity(&self) -> Option<usize> {
        None
    }

    fn max_size(&self) -> Option<usize> {
        None
    }

    /// Returns how many callers wait for a connection.
    fn waiters(&self) -> Option<usize> {
        None
    }

    /// Returns the time after which such a caller gets an error.
    fn wait_timeout(&self) -> Option<Duration> {
        None
    }
}

/// Returns to its pool when it is dropped, unless it is silent or still runs a statement.
pub trait PooledConnection: Send {
    /// Returns a transaction that has not begun.
    fn transaction(&mut self) -> Box<dyn Transaction + '_>;
}

pub enum NoConnection {
    /// All connections may be in use, so waiting can help.
    Busy(Error),
    /// The pool cannot connect at present.
    Refused(Error),
    /// The program has closed the pool, or has set it up wrongly.
    Failed(Error),
}

/// A statement that gets one text as `$1`, and returns at most one text.
pub struct Query {
    pub sql: &'static str,
    pub argument: String,
    /// Whether the argument must stay out of the statement's text, which PostgreSQL logs.
    pub has_data: bool,
}

impl Query {
    pub fn plain(sql: &'static str) -> Self {
        Self { sql, argument: String::new(), has_data: false }
    }
}

/// A transaction that rolls back when its connection is dropped, or that of a test, which never commits.
pub trait Transaction: Send {
    fn run_query<'a>(&'a mut self, query: &'a Query) -> BoxFuture<'a, Result<String, Error>>;

    /// Runs the first statement, and begins the transaction unless it is open.
    fn open_with<'a>(&'a mut self, first: &'a Query) -> BoxFuture<'a, Result<String, Error>> {
        self.run_query(first)
    }

    /// Runs the last statement, and commits if that succeeds.
    fn commit_with<'a>(&'a mut self, last: &'a Query) -> BoxFuture<'a, Result<String, Error>> {
        self.run_query(last)
    }

    #[cfg(feature = "tokio-postgres")]
    fn as_tokio_postgres(&self) -> Option<&tokio_postgres::Client> {
        None
    }

    #[cfg(feature = "sqlx")]
    fn as_sqlx(&mut self) -> Option<&mut sqlx::PgConnection> {
        None
    }
}
