//! The jobs that a worker takes beyond its free slots: see "Prefetch" in `docs/internals/worker.md`.

use crate::job::Priority;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A pop takes as many further jobs as its queue has both started and completed in this time.
const WINDOW: Duration = Duration::from_millis(10);
const MAX_PREFETCH: usize = 1000;

/// A prefetched job starts within this time of its pop's answer, or is given back.
const MAX_WAIT: Duration = Duration::from_millis(50);

/// While prefetched jobs wait, completions gather for this time, so that most leases are completed whole.
pub(super) const MAX_SETTLE_DELAY: Duration = Duration::from_millis(10);

/// So many times the last prefetch may be unsettled, because several pops share a commit.
const UNSETTLED_PREFETCHES: usize = 4;

/// For each queue, when its last completed jobs have started.
#[derive(Default)]
pub(super) struct QuickJobs(HashMap<Arc<str>, VecDeque<Instant>>);

impl QuickJobs {
    pub fn note_done(&mut self, queue: &Arc<str>, started_at: Instant) {
        let starts = self.0.entry(queue.clone()).or_default();
        if starts.len() == MAX_PREFETCH {
            starts.pop_front();
        }
        starts.push_back(started_at);
    }

    /// Returns the prefetch that the next pop of a queue asks for.
    pub fn count(&mut self, queue: &str, now: Instant) -> usize {
        let Some(starts) = self.0.get_mut(queue) else { return 0 };
        starts.retain(|at| now.duration_since(*at) < WINDOW);
        starts.len()
    }
}

/// Orders a pop's prefetched jobs so that their partitions take turns. Otherwise one key would lose all that are given back.
/// Each job that is `starting` in a free slot has had a turn.
pub(super) fn in_turns<Job>(
    starting: &VecDeque<Job>,
    jobs: VecDeque<Job>,
    partition_of: impl Fn(&Job) -> Option<&str>,
) -> VecDeque<Job> {
    if jobs.iter().all(|job| partition_of(job) == partition_of(&jobs[0])) {
        return jobs;
    }
    let mut counts: HashMap<Option<&str>, usize> = HashMap::new();
    for partition in starting.iter().map(&partition_of) {
        *counts.entry(partition).or_default() += 1;
    }
    let mut places = Vec::with_capacity(jobs.len());
    for partition in jobs.iter().map(&partition_of) {
        let turn = counts.entry(partition).or_default();
        places.push((partition != Priority::Urgent.partition(), partition == Priority::Low.partition(), *turn));
        *turn += 1;
    }
    let mut placed: Vec<_> = places.into_iter().zip(jobs).collect();
    placed.sort_by_key(|(place, _)| *place);
    placed.into_iter().map(|(_, job)| job).collect()
}

/// The jobs of the last pop that have found no free slot.
pub(super) struct Waiting<Job> {
    jobs: VecDeque<Job>,
    ends_at: Instant,
    last_size: usize,
}

impl<Job> Waiting<Job> {
    /// `now` is the time of the pop's answer.
    pub fn new(jobs: VecDeque<Job>, now: Instant) -> Self {
        Self { last_size: jobs.len(), jobs, ends_at: now + MAX_WAIT }
    }

    /// Returns when the jobs are given back, if there are any.
    pub fn ends_at(&self) -> Option<Instant> {
        (!self.jobs.is_empty()).then_some(self.ends_at)
    }

    /// Returns how many more jobs than usual may be unsettled.
    pub fn extra_unsettled(&self) -> usize {
        UNSETTLED_PREFETCHES * self.last_size
    }

    /// Returns the job to start next, unless the wait is over.
    pub fn next(&mut self, now: Instant) -> Option<Job> {
        self.jobs.pop_front_if(|_| now <= self.ends_at)
    }

    /// Drops some of the jobs, which gives them back. The others keep their order.
    pub fn remove(&mut self, is_chosen: impl Fn(&Job) -> bool) {
        self.jobs.retain(|job| !is_chosen(job));
    }

    /// Returns the jobs to give back.
    pub fn take_rest(&mut self) -> VecDeque<Job> {
        if !self.jobs.is_empty() {
            self.last_size = 0;
        }
        std::mem::take(&mut self.jobs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn a_prefetch_follows_the_vectors() {
        let text = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/vectors/prefetch.json")).unwrap();
        let start = Instant::now();
        let at = |ms: &Value| start + Duration::from_millis(ms.as_u64().unwrap());
        for case in serde_json::from_str::<Vec<Value>>(&text).unwrap() {
            let (mut quick, mut waiting) = (QuickJobs::default(), Waiting::new(VecDeque::new(), start));
            for step in case["steps"].as_array().unwrap() {
                let (now, done) = (at(&step["ms"]), &step["done"]);
                for _ in 0..done["jobs"].as_u64().unwrap_or(0) {
                    quick.note_done(&done["queue"].as_str().unwrap().into(), at(&done["started_ms"]));
                }
                for (queue, count) in step["asks"].as_object().into_iter().flatten() {
                    assert_eq!(json!(quick.count(queue, now)), *count, "{step}");
                }
                if let Some(partitions) = step["partitions"].as_array() {
                    let mut starting = VecDeque::from_iter(partitions.iter().enumerate());
                    let jobs = starting.split_off(step["free_slots"].as_u64().unwrap_or(0) as usize);
                    let jobs = in_turns(&starting, jobs, |(_, name)| name.as_str());
                    assert_eq!(json!(Vec::from_iter(jobs.iter().map(|(index, _)| index))), step["order"], "{step}");
                }
                if let Some(jobs) = step["keeps"].as_array() {
                    waiting = Waiting::new(jobs.iter().cloned().collect(), now);
                }
                if let Some(jobs) = step["pauses"].as_array() {
                    waiting.remove(|job| jobs.contains(job));
                }
                for job in step["starts"].as_array().into_iter().flatten() {
                    assert_eq!(json!(waiting.next(now)), *job, "{step}");
                }
                if let Some(jobs) = step.get("gives_back") {
                    assert_eq!(json!(waiting.take_rest()), *jobs, "{step}");
                }
                if let Some(extra) = step.get("extra_unsettled") {
                    assert_eq!(json!(waiting.extra_unsettled()), *extra, "{step}");
                }
            }
        }
    }
}
