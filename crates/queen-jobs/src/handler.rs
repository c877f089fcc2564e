//! Calls async functions as handlers, and gives them the arguments that they ask for.

use crate::backend::delivery::{AttemptState, Progress};
use crate::common::panic::Panic;
use crate::context::Context;
use crate::errors::JobError;
use crate::producer::result::KeepResult;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use std::any::{Any, TypeId, type_name};
use std::collections::HashMap;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::time::Duration;
use tokio::time::Instant;

/// An async function that runs jobs of the type `J`. Its first argument is the job. Up to three more arguments can be
/// [`Context`] and [`State`], in any order. `Output` is the result of a [`KeepResult`](crate::KeepResult) job.
#[diagnostic::on_unimplemented(
    message = "this function is not a handler for jobs or events",
    label = "expected an `async fn(YourJob, ...) -> Result<_, JobError>`",
    note = "return `Result<_, JobError>`, not `anyhow::Result`; `?` converts anyhow's errors with the feature `anyhow` of queen-jobs",
    note = "after the job, take up to three of `Context` and `State<T>`: write `State<PgPool>`, not `PgPool`",
    note = "use `queen_jobs::State`, not axum's `State`",
    note = "the future must be `Send`: hold no `Rc` or `std::sync::MutexGuard` across an `await`; to see where, pass a call of the handler to `tokio::spawn`",
    note = "wrap a handler that takes a connection: `once(&pool, handler)`",
    note = "under `once`, the second argument is `&mut PgConnection` (sqlx) or `&Client` (tokio-postgres), not a `Transaction`"
)]
pub trait Handler<J, Arguments, Output = ()>: Send + Sync + 'static {
    /// Returns the name of a state that the handler needs, but the worker does not have.
    #[doc(hidden)]
    fn missing_state(&self, states: &States) -> Option<&'static str>;
    /// Runs the job. Returns `None` if a state is missing.
    #[doc(hidden)]
    fn call(&self, job: J, context: &Context, states: &States) -> Option<BoxFuture<'static, Result<Output, JobError>>>;
    /// Returns whether this is a handler of [`once`](crate::once).
    #[doc(hidden)]
    fn owns_transaction(&self) -> bool {
        false
    }
    /// Replaces [`Self::call`] for such a handler, which stores its result itself.
    #[doc(hidden)]
    fn call_in_transaction(&self, _: J, _: &Context, _: &States) -> Option<BoxFuture<'static, Result<(), JobError>>> {
        None
    }
}

pub(crate) async fn within<T>(
    limit: Option<Duration>,
    delivery: &Progress,
    handler: impl Future<Output = Result<T, JobError>>,
) -> Result<T, JobError> {
    let unfinished = Unfinished(delivery);
    let result = match limit {
        Some(limit) => {
            let _deadline = Deadline::set(limit, delivery);
            // A handler that blocks its thread returns although its time is over.
            let result = tokio::time::timeout(limit, handler).await.ok().filter(|_| !delivery.is_overdue());
            result.ok_or_else(|| time_out(limit, delivery))?
        }
        None => handler.await,
    };
    std::mem::forget(unfinished);
    delivery.record_finish();
    result
}

/// Records that a handler was dropped, which can cancel its threads and tasks.
struct Unfinished<'a>(&'a Progress);

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        self.0.record_drop();
    }
}

/// Lifts the time limit from the threads and tasks of a handler that has ended in time.
struct Deadline<'a>(&'a Progress);

impl<'a> Deadline<'a> {
    fn set(limit: Duration, delivery: &'a Progress) -> Self {
        delivery.set_deadline(Instant::now().checked_add(limit));
        Self(delivery)
    }
}

impl Drop for Deadline<'_> {
    fn drop(&mut self) {
        if self.0.state() != AttemptState::TimedOut {
            self.0.set_deadline(None);
        }
    }
}

pub(crate) fn time_out(limit: Duration, delivery: &Progress) -> JobError {
    delivery.enter(AttemptState::TimedOut);
    JobError::retryable(format!("the attempt took longer than {limit:?}"))
}

