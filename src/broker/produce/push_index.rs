//! Finds the pushes of a transaction by message id and by partition. It is built only as far as a call needs it.

use crate::broker::produce::message::Push;
use crate::broker::produce::push_log::PushLog;
use crate::pg::process::interrupts;
use queen_core::types::{MessageId, TenantId};
use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::ops::Range;

/// The most pushes in a run. A search by id reads them all.
const MAX_RUN: usize = 64;

/// Pushes in a row for one partition, with consecutive ids.
struct Run {
    positions: Range<u64>,
    ids: Range<MessageId>,
    destination: u64,
    queue: u64,
}

#[derive(Default)]
pub struct PushIndex {
    runs: Vec<Run>,
    /// The runs that are not taken, each as its key and its place in `runs`.
    by_id: BTreeSet<(MessageId, usize)>,
    by_destination: BTreeSet<(u64, usize)>,
    /// The runs that were appended ahead of the others, in that order.
    taken: Vec<usize>,
}

/// Partitions with the same hash are only appended earlier than they must be.
fn destination_of(push: &Push<'_>) -> u64 {
    foldhash::quality::FixedState::default().hash_one(push.destination())
}

fn hash_of_queue(tenant: TenantId, queue: &str) -> u64 {
    foldhash::quality::FixedState::default().hash_one((tenant, queue))
}

impl PushIndex {
    fn catch_up(&mut self, log: &mut PushLog) {
        let (mut position, mut buffer) = (self.runs.last().map_or(0, |run| run.positions.end), Vec::new());
        let known = self.runs.len();
        while position < log.end() {
            interrupts::check();
            let (push, next) = log.outline(position, &mut buffer);
            let (id, destination) = (push.id.unwrap_or_default(), destination_of(&push));
            match self.runs[known..].last_mut() {
                Some(run)
                    if (run.ids.end, run.destination) == (id, destination)
                        && id.steps_from(run.ids.start) < Some(MAX_RUN) =>
                {
                    (run.positions.end, run.ids.end) = (next, id.next());
                }
                _ => {
                    let queue = hash_of_queue(push.tenant, &push.queue);
                    self.runs.push(Run { positions: position..next, ids: id..id.next(), destination, queue });
                    self.list(self.runs.len() - 1);
                }
            }
            position = next;
        }
    }

    fn list(&mut self, n: usize) {
        self.by_id.insert((self.runs[n].ids.start, n));
        self.by_destination.insert((self.runs[n].destination, n));
    }

    fn unlist(&mut self, n: usize) {
        self.by_id.remove(&(self.runs[n].ids.start, n));
        self.by_destination.remove(&(self.runs[n].destination, n));
    }

    /// Returns the positions of a few pushes, among which is the last one with this id that is not taken.
    pub fn near_id(&mut self, log: &mut PushLog, id: MessageId) -> Option<Range<u64>> {
        self.catch_up(log);
        let near = self.by_id.range((id.minus(MAX_RUN), 0)..=(id, usize::MAX)).map(|&(_, n)| n);
        near.filter(|&n| self.runs[n].ids.contains(&id)).max().map(|n| self.runs[n].positions.clone())
    }

    /// Returns the positions from `start` on that are not taken, and may have pushes for this queue.
    pub fn of_queue(&mut self, log: &mut PushLog, tenant: TenantId, queue: &str, start: u64) -> Vec<Range<u64>> {
        self.catch_up(log);
        let queue = hash_of_queue(tenant, queue);
        let runs = (self.run_at(start)..self.runs.len()).filter(|&n| self.runs[n].queue == queue && self.is_listed(n));
        runs.map(|n| self.runs[n].positions.start.max(start)..self.runs[n].positions.end).collect()
    }

    pub fn is_taken(&self, position: u64) -> bool {
        let n = self.run_at(position);
        n < self.runs.len() && !self.is_listed(n)
    }

    fn run_at(&self, position: u64) -> usize {
        self.runs.partition_point(|run| run.positions.end <= position)
    }

    fn is_listed(&self, n: usize) -> bool {
        self.by_id.contains(&(self.runs[n].ids.start, n))
    }

    /// Takes the pushes for the partitions of `later`, and returns their positions, in order for each partition.
    pub fn take(&mut self, log: &mut PushLog, later: &[Push<'_>]) -> Vec<Range<u64>> {
        self.catch_up(log);
        let before = self.taken.len();
        for destination in later.iter().map(destination_of) {
            while let Some(&(_, n)) = self.by_destination.range((destination, 0)..=(destination, usize::MAX)).next() {
                self.unlist(n);
                self.taken.push(n);
            }
        }
        self.taken[before..].iter().map(|&n| self.runs[n].positions.clone()).collect()
    }

    /// Returns the parts of a range that are not taken.
    pub fn rest_of(&self, Range { mut start, end }: Range<u64>) -> Vec<Range<u64>> {
        let mut rest = Vec::new();
        for n in self.run_at(start)..self.runs.len() {
            if !self.is_listed(n) {
                let positions = &self.runs[n].positions;
                rest.push(start..positions.start);
                start = positions.end;
            }
        }
        rest.push(start..end);
        rest.retain(|range| !range.is_empty());
        rest
    }

    pub fn taken_count(&self) -> usize {
        self.taken.len()
    }

    /// Goes back to when the log had `end` bytes, and `taken_count` runs were taken.
    pub fn roll_back(&mut self, end: u64, taken_count: usize) {
        for n in self.taken.split_off(taken_count.min(self.taken.len())) {
            self.list(n);
        }
        while self.runs.last().is_some_and(|run| run.positions.end > end) {
            self.unlist(self.runs.len() - 1);
            self.runs.pop();
        }
    }

    pub fn clear(&mut self) {
        if !self.runs.is_empty() {
            *self = Self::default();
        }
    }
}
