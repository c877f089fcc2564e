//! Refuses subscribers in one process that would divide a group's events between different handlers.

use super::ALL_TYPES;
use crate::common::lock;
use crate::errors::Error;
use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

static RUNNING: Mutex<Vec<Weak<Subscription>>> = Mutex::new(Vec::new());

pub(crate) struct Subscription {
    /// See [`Backend::identity`](crate::backend::Backend::identity).
    broker: String,
    queue: String,
    group: String,
    handlers: BTreeMap<&'static str, TypeId>,
}

impl Subscription {
    fn handler(&self, name: &str) -> Option<&TypeId> {
        self.handlers.get(name).or_else(|| self.handlers.get(ALL_TYPES))
    }

    fn contested_type(&self, other: &Self) -> Option<&'static str> {
        if (&self.broker, &self.queue, &self.group) != (&other.broker, &other.queue, &other.group) {
            return None;
        }
        let mut names = self.handlers.keys().chain(other.handlers.keys()).copied();
        names.find(|name| self.handler(name).zip(other.handler(name)).is_some_and(|(ours, theirs)| ours != theirs))
    }
}

/// Counts a subscriber as running until the result is dropped.
pub(crate) fn register(
    broker: String,
    queue: String,
    group: String,
    handlers: BTreeMap<&'static str, TypeId>,
) -> Result<Arc<Subscription>, Error> {
    let own = Arc::new(Subscription { broker, queue, group, handlers });
    let mut running = lock(&RUNNING);
    running.retain(|other| other.strong_count() > 0);
    if let Some(name) = running.iter().filter_map(Weak::upgrade).find_map(|other| own.contested_type(&other)) {
        return Err(Error::Configuration(format!(
            "two subscribers of the group `{}` handle `{name}` in this process, and each event would reach only one of \
             them; give each subscriber a group of its own (a new group gets the stored events again, unless it starts now)",
            own.group
        )));
    }
    running.push(Arc::downgrade(&own));
    Ok(own)
}
