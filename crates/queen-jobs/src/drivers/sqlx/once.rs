//! The transactions of `once` with sqlx. It sends BEGIN and COMMIT itself, because only then does it turn a handler's
//! `begin` into a savepoint.

use super::with_literal;
use crate::backend::driver::{self, NoConnection, PooledConnection, Query, Source, Transaction};
use crate::errors::{Error, JobError};
use crate::once::handler::{Borrowing, LendsTo, OncePool};
use crate::once::watchdog::{ANSWER_TIMEOUT, ROLLBACK_TIMEOUT};
use futures_util::future::BoxFuture;
use sqlx::pool::PoolConnection;
use sqlx::{AssertSqlSafe, Connection, PgConnection, PgPool, PgTransaction, Postgres, Row};
use std::sync::Arc;
use std::time::Duration;

impl OncePool for &PgPool {
    type Connection = PgConnection;

    fn into_source(self) -> Arc<dyn Source> {
        Arc::new(self.clone())
    }
}

impl<F, J, Arguments, Output> LendsTo<F, J, Arguments, Output> for PgConnection
where
    F: for<'c> Borrowing<'c, J, &'c mut PgConnection, Arguments, Output>,
{
    fn start<'c>(
        handler: &F,
        job: J,
        transaction: &'c mut dyn Transaction,
        arguments: Arguments,
    ) -> Option<BoxFuture<'c, Result<Output, JobError>>> {
        Some(handler.start(job, transaction.as_sqlx()?, arguments))
    }
}

impl Source for PgPool {
    fn acquire(&self) -> BoxFuture<'_, Result<Box<dyn PooledConnection>, NoConnection>> {
        Box::pin(async {
            match PgPool::acquire(self).await {
                Ok(connection) => {
                    Ok(Box::new(Pooled { connection, return_timeout: ROLLBACK_TIMEOUT }) as Box<dyn PooledConnection>)
                }
                Err(error @ sqlx::Error::PoolTimedOut) => Err(NoConnection::Busy(error.into())),
                Err(error @ (sqlx::Error::PoolClosed | sqlx::Error::Configuration(_))) => {
                    Err(NoConnection::Failed(error.into()))
                }
                Err(error) => Err(NoConnection::Refused(error.into())),
            }
        })
    }

    fn close_idle(&self) {
        driver::Pool::close_idle(self);
    }

    fn identity(&self) -> Option<usize> {
        Some(std::ptr::from_ref(self.options()).addr())
    }

    fn max_size(&self) -> Option<usize> {
        self.options().get_max_connections().try_into().ok()
    }

    fn wait_timeout(&self) -> Option<Duration> {
        Some(self.options().get_acquire_timeout())
    }
}

/// A literal saves the round trip that prepares a statement.
async fn run(connection: &mut PgConnection, query: &Query) -> Result<String, Error> {
    let rows = match query.has_data {
        true => sqlx::query(query.sql).bind(&query.argument).persistent(false).fetch_all(connection).await?,
        false => sqlx::raw_sql(AssertSqlSafe(with_literal(query.sql, &query.argument))).fetch_all(connection).await?,
    };
    Ok(rows.first().map(|row| row.try_get(0)).transpose()?.unwrap_or_default())
}

struct Pooled {
    connection: PoolConnection<Postgres>,
    return_timeout: Duration,
}

impl PooledConnection for Pooled {
    fn transaction(&mut self) -> Box<dyn Transaction + '_> {
        Box::new(OwnTransaction {
            unopened: Some(&mut *self.connection),
            open: None,
            return_timeout: &mut self.return_timeout,
        })
    }
}

impl Drop for Pooled {
    /// sqlx tests a returned connection without a deadline, so a silent or busy one would count towards the pool's size for
    /// ever. Dropping that test closes the connection.
    fn drop(&mut self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(tokio::time::timeout(self.return_timeout, self.connection.return_to_pool()));
        }
    }
}

/// Both options are `None` after the commit.
struct OwnTransaction<'c> {
    unopened: Option<&'c mut PgConnection>,
    open: Option<PgTransaction<'c>>,
    return_timeout: &'c mut Duration,
}

fn ended() -> Error {
    Error::Database("the transaction has ended".into())
}

impl Transaction for OwnTransaction<'_> {
    fn run_query<'a>(&'a mut self, query: &'a Query) -> BoxFuture<'a, Result<String, Error>> {
        Box::pin(async { run(self.as_sqlx().ok_or_else(ended)?, query).await })
    }

    fn open_with<'a>(&'a mut self, first: &'a Query) -> BoxFuture<'a, Result<String, Error>> {
        Box::pin(async move {
            let connection = self.unopened.take().ok_or_else(ended)?;
            self.open = Some(connection.begin().await?);
            self.run_query(first).await
        })
    }

    fn commit_with<'a>(&'a mut self, last: &'a Query) -> BoxFuture<'a, Result<String, Error>> {
        Box::pin(async {
            *self.return_timeout = ANSWER_TIMEOUT;
            let mut transaction = self.open.take().ok_or_else(ended)?;
            let result = run(&mut transaction, last).await?;
            transaction.commit().await?;
            Ok(result)
        })
    }

    fn as_sqlx(&mut self) -> Option<&mut PgConnection> {
        self.open.as_deref_mut()
    }
}

impl Transaction for &mut PgConnection {
    fn run_query<'a>(&'a mut self, query: &'a Query) -> BoxFuture<'a, Result<String, Error>> {
        Box::pin(run(self, query))
    }

    fn as_sqlx(&mut self) -> Option<&mut PgConnection> {
        Some(self)
    }
}
