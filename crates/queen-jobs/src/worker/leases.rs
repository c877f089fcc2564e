//! Keeps the leases of the jobs that a worker has taken and not settled, and drops handlers whose lease is over.

use super::DATABASE_RETRY_PAUSE;
use crate::backend::{Backend, Leased, MessageKey};
use crate::panic::Panic;
use crate::policy::{Outcome, Settlement, settle};
use crate::{JobError, Retry};
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::{AbortHandle, JoinError};
use tokio::time::{Instant, sleep_until};
use tracing::warn;
use uuid::Uuid;

/// The message of a job that has ended, with its result.
pub(super) type Ended = (MessageKey, Settlement);

/// The messages by id.
#[derive(Clone, Default)]
pub(super) struct Leases(Arc<Mutex<HashMap<Uuid, Held>>>);

pub(super) struct Held {
    key: MessageKey,
    task: AbortHandle,
    failures: u32,
    /// The end of the lease by our own clock, or `None` if it has passed. It counts from before the call that has begun
    /// or renewed the lease, so it is never later than the broker's.
    ends: Option<Instant>,
    /// Whether the lease contains a message that the worker has given up, and must not complete with the others.
    has_abandoned_sibling: bool,
}

impl Held {
    pub fn new(key: MessageKey, task: AbortHandle, failures: u32, ends: Instant) -> Self {
        Self { key, task, failures, ends: Some(ends), has_abandoned_sibling: false }
    }

    fn drop_handler(&self) {
        if !self.task.is_finished() && !self.key.progress.is_lost() {
            let message_id = self.key.message_id;
            warn!(%message_id, "the lease of the job has ended, or the job was cancelled, so its handler is dropped");
            self.task.abort();
            self.key.progress.lose();
        }
    }
}

