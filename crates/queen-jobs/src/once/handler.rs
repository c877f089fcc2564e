//! Wraps a function that takes a transaction as a [`Handler`].

use super::pool::Pool;
use super::run;
use super::supervisor::Supervisor;
use crate::backend::driver::{Source, Transaction};
use crate::context::Context;
use crate::errors::JobError;
use crate::handler::{Argument, Handler, States};
use futures_util::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Runs a handler in a transaction that also completes its job or event, so that its changes are stored exactly once.
///
/// The handler's second argument is a connection of `pool` in that transaction: see [`OncePool`]. Up to three more can
/// be [`Context`] and [`State`](crate::State).
///
/// ```no_run
/// use queen_jobs::{Client, JobError, Subscriber, once};
///
/// #[derive(serde::Deserialize)]
/// struct Paid { cents: i64 }
///
/// async fn book(event: Paid, tx: &Client) -> Result<(), JobError> {
///     tx.execute("INSERT INTO booking (cents) VALUES ($1)", &[&event.cents]).await?;
///     Ok(())
/// }
///
/// # async fn example(pool: queen_jobs::Pool) -> Result<(), queen_jobs::Error> {
/// let ledger = Subscriber::new("billing", "ledger").on("Paid", once(&pool, book));
/// ledger.worker().run_until(pool, queen_jobs::stop_signal()).await
/// # }
/// ```
///
/// - What was done before is skipped, also if a person replays it. The handler of a batch gets only the new events.
/// - An error, a deferral, the time limit and a lost lease roll the work back, and end a statement that still runs.
/// - So does an `Ok` after the handler has seen [`Context::is_cancelled`] as true.
/// - A handler that ends the transaction itself gets a dead letter with the code `committed_early`. Savepoints are fine.
/// - Waiting for a connection uses no attempt, and none of [`Worker::timeout`](crate::Worker::timeout).
/// - All handlers of a pool leave one of its connections free, if its size is known and above 1.
/// - With [`Worker::handle_with_result`](crate::Worker::handle_with_result), the transaction also stores the result.
///
/// The pool must lead to the database of the queue.
pub fn once<P: OncePool, F>(pool: P, handler: F) -> Once<P::Connection, F> {
    Once {
        pool: Pool::of(pool.into_source()),
        changes_role: Arc::default(),
        handler: Arc::new(handler),
        connection: PhantomData,
    }
}

/// The [`Handler`] that [`once`] returns.
#[must_use]
pub struct Once<C, F> {
    pool: Arc<Pool>,
    changes_role: Arc<AtomicBool>,
    handler: Arc<F>,
    connection: PhantomData<fn(C)>,
}

/// A pool from which [`once`] takes its connections.
///
/// | pool | the handler's second argument |
/// | --- | --- |
/// | `&PgPool` of sqlx | `&mut PgConnection` |
/// | `&Pool` of deadpool-postgres | `&Client` |
/// | a function whose future returns a `Client` of another pool, as `get_owned` of bb8 does. After an error, it is called again | `&Client` |
pub trait OncePool {
    /// The connection that the handler borrows.
    type Connection;

    #[doc(hidden)]
    fn into_source(self) -> Arc<dyn Source>;
}

/// An async function whose future borrows the connection `C` for `'c`. `AsyncFn` cannot say that this future is `Send`.
pub trait Borrowing<'c, J, C, Arguments, Output> {
    fn start(&self, job: J, connection: C, arguments: Arguments) -> BoxFuture<'c, Result<Output, JobError>>;
}

/// The arguments of a handler after its connection.
pub trait FurtherArguments: Clone + Send + Sync + 'static {
    fn take(context: &Context, states: &States) -> Option<Self>;
    fn missing(states: &States) -> Option<&'static str>;
}

macro_rules! implement_arguments {
    ($($name:ident: $argument:ident),*) => {
        impl<'c, J, C, F, R, O, $($argument,)*> Borrowing<'c, J, C, ($($argument,)*), O> for F
        where
            F: Fn(J, C, $($argument),*) -> R,
            R: Future<Output = Result<O, JobError>> + Send + 'c,
        {
            fn start(&self, job: J, connection: C, ($($name,)*): ($($argument,)*)) -> BoxFuture<'c, Result<O, JobError>> {
                Box::pin(self(job, connection, $($name),*))
            }
        }

        #[allow(unused_variables)]
        impl<$($argument: Argument + Clone + Sync,)*> FurtherArguments for ($($argument,)*) {
            fn take(context: &Context, states: &States) -> Option<Self> {
                Some(($($argument::take(context, states)?,)*))
            }

            fn missing(states: &States) -> Option<&'static str> {
                None$(.or_else(|| $argument::missing(states)))*
            }
        }
    };
}

implement_arguments!();
implement_arguments!(first: A1);
implement_arguments!(first: A1, second: A2);
implement_arguments!(first: A1, second: A2, third: A3);

/// A driver's connection that can be lent to the handler `F`.
pub trait LendsTo<F, J, Arguments, Output> {
    /// Returns `None` if the transaction belongs to another driver.
    fn start<'c>(
        handler: &F,
        job: J,
        transaction: &'c mut dyn Transaction,
        arguments: Arguments,
    ) -> Option<BoxFuture<'c, Result<Output, JobError>>>;
}

#[diagnostic::do_not_recommend]
impl<C, F, J, Arguments, Output> Handler<J, Arguments, Output> for Once<C, F>
where
    C: LendsTo<F, J, Arguments, Output> + 'static,
    F: Send + Sync + 'static,
    J: DeserializeOwned + Send + 'static,
    Arguments: FurtherArguments,
    Output: Serialize + 'static,
{
    fn missing_state(&self, states: &States) -> Option<&'static str> {
        Arguments::missing(states)
    }

    /// A skipped job has no output, so the worker calls [`Self::call_in_transaction`] instead.
    fn call(&self, _: J, _: &Context, _: &States) -> Option<BoxFuture<'static, Result<Output, JobError>>> {
        None
    }

    fn owns_transaction(&self) -> bool {
        true
    }

    fn call_in_transaction(
        &self,
        job: J,
        context: &Context,
        states: &States,
    ) -> Option<BoxFuture<'static, Result<(), JobError>>> {
        let arguments = Arguments::take(context, states)?;
        let handler = self.handler.clone();
        let job_context = context.clone();
        let mut whole = Some(job);
        let work: run::Work = Box::new(move |transaction, state| {
            let job = match whole.take() {
                Some(job) if state.is_all_new() => job,
                _ => crate::values::decode::job_from_json(&state.new_payload()?)?,
            };
            let running = C::start(&handler, job, transaction, arguments.clone())
                .ok_or_else(|| JobError::fatal("run_all needs a transaction of the same driver as the pool of once"))?;
            let context = job_context.clone();
            Ok(Box::pin(async move { running.await.map(|result| context.keep_returned(&result)) }))
        });
        let supervisor = states.get::<Arc<Supervisor>>().unwrap_or_default();
        let attempt = run::Attempt::new(work, context.clone(), supervisor, self.changes_role.clone())?;
        Some(Box::pin(attempt.run(self.pool.clone())))
    }
}
