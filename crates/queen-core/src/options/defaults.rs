//! The defaults that depend on how a queue is created. They start from those of `table.rs`.

use super::{Backoff, Parallel, QueueOptions};
use crate::names::namespace_task;

/// The interface through which a queue is created or configured. Some options have another default in SQL.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Interface {
    /// The SQL functions for applications.
    Sql,
    /// The Queen MQ API. Its published clients expect its defaults.
    QueenMq,
}

impl Default for QueueOptions {
    fn default() -> Self {
        Self::configured_default()
    }
}

impl QueueOptions {
    /// Returns the options from which a [preset](crate::defaults::Preset) starts.
    pub fn default_of(interface: Interface) -> Self {
        match interface {
            Interface::Sql => {
                Self { retry_backoff: Backoff::Exponential, parallel: Parallel::Default, ..Self::configured_default() }
            }
            Interface::QueenMq => Self::configured_default(),
        }
    }

    /// Turns the defaults of `configure` into those of a queue that a push or pop creates: a lease time of 60 seconds, and
    /// namespace and task from the queue's name.
    pub fn of_pushed_queue(self, queue: &str) -> Self {
        let (namespace, task) = namespace_task(queue);
        Self { namespace, task, lease_time: 60, ..self }
    }
}
