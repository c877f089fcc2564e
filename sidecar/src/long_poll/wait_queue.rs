//! A wait queue holds the long polls that wait for the same messages. Only the first long poll in line calls
//! PostgreSQL, so a thousand waiting consumers cost as much as one.

use crate::http::tenant::Tenant;
use crate::long_poll::pop::{PopRequest, Target};
use std::collections::HashMap;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;
use tokio::time::Instant;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Key {
    pub tenant: Tenant,
    pub target: Target,
    /// The consumer group of the waiting pops, or `None` for clients that watch the queue without popping messages.
    pub group: Option<String>,
}

impl Key {
    pub fn of(request: &PopRequest) -> Key {
        Key { tenant: request.tenant, target: request.target.clone(), group: Some(request.group.clone()) }
    }

    /// Returns the name of the polled queue, or an empty string if the pops select queues by `namespace` or `task`.
    fn queue(&self) -> String {
        match &self.target {
            Target::Queue(queue) | Target::Partition { queue, .. } => queue.clone(),
            Target::Matching { .. } => String::new(),
        }
    }
}

pub struct WaitQueue {
    pub key: Key,
    /// A waiting pop must hold this lock to call PostgreSQL. The mutex stores the commit counter [`Signal::changes`] as
    /// of the last empty pop.
    pub first: tokio::sync::Mutex<Option<u64>>,
    /// Tells the first waiting pop when to call PostgreSQL again.
    pub signal: watch::Sender<Signal>,
}

#[derive(Clone, Copy, Default, Debug)]
pub struct Signal {
    /// Number of commits that may have added messages for the waiting pops.
    pub changes: u64,
    /// Time at which messages may become available without a commit, for example because a lease expires.
    pub next_delivery: Option<Instant>,
    /// Whether `next_delivery` has been fetched from PostgreSQL since the last empty pop.
    pub is_next_delivery_known: bool,
    /// Whether the consumer group uses conflation, or `None` if this is still unknown.
    pub conflation: Option<bool>,
}

impl WaitQueue {
    pub fn notify(&self) {
        self.signal.send_modify(|signal| signal.changes += 1);
    }

    pub fn set_next_delivery(&self, time: Option<Instant>) {
        self.signal.send_if_modified(|signal| {
            signal.is_next_delivery_known = true;
            std::mem::replace(&mut signal.next_delivery, time) != time
        });
    }

    /// Marks `next_delivery` as outdated after a pop has found no messages.
    pub fn found_nothing(&self, conflation: Option<bool>) {
        self.signal.send_if_modified(|signal| {
            signal.is_next_delivery_known = false;
            signal.conflation = conflation.or(signal.conflation);
            false
        });
    }
}

#[derive(Default)]
pub struct WaitQueues(Mutex<HashMap<(Tenant, String), HashMap<Key, Entry>>>);

struct Entry {
    queue: Arc<WaitQueue>,
    pops: usize,
}

/// A guard that keeps a long poll in its [`WaitQueue`] until dropped.
pub struct Place<'a> {
    queues: &'a WaitQueues,
    queue: Arc<WaitQueue>,
}

impl WaitQueues {
    pub fn enter(&self, key: Key) -> Place<'_> {
        let mut queues = self.lock();
        let entry = queues.entry((key.tenant, key.queue())).or_default().entry(key.clone()).or_insert_with(|| {
            let queue = WaitQueue { key, first: tokio::sync::Mutex::default(), signal: watch::Sender::default() };
            Entry { queue: Arc::new(queue), pops: 0 }
        });
        entry.pops += 1;
        Place { queues: self, queue: entry.queue.clone() }
    }

    pub fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    pub fn all(&self) -> Vec<Arc<WaitQueue>> {
        self.lock().values().flat_map(HashMap::values).map(|entry| entry.queue.clone()).collect()
    }

    /// Wakes the long polls of a queue. Also wakes all of the tenant's long polls that select queues by `namespace` or
    /// `task`.
    pub fn notify(&self, tenant: Tenant, queue: &str) {
        let queues = self.lock();
        for name in [queue, ""] {
            for entry in queues.get(&(tenant, name.to_owned())).into_iter().flat_map(HashMap::values) {
                entry.queue.notify();
            }
        }
    }

    /// Wakes all clients that watch a queue without popping from it.
    pub fn notify_readers(&self) {
        self.all().iter().filter(|queue| queue.key.group.is_none()).for_each(|queue| queue.notify());
    }

    pub fn waiting(&self) -> Vec<(Tenant, String, usize)> {
        let queues = self.lock();
        let is_pop = |(key, _): &(&Key, &Entry)| key.group.is_some();
        let pops = |entries: &HashMap<Key, Entry>| entries.iter().filter(is_pop).map(|(_, entry)| entry.pops).sum();
        let mut waiting: Vec<_> =
            queues.iter().map(|((tenant, queue), entries)| (*tenant, queue.clone(), pops(entries))).collect();
        waiting.sort();
        waiting
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<(Tenant, String), HashMap<Key, Entry>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Deref for Place<'_> {
    type Target = WaitQueue;

    fn deref(&self) -> &WaitQueue {
        &self.queue
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let key = &self.queue.key;
        let name = (key.tenant, key.queue());
        let mut queues = self.queues.lock();
        let Some(entries) = queues.get_mut(&name) else { return };
        let remaining = entries.get_mut(key).map_or(0, |entry| {
            entry.pops -= 1;
            entry.pops
        });
        if remaining == 0 {
            entries.remove(key);
        }
        if entries.is_empty() {
            queues.remove(&name);
        }
    }
}