pub(crate) async fn without_panic(handler: impl Future<Output = Result<(), JobError>>) -> Result<(), JobError> {
    AssertUnwindSafe(handler).catch_unwind().await.unwrap_or_else(|panic| Err(Panic::new(panic).into()))
}

/// Runs a handler, and keeps its result for the acknowledgment.
pub(crate) struct Keeping<H>(pub H);

#[diagnostic::do_not_recommend]
impl<J: KeepResult, Arguments, H: Handler<J, Arguments, J::Output>> Handler<J, Keeping<Arguments>> for Keeping<H> {
    fn missing_state(&self, states: &States) -> Option<&'static str> {
        self.0.missing_state(states)
    }

    fn call(&self, job: J, context: &Context, states: &States) -> Option<BoxFuture<'static, Result<(), JobError>>> {
        let (running, context) = (self.0.call(job, context, states)?, context.clone());
        Some(Box::pin(async move { running.await.map(|result| context.keep_returned(&result)) }))
    }

    fn owns_transaction(&self) -> bool {
        self.0.owns_transaction()
    }

    fn call_in_transaction(
        &self,
        job: J,
        context: &Context,
        states: &States,
    ) -> Option<BoxFuture<'static, Result<(), JobError>>> {
        self.0.call_in_transaction(job, context, states)
    }
}

/// An argument of a handler: a clone of the value that was given to [`Worker::state`](crate::Worker::state).
///
/// ```
/// # use queen_jobs::{JobError, State};
/// # struct SendEmail;
/// #[derive(Clone)]
/// struct Mailer;
///
/// async fn send_email(job: SendEmail, State(mailer): State<Mailer>) -> Result<(), JobError> {
///     Ok(())
/// }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct State<T>(pub T);

/// The states of a worker, by type.
#[doc(hidden)]
#[derive(Default)]
pub struct States(HashMap<TypeId, Box<dyn Any + Send + Sync>>);

impl States {
    pub(crate) fn insert<T: Clone + Send + Sync + 'static>(&mut self, state: T) {
        self.0.insert(TypeId::of::<T>(), Box::new(state));
    }

    pub(crate) fn get<T: Clone + 'static>(&self) -> Option<T> {
        self.0.get(&TypeId::of::<T>())?.downcast_ref::<T>().cloned()
    }
}

/// An argument of a handler after the job: [`Context`] or [`State`].
pub trait Argument: Sized + Send + 'static {
    /// Returns `None` if the worker does not have the state.
    #[doc(hidden)]
    fn take(context: &Context, states: &States) -> Option<Self>;
    /// Returns the type's name if the worker does not have the state.
    #[doc(hidden)]
    fn missing(states: &States) -> Option<&'static str>;
}

impl Argument for Context {
    fn take(context: &Context, _: &States) -> Option<Self> {
        Some(context.clone())
    }

    fn missing(_: &States) -> Option<&'static str> {
        None
    }
}

impl<T: Clone + Send + Sync + 'static> Argument for State<T> {
    fn take(_: &Context, states: &States) -> Option<Self> {
        states.get().map(State)
    }

    fn missing(states: &States) -> Option<&'static str> {
        states.get::<T>().is_none().then(type_name::<T>)
    }
}

/// Implements [`Handler`] for functions with these arguments after the job.
macro_rules! implement_handler {
    ($($argument:ident)*) => {
        impl<J, F, R, O, $($argument,)*> Handler<J, ($($argument,)*), O> for F
        where
            F: Fn(J, $($argument),*) -> R + Send + Sync + 'static,
            R: Future<Output = Result<O, JobError>> + Send + 'static,
            $($argument: Argument,)*
        {
            #[allow(unused_variables)]
            fn missing_state(&self, states: &States) -> Option<&'static str> {
                None$(.or_else(|| $argument::missing(states)))*
            }

            #[allow(unused_variables)]
            fn call(
                &self,
                job: J,
                context: &Context,
                states: &States,
            ) -> Option<BoxFuture<'static, Result<O, JobError>>> {
                Some(Box::pin(self(job, $($argument::take(context, states)?),*)))
            }
        }
    };
}

implement_handler!();
implement_handler!(A);
implement_handler!(A B);
implement_handler!(A B C);
