//! Enqueues and publishes through a driver that the library does not know.

use crate::backend::statement::Push;
use crate::errors::Error;
use crate::events::publish::{PublishOptions, type_and_push};
use crate::hooks;
use crate::job::Job;
use crate::producer::enqueue::{Options, push};
use crate::producer::statements::push_items;
use crate::values::encode::SentAs;
use serde::Serialize;

/// The SQL that stores a job or an event, for a transaction of [Diesel, SeaORM](crate#diesel-and-seaorm) or any other driver.
///
/// Creating it calls the [hooks](hooks::before_enqueue), and adds the current trace. Nothing is stored until you run it.
#[derive(Clone, Debug)]
#[must_use = "nothing is stored until you run the statement"]
#[non_exhaustive]
pub struct PushStatement {
    /// Returns one row, with the text columns `message_id` and `status` of `queen.push_items`.
    pub sql: String,
    /// The value of `$1`. Bind it as text.
    pub parameter: String,
}

impl PushStatement {
    /// Returns the statement for [`enqueue_with`](crate::enqueue_with).
    ///
    /// # Errors
    /// Returns an error if the job would not arrive as it is, if the options do not fit together, or if a hook refuses it.
    pub fn job<J: Job>(job: &J, options: Options) -> Result<Self, Error> {
        Self::new(J::NAME, push(job, options, SentAs::Text)?)
    }

    /// Returns the statement for [`publish_with`](crate::publish_with).
    ///
    /// # Errors
    /// Returns an error if the event cannot be written as JSON, or if a hook refuses it.
    pub fn event(queue: &str, event: &impl Serialize, options: PublishOptions) -> Result<Self, Error> {
        let (event_type, push) = type_and_push(queue, event, options)?;
        Self::new(&event_type, push)
    }

    fn new(job_type: &str, mut push: Push) -> Result<Self, Error> {
        hooks::call_before_enqueue(job_type, &push.queue, &mut push.headers)?;
        #[cfg(feature = "opentelemetry")]
        let _span = crate::opentelemetry::begin_enqueue(job_type, &mut push);
        let (call, parameter) = push_items(&[push])?;
        Ok(Self { sql: format!("SELECT message_id::text, status FROM {call}"), parameter })
    }
}
