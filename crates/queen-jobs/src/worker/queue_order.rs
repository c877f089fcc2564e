//! Decides in which order a worker asks its queues.

use crate::backend::{DATABASE_RETRY_PAUSE, Queue};
use std::time::Duration;
use tokio::time::Instant;

/// A queue that was found empty comes last for this many rounds, but not for longer than this time. Otherwise each batch
/// of a busy queue would cost a pop of every empty one.
const EMPTY_ROUNDS: u64 = 2;
const EMPTY_TIME: Duration = Duration::from_millis(5);

/// Queues that the user has ranked come first. Among the others, the turn passes from each one that has delivered to
/// the next, so busy queues get equally many turns.
pub(super) struct QueueOrder {
    queues: Vec<Entry>,
    /// The number of ranked queues, which are the first ones.
    ranked: usize,
    /// The index of the queue whose turn it is.
    next: usize,
    round: u64,
}

struct Entry {
    queue: Queue,
    /// The round and the time at which the last pop has emptied the queue.
    emptied: Option<(u64, Instant)>,
    /// The end of the pause after a failed pop.
    paused_until: Option<Instant>,
}

impl Entry {
    fn rest_of_pause(&self, now: Instant) -> Option<Duration> {
        self.paused_until.filter(|until| *until > now).map(|until| until - now)
    }
}

impl QueueOrder {
    pub fn new(queues: Vec<Queue>, ranked: usize) -> Self {
        let queues = queues.into_iter().map(|queue| Entry { queue, emptied: None, paused_until: None }).collect();
        Self { queues, ranked, next: ranked, round: 0 }
    }

    pub fn queue(&self, index: usize) -> &Queue {
        &self.queues[index].queue
    }

    /// Returns the indexes of the queues to ask, until the worker has no more room.
    pub fn begin_round(&mut self) -> Vec<usize> {
        self.round += 1;
        let now = Instant::now();
        let is_empty = |(round, time): (u64, Instant)| self.round <= round + EMPTY_ROUNDS && now < time + EMPTY_TIME;
        let mut order: Vec<_> =
            (0..self.ranked).chain(self.next..self.queues.len()).chain(self.ranked..self.next).collect();
        order[self.ranked..].sort_by_key(|index| self.queues[*index].emptied.is_some_and(is_empty));
        order.retain(|index| self.queues[*index].rest_of_pause(now).is_none());
        order
    }

    /// Records that a queue has delivered `taken` messages when the worker had room for `slots`.
    pub fn record(&mut self, index: usize, taken: usize, slots: usize) {
        self.queues[index].emptied = (taken < slots).then(|| (self.round, Instant::now()));
        if taken > 0 && index >= self.ranked {
            self.next = index + 1;
        }
    }

    /// Leaves out a queue whose pop has failed. The others go on.
    pub fn pause(&mut self, index: usize) {
        self.queues[index].paused_until = Some(Instant::now() + DATABASE_RETRY_PAUSE);
    }

    /// Returns the queues to wait for, and the time until a paused one must be asked again.
    pub fn to_wait_for(&self) -> (Vec<String>, Option<Duration>) {
        let now = Instant::now();
        let active = self.queues.iter().filter(|entry| entry.rest_of_pause(now).is_none());
        let pause = self.queues.iter().filter_map(|entry| entry.rest_of_pause(now)).min();
        (active.map(|entry| entry.queue.name.clone()).collect(), pause)
    }
}
