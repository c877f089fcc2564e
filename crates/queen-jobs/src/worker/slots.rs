//! The worker slots, of which each running job has one, and the line of prefetched jobs that wait for one.
//!
//! Each popped job gets its task immediately, and the task waits for its `Turn`: it either gets a `Slot`, or the job is given
//! back to the broker. A job that ends hands its slot straight to the task of the next prefetched one, because a way through
//! the main loop would wake two threads for each job.

use super::key_pauses::KeyPauses;
use super::prefetch::{Waiting, in_turns};
use crate::backend::delivery::{Delivered, MessageKey};
use crate::backend::keys::Keys;
use crate::common::lock;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use uuid::Uuid;

#[derive(Clone)]
pub(super) struct Slots(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    has_none_waiting: Notify,
}

struct State {
    free: usize,
    /// Dropping a sender gives its job back.
    waiting: Waiting<(oneshot::Sender<Slot>, Keys)>,
    /// By the id of the deferred message.
    pauses: KeyPauses<Uuid>,
    is_closed: bool,
}

/// Yields a job's slot, or an error if the job is given back.
pub(super) type Turn = oneshot::Receiver<Slot>;

/// A job's worker slot. Dropping it passes it on, so that also happens if the job's task is aborted.
pub(super) struct Slot(Option<Slots>);

impl Slots {
    pub fn new(concurrency: usize) -> Self {
        let waiting = Waiting::new(VecDeque::new(), Instant::now());
        let state = Mutex::new(State { free: concurrency, waiting, pauses: KeyPauses::new(), is_closed: false });
        Self(Arc::new(Shared { state, has_none_waiting: Notify::new() }))
    }

    /// Returns the turns of a pop's jobs, in their order.
    pub fn admit(&self, jobs: &[Delivered]) -> Vec<Turn> {
        let (mut senders, turns): (VecDeque<_>, Vec<_>) = (jobs.iter())
            .map(|job| {
                let (sender, turn) = oneshot::channel();
                ((sender, job.key.keys()), turn)
            })
            .unzip();
        let mut state = lock(&self.0.state);
        if !state.pauses.is_empty() {
            senders.retain(|(_, keys)| !state.pauses.covers(&keys.queue, &keys.names()));
        }
        let starting = senders.len().min(state.free);
        state.free -= starting;
        let prefetched = senders.split_off(starting);
        let prefetched = in_turns(&senders, prefetched, |(_, keys)| keys.partition());
        if !state.is_closed {
            state.waiting = Waiting::new(prefetched, Instant::now());
        }
        drop(state);
        for (sender, _) in senders {
            _ = sender.send(Slot(Some(self.clone())));
        }
        turns
    }

    /// As [`KeyPauses::begin_pop`].
    pub fn begin_pop(&self, is_unsettled: impl Fn(&Uuid) -> bool) {
        lock(&self.0.state).pauses.begin_pop(is_unsettled);
    }

    /// As [`KeyPauses::delays_pops_until`].
    pub fn delays_pops_until(&self, is_unsettled: impl Fn(&Uuid) -> bool) -> Option<Instant> {
        let state = lock(&self.0.state);
        if state.pauses.is_empty() { None } else { state.pauses.delays_pops_until(Instant::now(), is_unsettled) }
    }

    pub fn free(&self) -> usize {
        lock(&self.0.state).free
    }

    pub fn extra_unsettled(&self) -> usize {
        lock(&self.0.state).waiting.extra_unsettled()
    }

    /// Gives the prefetched jobs back if their wait is over, and otherwise returns its end.
    pub fn check_wait(&self) -> Option<Instant> {
        let mut state = lock(&self.0.state);
        if state.waiting.ends_at().is_some_and(|end| end <= Instant::now()) {
            state.waiting.take_rest();
        }
        state.waiting.ends_at()
    }

    /// Gives the prefetched jobs back, and those of a pop that is under way.
    pub fn close(&self) {
        let mut state = lock(&self.0.state);
        state.is_closed = true;
        state.waiting.take_rest();
    }

    /// Returns when the last prefetched job has left the line, or earlier.
    pub async fn until_none_waits(&self) {
        self.0.has_none_waiting.notified().await;
    }

    /// Returns the job that gets a slot which has become free.
    fn successor(&self) -> Option<oneshot::Sender<Slot>> {
        let mut state = lock(&self.0.state);
        let had_waiting = state.waiting.ends_at().is_some();
        let next = state.waiting.next(Instant::now());
        if next.is_none() {
            state.waiting.take_rest();
            state.free += 1;
        }
        if had_waiting && state.waiting.ends_at().is_none() {
            self.0.has_none_waiting.notify_one();
        }
        next.map(|(sender, _)| sender)
    }
}

impl Slot {
    /// Starts no other job of a deferred job's keys, and wakes the main loop, which sends the pause.
    pub fn pause_keys(&self, deferred: &MessageKey) {
        let keys = deferred.keys();
        let names = keys.names();
        let Some(Slots(shared)) = self.0.as_ref().filter(|_| !names.is_empty()) else { return };
        let State { waiting, pauses, .. } = &mut *lock(&shared.state);
        pauses.note(deferred.message_id, &keys.queue, &names, Instant::now());
        waiting.remove(|(_, keys)| pauses.covers(&keys.queue, &keys.names()));
        shared.has_none_waiting.notify_one();
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        while let Some(slots) = self.0.take()
            && let Some(next) = slots.successor()
            // That job's task was aborted.
            && let Err(mut unused) = next.send(Slot(Some(slots)))
        {
            self.0 = unused.0.take();
        }
    }
}
