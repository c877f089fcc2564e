//! The transactions of `once` with tokio-postgres. BEGIN and COMMIT travel with queen's statements, which the driver's own
//! `Transaction` would not allow.

use crate::backend::driver::{self, NoConnection, PooledConnection, Query, Source, Transaction};
use crate::errors::{BoxError, Error, JobError};
use crate::once::handler::{Borrowing, LendsTo, OncePool};
use crate::once::watchdog::{ANSWER_TIMEOUT, ROLLBACK_TIMEOUT};
use deadpool_postgres::{Object, Pool, PoolError, TimeoutType};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;
use tokio_postgres::Client;
use tokio_postgres::types::Type;

impl<F, J, Arguments, Output> LendsTo<F, J, Arguments, Output> for Client
where
    F: for<'c> Borrowing<'c, J, &'c Client, Arguments, Output>,
{
    fn start<'c>(
        handler: &F,
        job: J,
        transaction: &'c mut dyn Transaction,
        arguments: Arguments,
    ) -> Option<BoxFuture<'c, Result<Output, JobError>>> {
        Some(handler.start(job, transaction.as_tokio_postgres()?, arguments))
    }
}

impl OncePool for &Pool {
    type Connection = Client;

    fn into_source(self) -> Arc<dyn Source> {
        Arc::new(self.clone())
    }
}

impl Source for Pool {
    fn acquire(&self) -> BoxFuture<'_, Result<Box<dyn PooledConnection>, NoConnection>> {
        Box::pin(async {
            match self.get().await {
                Ok(object) => {
                    let client = Arc::new(DeadpoolClient(object));
                    let pooled = Pooled { client: client.clone(), removable: Some(client), rollback_timeout: None };
                    Ok(Box::new(pooled) as Box<dyn PooledConnection>)
                }
                Err(error @ PoolError::Timeout(TimeoutType::Wait)) => Err(NoConnection::Busy(error.into())),
                Err(error @ (PoolError::Closed | PoolError::NoRuntimeSpecified)) => {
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
        Some(std::ptr::from_ref(self.manager()).addr())
    }

    fn max_size(&self) -> Option<usize> {
        Some(self.status().max_size)
    }

    fn waiters(&self) -> Option<usize> {
        Some(self.status().waiting)
    }
}

struct DeadpoolClient(Object);

impl Deref for DeadpoolClient {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.0
    }
}

/// `DerefMut` rules out a connection that concurrent handlers share.
impl<F, R, C, E> OncePool for F
where
    F: Fn() -> R + Send + Sync + 'static,
    R: Future<Output = Result<C, E>> + Send + 'static,
    C: DerefMut<Target = Client> + Send + Sync + 'static,
    E: Into<BoxError> + 'static,
{
    type Connection = Client;

    fn into_source(self) -> Arc<dyn Source> {
        Arc::new(OtherPool(move || self().map(|client| client.map(Pooled::boxed).map_err(E::into)).boxed()))
    }
}

struct OtherPool<F>(F);

impl<F> Source for OtherPool<F>
where
    F: Fn() -> BoxFuture<'static, Result<Box<dyn PooledConnection>, BoxError>> + Send + Sync,
{
    fn acquire(&self) -> BoxFuture<'_, Result<Box<dyn PooledConnection>, NoConnection>> {
        Box::pin(self.0().map(|result| result.map_err(busy_or_refused)))
    }
}

/// Any error of an unknown pool may be its timeout, unless it comes from the driver.
fn busy_or_refused(error: BoxError) -> NoConnection {
    const MAX_CAUSES: usize = 16;
    let first: &(dyn std::error::Error + 'static) = &*error;
    let mut causes = std::iter::successors(Some(first), |&cause| cause.source()).take(MAX_CAUSES);
    match causes.any(|cause| cause.is::<tokio_postgres::Error>()) {
        true => NoConnection::Refused(Error::Database(error)),
        false => NoConnection::Busy(Error::Database(error)),
    }
}

async fn run(client: &Client, query: &Query) -> Result<String, Error> {
    // An aborted transaction accepts ROLLBACK TO only without arguments.
    if !query.sql.contains("$1") {
        client.batch_execute(query.sql).await?;
        return Ok(String::new());
    }
    let rows = client.query_typed(query.sql, &[(&query.argument, Type::TEXT)]).await?;
    Ok(rows.first().map(|row| row.try_get(0)).transpose()?.unwrap_or_default())
}

struct Pooled {
    client: Arc<dyn Deref<Target = Client> + Send + Sync>,
    /// The same client, if it can be taken out of its pool.
    removable: Option<Arc<DeadpoolClient>>,
    /// `None` without an open transaction.
    rollback_timeout: Option<Duration>,
}

impl Pooled {
    fn boxed(client: impl Deref<Target = Client> + Send + Sync + 'static) -> Box<dyn PooledConnection> {
        Box::new(Self { client: Arc::new(client), removable: None, rollback_timeout: None })
    }
}

impl PooledConnection for Pooled {
    fn transaction(&mut self) -> Box<dyn Transaction + '_> {
        Box::new(self)
    }
}

/// The driver sends a statement when its future is first polled, and `join` polls in order.
impl Transaction for &mut Pooled {
    fn run_query<'a>(&'a mut self, query: &'a Query) -> BoxFuture<'a, Result<String, Error>> {
        Box::pin(run(&self.client, query))
    }

    fn open_with<'a>(&'a mut self, first: &'a Query) -> BoxFuture<'a, Result<String, Error>> {
        Box::pin(async {
            self.rollback_timeout = Some(ROLLBACK_TIMEOUT);
            let (begun, result) = join(self.client.batch_execute("BEGIN"), run(&self.client, first)).await;
            begun?;
            result
        })
    }

    /// After an error, COMMIT rolls back.
    fn commit_with<'a>(&'a mut self, last: &'a Query) -> BoxFuture<'a, Result<String, Error>> {
        Box::pin(async {
            self.rollback_timeout = Some(ANSWER_TIMEOUT);
            let (result, committed) = join(run(&self.client, last), self.client.batch_execute("COMMIT")).await;
            if committed.is_ok() {
                self.rollback_timeout = None;
            }
            let result = result?;
            committed?;
            Ok(result)
        })
    }

    fn as_tokio_postgres(&self) -> Option<&Client> {
        Some(&self.client)
    }
}

impl Drop for Pooled {
    /// Sends ROLLBACK at once. The pool gets the connection back after the answer, because a statement of a dropped
    /// handler may still run. Without a prompt answer, the connection is closed and replaced. That of an unknown pool
    /// cannot be closed, and waits until the watchdog ends its session.
    fn drop(&mut self) {
        let Some(limit) = self.rollback_timeout else { return };
        let client = self.client.clone();
        let mut rollback = Box::pin(async move { _ = client.batch_execute("ROLLBACK").await });
        if rollback.as_mut().now_or_never().is_none()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let removable = self.removable.take();
            runtime.spawn(async move {
                let Some(client) = removable else { return rollback.await };
                let is_silent = tokio::time::timeout(limit, rollback).await.is_err();
                if is_silent && let Some(DeadpoolClient(object)) = Arc::into_inner(client) {
                    drop(Object::take(object));
                }
            });
        }
    }
}

impl Transaction for &Client {
    fn run_query<'a>(&'a mut self, query: &'a Query) -> BoxFuture<'a, Result<String, Error>> {
        Box::pin(run(self, query))
    }

    fn as_tokio_postgres(&self) -> Option<&Client> {
        Some(self)
    }
}
