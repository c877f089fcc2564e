//! Answers that a backend keeps until a counter of changes rises.

use std::cell::RefCell;
use std::collections::BTreeMap;

const MAX_ENTRIES: usize = 10_000;

pub struct Cache<K, V>(RefCell<BTreeMap<K, (u64, V)>>);

impl<K: Ord, V: Clone> Cache<K, V> {
    pub const fn new() -> Self {
        Self(RefCell::new(BTreeMap::new()))
    }

    /// `generation` is from before `read`, so an answer that changes meanwhile is read again next time.
    pub fn get(&self, generation: u64, key: K, read: impl FnOnce() -> V) -> V {
        if let Some((_, known)) = self.0.borrow().get(&key).filter(|(read_in, _)| *read_in == generation) {
            return known.clone();
        }
        let value = read();
        let mut entries = self.0.borrow_mut();
        if entries.len() >= MAX_ENTRIES {
            entries.clear();
        }
        entries.insert(key, (generation, value.clone()));
        value
    }
}
