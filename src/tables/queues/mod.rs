//! Queues, and who may use them.

pub mod queue;
pub mod queue_grant;
