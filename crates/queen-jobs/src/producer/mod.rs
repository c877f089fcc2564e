//! Enqueues jobs and flows, and asks what has become of them.

pub(crate) mod enqueue;
pub(crate) mod flow;
pub(crate) mod result;
pub(crate) mod statements;
mod unique;
