//! Counts this sidecar's requests and messages, since its start and for each minute of the last hour.

pub mod exposition;
pub mod forbidden;
pub mod histogram;
pub mod load;
pub mod minutes;
pub mod process;
pub mod tally;

use crate::error::CallError;
use crate::http::tenant::Tenant;
use forbidden::Forbidden;
use histogram::Histogram;
use load::LoadHistory;
use minutes::Minutes;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tally::{Lag, Tally};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    Push,
    Pop,
    Ack,
}

/// Counters for one kind of request: pushes, pops or acknowledgments.
#[derive(Default, Debug)]
pub struct Counts {
    pub requests: AtomicU64,
    pub messages: AtomicU64,
    /// Number of database calls, each of which can serve several requests.
    pub batches: AtomicU64,
    pub batch_items: AtomicU64,
    pub durations: Histogram,
}

impl Counts {
    /// Returns the average number of messages in one call to the database, or 0 before the first call.
    pub fn items_per_batch(&self) -> f64 {
        self.batch_items.load(Relaxed) as f64 / self.batches.load(Relaxed).max(1) as f64
    }
}

#[derive(Default, Debug)]
pub struct Metrics {
    /// The counters of pushes, pops and acknowledgments, in this order.
    pub operations: [Counts; 3],
    pub targeted: AtomicU64,
    /// Number of database calls for pops that name no partition.
    pub wildcard: AtomicU64,
    /// Number of pops that waited for more messages to fill their batch (queue option `minPopWaitTime`).
    pub fill_waits: AtomicU64,
    pub fill_wait_micros: AtomicU64,
    /// Number of database calls that have failed for a reason other than an invalid request.
    pub database_errors: AtomicU64,
    pub forbidden: Forbidden,
    /// Number of open client connections.
    pub connections: AtomicU64,
    pub minutes: Minutes,
    pub load: LoadHistory,
}

impl Metrics {
    pub fn of(&self, operation: Operation) -> &Counts {
        &self.operations[operation as usize]
    }

    pub fn batch(&self, operation: Operation, messages: usize, duration: Duration) {
        let counts = self.of(operation);
        counts.batches.fetch_add(1, Relaxed);
        counts.batch_items.fetch_add(messages as u64, Relaxed);
        counts.durations.add(duration);
    }

    /// Counts a failed database call, unless an invalid request has caused the failure.
    pub fn failed(&self, error: &CallError) {
        if !error.is_callers() {
            self.database_errors.fetch_add(1, Relaxed);
            self.minutes.count(Tenant::default(), "", Tally { database_errors: 1, ..Tally::default() });
        }
    }

    /// Counts a push request. `queues` contains the queue name of each pushed message.
    pub fn pushed<'a>(&self, tenant: Tenant, queues: impl Iterator<Item = &'a str>) {
        let mut messages = HashMap::<&str, u64>::new();
        queues.for_each(|queue| *messages.entry(queue).or_default() += 1);
        for (queue, push_messages) in messages {
            self.minutes.count(tenant, queue, Tally { push_requests: 1, push_messages, ..Tally::default() });
        }
    }

    /// Records a finished pop in the statistics. `lag` is the age of the first message that the pop has returned.
    pub fn popped(&self, tenant: Tenant, queue: &str, messages: usize, lag: Option<Duration>) {
        let lag = lag.map(|lag| lag.as_millis() as u64);
        let tally = Tally {
            pop_requests: 1,
            pop_messages: messages as u64,
            pop_empty: u64::from(messages == 0),
            lag: lag.map_or_else(Lag::default, |ms| Lag { count: 1, sum_ms: ms, max_ms: ms }),
            ..Tally::default()
        };
        self.minutes.count(tenant, queue, tally);
    }

    /// Records an ack request in the statistics, given the JSON array of its results.
    pub fn acked(&self, tenant: Tenant, results: &str) {
        #[derive(serde::Deserialize)]
        struct Settled {
            #[serde(default)]
            success: bool,
            dlq: Option<bool>,
        }
        let results = serde_json::from_str::<Vec<Settled>>(results).unwrap_or_default();
        let count = |filter: fn(&&Settled) -> bool| results.iter().filter(filter).count() as u64;
        let tally = Tally {
            ack_requests: 1,
            ack_success: count(|result| result.success),
            ack_failed: count(|result| !result.success),
            dead_letters: count(|result| result.dlq == Some(true)),
            ..Tally::default()
        };
        self.minutes.count(tenant, "", tally);
    }

    pub fn transacted(&self, tenant: Tenant) {
        self.minutes.count(tenant, "", Tally { transactions: 1, ..Tally::default() });
    }
}

#[cfg(test)]
mod tests;
