#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![warn(missing_docs)]
// Without a driver, only MemoryBackend remains, which does not need all fields.
#![cfg_attr(not(any(feature = "tokio-postgres", feature = "sqlx")), allow(dead_code))]
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used))]

mod backend;
mod common;
mod context;
mod drivers;
mod errors;
mod events;
mod handler;
pub mod hooks;
mod job;
mod once;
#[cfg(feature = "opentelemetry")]
mod opentelemetry;
mod producer;
mod push_statement;
#[cfg(feature = "queuey")]
pub mod queuey;
mod retry;
#[cfg(feature = "sentry")]
pub mod sentry;
mod subscriber;
pub mod testing;
mod values;
mod worker;

#[cfg(feature = "opentelemetry")]
pub use crate::opentelemetry::link_delayed_jobs;
pub use backend::Database;
pub use backend::StartAt;
pub use backend::driver::Connection;
pub use context::{BatchEvent, Context};
#[cfg(feature = "tokio-postgres")]
pub use deadpool_postgres::Pool;
#[cfg(feature = "tokio-postgres")]
pub use drivers::tokio_postgres::connect;
pub use errors::{BoxError, Error, JobError};
pub use events::publish::{PublishOptions, publish, publish_with};
pub use handler::{Argument, Handler, State};
pub use job::{Job, Priority};
pub use once::handler::{Once, OncePool, once};
pub use producer::enqueue::{Cancelled, Options, cancel, enqueue, enqueue_many, enqueue_many_with, enqueue_with};
pub use producer::flow::{
    CancelledFlow, FlowOptions, FlowStage, FlowState, cancel_flow, flow_members, flow_state, open_flow, open_flow_with,
    seal_flow,
};
pub use producer::result::{JobResult, JobState, KeepResult, ResultOf, ResultState, job_state};
pub use push_statement::PushStatement;
pub use retry::Retry;
pub use subscriber::{EventTypes, Subscriber};
pub use testing::memory::{AttemptLog, MemoryBackend};
#[cfg(feature = "tokio-postgres")]
pub use tokio_postgres::Client;
pub use values::envelope::Envelope;
pub use values::headers::Headers;
pub use values::outcomes::{Attempt, AttemptResult, FlowCounts, JobOutcome};
pub use worker::signals::stop_signal;
pub use worker::{DeadLetter, Stats, Worker, declare};
