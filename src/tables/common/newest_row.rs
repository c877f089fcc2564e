//! Speeds up finding the newest of many rows with the same index prefix, for example a partition's last messages. For
//! each partition or cursor, a backend caches the offset or sequence number of its newest row, as a lower bound for
//! later index scans.
//!
//! An index scan that starts at the newest row seen so far reads few entries, because newer rows always have higher
//! keys. Without a lower bound for the index scan, PostgreSQL would read all matching entries of an index page just to
//! return the newest row. If an index scan that starts at the newest row seen so far finds nothing, the caller must
//! scan again without that lower bound.

use foldhash::HashMap;
use std::cell::RefCell;
use std::hash::Hash;

const MAX_ENTRIES: usize = 50_000;

pub struct NewestRowCache<K, Place>(RefCell<Option<HashMap<K, Place>>>);

impl<K: Eq + Hash + Copy, Place: Copy> NewestRowCache<K, Place> {
    pub const fn new() -> Self {
        NewestRowCache(RefCell::new(None))
    }

    pub fn get(&self, key: K) -> Option<Place> {
        self.0.borrow().as_ref()?.get(&key).copied()
    }

    /// Clears the cache, because a rollback may have removed the rows that it remembers as the newest.
    pub fn clear(&self) {
        *self.0.borrow_mut() = None;
    }

    pub fn set(&self, key: K, place: Place) {
        let mut known = self.0.borrow_mut();
        let known = known.get_or_insert_with(HashMap::default);
        if known.len() >= MAX_ENTRIES {
            known.clear();
        }
        known.insert(key, place);
    }
}