impl Leases {
    fn lock(&self) -> MutexGuard<'_, HashMap<Uuid, Held>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn len(&self) -> usize {
        self.lock().len()
    }

    /// Returns the leases that are not over by our own clock.
    pub fn live(&self) -> BTreeSet<Uuid> {
        self.lock().values().filter(|held| held.ends.is_some()).map(|held| held.key.lease).collect()
    }

    pub fn contains(&self, message_id: &Uuid) -> bool {
        self.lock().contains_key(message_id)
    }

    /// Adds a message. If this worker still runs the handler of an earlier delivery, drops that handler, because its
    /// lease has ended.
    pub fn insert(&self, held: Held) {
        if let Some(earlier) = self.lock().insert(held.key.message_id, held) {
            earlier.drop_handler();
        }
    }

    pub fn remove(&self, settled: &[Ended]) {
        let mut held = self.lock();
        for (key, _) in settled {
            if held.get(&key.message_id).is_some_and(|held| held.key.lease == key.lease) {
                held.remove(&key.message_id);
            }
        }
    }

    /// Removes a message that cannot be settled. It comes again when its lease has ended.
    pub fn abandon(&self, job: &Ended) {
        self.remove(std::slice::from_ref(job));
        for held in self.lock().values_mut().filter(|held| held.key.lease == job.0.lease) {
            held.has_abandoned_sibling = true;
        }
    }

    /// Returns the leases whose messages are all in `ended`, and all completed.
    pub fn completed(&self, ended: &[Ended]) -> Vec<Uuid> {
        let all = self.lock();
        let mut open: HashMap<Uuid, usize> = HashMap::new();
        for held in all.values() {
            *open.entry(held.key.lease).or_default() += 1 + usize::from(held.has_abandoned_sibling);
        }
        for (key, settlement) in ended {
            // A cancelled job is not held, but its handler can still return.
            let is_held = all.get(&key.message_id).is_some_and(|held| held.key.lease == key.lease);
            if let (Settlement::Completed, true, Some(count)) = (settlement, is_held, open.get_mut(&key.lease)) {
                *count = count.saturating_sub(1);
            }
        }
        open.into_iter().filter(|(_, count)| *count == 0).map(|(lease, _)| lease).collect()
    }

    /// Returns the settlement for a task that has ended without one, or `None` if its message has left the lease.
    pub fn settlement_for(&self, error: JoinError) -> Option<Ended> {
        let task = error.id();
        let panic = error.try_into_panic().ok().map(Panic::new);
        let all = self.lock();
        let held = all.values().find(|held| held.task.id() == task)?;
        let settlement = match panic.filter(|_| !held.key.progress.is_lost()) {
            // The panic came from outside of the handler and the hooks, so the type of the job may be unknown.
            Some(panic) => {
                let failure = Outcome::Returned(Err(JobError::retryable(panic)));
                settle(failure, held.failures.saturating_add(1), &Retry::default(), fastrand::f64())
            }
            None => Settlement::GIVEN_BACK,
        };
        Some((held.key.clone(), settlement))
    }

    /// Returns the settlements that give all messages back.
    pub fn give_back(&self) -> Vec<Ended> {
        self.lock().values().map(|held| (held.key.clone(), Settlement::GIVEN_BACK)).collect()
    }

    /// Renews the leases, three times in each of their periods.
    pub async fn keep_renewing(self, broker: Arc<dyn Backend>, lease: Duration) {
        let mut next = Instant::now() + lease / 3;
        loop {
            sleep_until(next).await;
            let sent = Instant::now();
            next = sent + lease / 3;
            let live = self.live();
            if live.is_empty() {
                continue;
            }
            match broker.renew(&Vec::from_iter(live.iter().copied()), lease).await {
                Ok(renewed) => self.extend(&live, renewed, sent + lease),
                Err(error) => {
                    warn!("cannot renew leases: {}", error.for_log());
                    next = Instant::now() + DATABASE_RETRY_PAUSE.min(lease / 6);
                }
            }
        }
    }

    /// Drops the handlers of jobs that are no longer in their lease, because another worker may run the job, or because
    /// it was cancelled. A job that its handler has completed is not in its lease either, but the handler may go on.
    fn extend(&self, asked: &BTreeSet<Uuid>, renewed: Vec<Leased>, ends: Instant) {
        let mut by_lease: HashMap<Uuid, Vec<Leased>> = HashMap::new();
        for messages in renewed {
            by_lease.entry(messages.lease).or_default().push(messages);
        }
        self.lock().retain(|_, held| {
            if !asked.contains(&held.key.lease) {
                return true;
            }
            let mut messages = by_lease.get(&held.key.lease).into_iter().flatten();
            let is_kept = held.key.progress.is_completed() || messages.any(|one| one.contains(&held.key));
            match is_kept {
                true => held.ends = held.ends.and(Some(ends)),
                false => held.drop_handler(),
            }
            is_kept
        });
    }

    /// Drops the handlers whose lease is over by our own clock. It needs no answer of the broker.
    pub async fn watch_the_clock(self, lease: Duration) {
        loop {
            let now = Instant::now();
            // A message that is taken meanwhile ends later than this, unless its pop was very slow.
            let mut next = now + lease / 3;
            for held in self.lock().values_mut().filter(|held| !held.key.progress.is_completed()) {
                if held.ends.take_if(|ends| *ends <= now).is_some() {
                    held.drop_handler();
                }
                next = held.ends.map_or(next, |ends| ends.min(next));
            }
            sleep_until(next).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(n: u128) -> Ended {
        (MessageKey { message_id: Uuid::from_u128(n), ..MessageKey::default() }, Settlement::Completed)
    }

    /// Returns one lease with these jobs.
    fn holding(jobs: &[u128]) -> Leases {
        let leases = Leases::default();
        for n in jobs {
            leases.insert(Held::new(job(*n).0, tokio::spawn(async {}).abort_handle(), 0, Instant::now()));
        }
        leases
    }

    #[tokio::test]
    async fn the_result_of_a_cancelled_job_does_not_complete_the_rest_of_its_lease() {
        assert!(holding(&[2]).completed(&[job(1)]).is_empty());
        assert_eq!(holding(&[2]).completed(&[job(1), job(2)]), [Uuid::nil()]);
    }

    #[tokio::test]
    async fn an_abandoned_job_is_not_completed_with_the_rest_of_its_lease() {
        let leases = holding(&[1, 2]);
        leases.abandon(&job(1));
        assert!(leases.completed(&[job(2)]).is_empty());
    }
}
