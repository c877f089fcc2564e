//! What `once` needs from a driver.

use crate::error::Error;
use futures_util::future::BoxFuture;

/// A pool.
pub trait Source: Send + Sync {
    fn acquire(&self) -> BoxFuture<'_, Result<Box<dyn PooledConnection>, NoConnection>>;

    /// Closes the connections that nobody uses. If one is silent, each of them could cost another wait.
    fn close_idle(&self) {}
}

/// Returns to its pool when it is dropped, unless it is silent.
pub trait PooledConnection: Send {
    /// Returns a transaction that has not begun.
    fn transaction(&mut self) -> Box<dyn Transaction + '_>;
}

pub enum NoConnection {
    /// All connections may be in use, so waiting can help.
    Busy(Error),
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
