//! Configures, cleans and drops queues.

pub mod configure;
pub mod declare_jobs;
pub mod drop;
mod empty_partitions;
pub mod maintenance;
mod old_records;
pub mod retention;
