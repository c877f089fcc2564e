//! The sidecar: queen's HTTP server, whose API is compatible with the message broker Queen MQ 1.6. This crate also
//! contains `queen dlq`, the command-line tool for dead letters.
//!
//! The code of an HTTP route parses the request, usually calls one SQL function, and writes the response. SQL functions
//! in PostgreSQL decide what happens to messages, for example which messages a pop returns. The sidecar adds
//! authentication ([`auth`]), combines requests into one transaction ([`batching`]), and lets pops wait without a
//! database connection ([`long_poll`]).

// Allow `unwrap` in tests, because a panic makes the test fail.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used))]

pub mod auth;
pub mod background_tasks;
pub mod batching;
pub mod cli;
pub mod cli_flags;
pub mod config;
pub mod database;
pub mod dead_letter_json;
pub mod dlq_cli;
pub mod environment;
pub mod error;
pub mod http;
pub mod iso_time;
pub mod json;
pub mod live_status;
pub mod logging;
pub mod long_poll;
pub mod maintenance_mode;
pub mod memory;
mod message_cli;
pub mod metrics;
pub mod middleware;
pub mod people;
pub mod recent_results;
pub mod routes;
pub mod samples;
pub mod server;
pub mod state;
pub mod time_input;
