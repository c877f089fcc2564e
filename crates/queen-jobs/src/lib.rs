#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![warn(missing_docs)]
// Without a driver, only MemoryBackend remains, which does not need all fields.
#![cfg_attr(not(any(feature = "tokio-postgres", feature = "sqlx")), allow(dead_code))]
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used))]

mod attempt_result;
mod backend;
mod batch_event;
#[cfg(any(feature = "tokio-postgres", feature = "sqlx"))]
mod connections;
mod context;
mod decode;
mod defaults;
mod enqueue;
mod envelope;
mod error;
mod failover;
mod flow;
mod flow_counts;
mod handler;
mod headers;
pub mod hooks;
mod job;
mod job_outcome;
mod job_state;
mod log;
mod memory;
mod once;
mod once_state;
mod once_transaction;
mod panic;
mod policy;
mod progress;
mod publish;
#[cfg(any(feature = "tokio-postgres", feature = "sqlx"))]
mod push_item;
#[cfg(feature = "queuey")]
pub mod queuey;
mod result;
mod returned;
mod schedule;
#[cfg(feature = "sentry")]
pub mod sentry;
mod signal;
#[cfg(any(feature = "tokio-postgres", feature = "sqlx"))]
mod sql;
#[cfg(feature = "sqlx")]
mod sqlx;
mod statement;
pub mod testing;
#[cfg(feature = "tokio-postgres")]
mod tokio_postgres;
#[cfg(feature = "opentelemetry")]
mod trace_context;
mod traceback;
mod unique;
mod unknown_jobs;
mod worker;

#[cfg(feature = "tokio-postgres")]
pub use crate::tokio_postgres::connect;
#[cfg(feature = "tokio-postgres")]
pub use ::tokio_postgres::Client;
pub use attempt_result::{Attempt, AttemptResult};
pub use backend::Database;
pub use batch_event::BatchEvent;
pub use context::Context;
#[cfg(feature = "tokio-postgres")]
pub use deadpool_postgres::Pool;
pub use enqueue::{Cancelled, Options, cancel, enqueue, enqueue_many, enqueue_many_with, enqueue_with};
pub use envelope::Envelope;
pub use error::{BoxError, Error, JobError};
pub use flow::{
    CancelledFlow, FlowOptions, FlowStage, FlowState, cancel_flow, flow_members, flow_state, open_flow, open_flow_with,
    seal_flow,
};
pub use flow_counts::FlowCounts;
pub use handler::{Argument, Handler, State};
pub use headers::Headers;
pub use job::{Job, Priority, Retry};
pub use job_outcome::JobOutcome;
pub use job_state::{JobState, job_state};
pub use memory::{AttemptLog, MemoryBackend};
pub use once::{Once, OncePool, once};
pub use publish::{PublishOptions, publish, publish_with};
pub use result::{JobResult, KeepResult, ResultOf, ResultState};
pub use signal::stop_signal;
pub use statement::Connection;
#[cfg(feature = "opentelemetry")]
pub use trace_context::link_delayed_jobs;
pub use worker::{DeadLetter, EventTypes, Stats, Subscriber, Worker, declare};
