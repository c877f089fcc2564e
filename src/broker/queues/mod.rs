//! Configures and drops queues.

pub mod configure;
pub mod declare_jobs;
pub mod drop;
pub mod service_rights;
