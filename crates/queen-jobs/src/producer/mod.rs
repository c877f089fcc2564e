//! Enqueues jobs and flows, and asks what has become of them.

pub(crate) mod enqueue;
pub(crate) mod flow;
pub(crate) mod push_statement;
pub(crate) mod result;
mod statements;
mod unique;
