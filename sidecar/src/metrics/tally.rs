//! Defines the counters of pushes, pops and acks that the sidecar keeps, and how they are added up.

use derive_more::AddAssign;
use std::ops::AddAssign;

#[derive(AddAssign, Clone, Copy, PartialEq, Default, Debug)]
pub struct Tally {
    /// Number of push requests, where a request counts once for each queue that it pushes to.
    pub push_requests: u64,
    /// Number of pushed messages, including those that deduplication has dropped.
    pub push_messages: u64,
    /// Number of pops, including pops that found no messages.
    pub pop_requests: u64,
    pub pop_messages: u64,
    pub pop_empty: u64,
    /// Number of ack requests. An ack request does not name its queue, so acks are not counted per queue.
    pub ack_requests: u64,
    pub ack_success: u64,
    pub ack_failed: u64,
    /// Number of acknowledgments that have created a dead letter.
    pub dead_letters: u64,
    pub transactions: u64,
    /// How old the first message in each pop's response was when it was popped.
    pub lag: Lag,
    /// Number of pops that are waiting for messages, sampled once a minute.
    pub parked: u64,
    /// Number of database calls that have failed for a reason other than an invalid request.
    pub database_errors: u64,
}

#[derive(Clone, Copy, PartialEq, Default, Debug)]
pub struct Lag {
    pub count: u64,
    pub sum_ms: u64,
    pub max_ms: u64,
}

impl Lag {
    pub fn avg_ms(&self) -> u64 {
        self.sum_ms / self.count.max(1)
    }
}

impl AddAssign for Lag {
    fn add_assign(&mut self, other: Lag) {
        self.count += other.count;
        self.sum_ms += other.sum_ms;
        self.max_ms = self.max_ms.max(other.max_ms);
    }
}
