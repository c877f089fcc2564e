//! Functions that this process calls for all its jobs: before an enqueue, around an attempt, and after it.
//!
//! Add them once, when the program starts. They stay until it ends, and are called in the order in which they were added.
//!
//! ```
//! use queen_jobs::hooks;
//!
//! hooks::before_enqueue(|job| {
//!     job.headers.insert("release".into(), "2.4".into());
//!     Ok(())
//! });
//! hooks::around_attempt(|context, handler| async move {
//!     println!("{} is from release {:?}", context.job_type(), context.headers().get("release"));
//!     handler.await
//! });
//! hooks::after_attempt(|context, attempt| println!("{}: {:?} after {:?}", context.queue(), attempt.result, attempt.duration));
//! ```

use crate::context::Context;
use crate::errors::{BoxError, Error, JobError};
use crate::values::headers::Headers;
use crate::values::outcomes::Attempt;
use futures_util::future::BoxFuture;
use std::sync::OnceLock;

/// A job that is about to be enqueued.
#[derive(Debug)]
#[non_exhaustive]
pub struct NewJob<'a> {
    /// The name of the job type.
    pub job_type: &'a str,
    /// The queue to which the job goes.
    pub queue: &'a str,
    /// The headers that are stored with the job.
    pub headers: &'a mut Headers,
}

/// Runs the handler, inside of the hooks that were added later. A panic and a timeout are errors.
pub type Next = BoxFuture<'static, Result<(), JobError>>;

type Before = dyn Fn(&mut NewJob<'_>) -> Result<(), BoxError> + Send + Sync;
type Around = dyn Fn(Context, Next) -> Next + Send + Sync;
type After = dyn Fn(&Context, &Attempt) + Send + Sync;

static BEFORE: List<Before> = List::new();
static AROUND: List<Around> = List::new();
static AFTER: List<After> = List::new();

/// Calls a function before each job is enqueued, but not for the runs of schedules. If it fails, no statement is sent, and
/// the caller gets [`Error::Hook`].
pub fn before_enqueue(hook: impl Fn(&mut NewJob<'_>) -> Result<(), BoxError> + Send + Sync + 'static) {
    BEFORE.push(Box::new(hook));
}

/// Wraps each call of a handler. The function must await its second argument, and its own result is that of the attempt.
/// The first hook is the outermost one. [`Worker::timeout`](crate::Worker::timeout) limits only the handler, but after that
/// time, the attempt fails even if the hook returns `Ok`.
pub fn around_attempt<R>(hook: impl Fn(Context, Next) -> R + Send + Sync + 'static)
where
    R: Future<Output = Result<(), JobError>> + Send + 'static,
{
    AROUND.push(Box::new(move |context, next| Box::pin(hook(context, next))));
}

/// Calls a function after each attempt, also if no handler could run. It must not block. Its panic is logged, and does
/// not affect the job.
pub fn after_attempt(hook: impl Fn(&Context, &Attempt) + Send + Sync + 'static) {
    AFTER.push(Box::new(hook));
}

pub(crate) fn call_before_enqueue(job_type: &str, queue: &str, headers: &mut Headers) -> Result<(), Error> {
    BEFORE.iter().try_for_each(|hook| hook(&mut NewJob { job_type, queue, headers })).map_err(Error::Hook)
}

pub(crate) fn are_around_attempts() -> bool {
    AROUND.0.get().is_some()
}

pub(crate) fn wrap(context: &Context, handler: Next) -> Next {
    let hooks: Vec<&'static Around> = AROUND.iter().collect();
    hooks.into_iter().rfold(handler, |next, hook| {
        let context = context.for_hook();
        // The call waits for the first poll, so that it also happens inside of the outer hooks.
        Box::pin(async move { hook(context, next).await })
    })
}

pub(crate) fn after_attempts() -> impl Iterator<Item = &'static After> {
    AFTER.iter()
}

/// A list that only grows, so reading it needs no lock.
struct List<T: ?Sized>(OnceLock<(Box<T>, Box<Self>)>);

impl<T: ?Sized> List<T> {
    const fn new() -> Self {
        Self(OnceLock::new())
    }

    fn push(&self, item: Box<T>) {
        if let (Err((item, _)), Some((_, rest))) = (self.0.set((item, Box::new(Self::new()))), self.0.get()) {
            rest.push(item);
        }
    }

    fn iter(&self) -> impl Iterator<Item = &T> {
        std::iter::successors(self.0.get(), |(_, rest)| rest.0.get()).map(|(item, _)| &**item)
    }
}
