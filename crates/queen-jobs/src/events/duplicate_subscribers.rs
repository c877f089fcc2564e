//! Warns of subscribers in one process that divide a group's events between different handlers.

use super::ALL_TYPES;
use crate::common::lock;
use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

const LOG_TARGET: &str = "queen_jobs::worker::rivals";

static RUNNING: Mutex<Vec<Weak<Subscription>>> = Mutex::new(Vec::new());

pub(crate) struct Subscription {
    queue: String,
    group: String,
    handlers: BTreeMap<&'static str, TypeId>,
}

impl Subscription {
    fn handler(&self, name: &str) -> Option<&TypeId> {
        self.handlers.get(name).or_else(|| self.handlers.get(ALL_TYPES))
    }

    fn contested_type(&self, other: &Self) -> Option<&'static str> {
        if (&self.queue, &self.group) != (&other.queue, &other.group) {
            return None;
        }
        let mut names = self.handlers.keys().chain(other.handlers.keys()).copied();
        names.find(|name| self.handler(name).zip(other.handler(name)).is_some_and(|(ours, theirs)| ours != theirs))
    }
}

/// Counts a subscriber as running until the result is dropped.
pub(crate) fn register(queue: String, group: String, handlers: BTreeMap<&'static str, TypeId>) -> Arc<Subscription> {
    let own = Arc::new(Subscription { queue, group, handlers });
    let mut running = lock(&RUNNING);
    running.retain(|other| other.strong_count() > 0);
    if let Some(name) = running.iter().filter_map(Weak::upgrade).find_map(|other| own.contested_type(&other)) {
        tracing::warn!(
            target: LOG_TARGET, "two subscribers of the group `{}` handle `{name}` in this process, and each event reaches only one of them; \
             give each subscriber a group of its own (a new group gets the stored events again, unless it starts now)",
            own.group
        );
    }
    running.push(Arc::downgrade(&own));
    own
}
