//! What the broker decides for workers.

mod declare_jobs;
mod deployments;
mod refusals;
mod shared_history;
mod worker_reports;
