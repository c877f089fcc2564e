//! Publishes events, and has what a worker needs to handle them in order and in batches.

pub(crate) mod blocked_keys;
pub(crate) mod duplicate_subscribers;
pub(crate) mod outages;
pub(crate) mod pops;
pub(crate) mod publish;

/// Stands for all events without another handler.
pub(crate) const ALL_TYPES: &str = "*";
