//! Callers often need only the newest of many rows with the same key, for example the last messages of a partition.
//! Each backend caches the index position of each key's newest row, and starts its next scan there.
//!
//! A scan that starts at the cached position reads few index entries, because newer rows always have higher positions
//! in the index. Without a cached position, a scan is slower, because it reads all of the key's entries on an index
//! page. If a scan from the cached position finds no row, the caller must scan all rows with this key.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::Hash;

const MAX_ENTRIES: usize = 50_000;

pub struct NewestRowCache<K>(RefCell<Option<HashMap<K, i64>>>);

impl<K: Eq + Hash + Copy> NewestRowCache<K> {
    pub const fn new() -> Self {
        NewestRowCache(RefCell::new(None))
    }

    pub fn get(&self, key: K) -> Option<i64> {
        self.0.borrow().as_ref()?.get(&key).copied()
    }

    /// Clears the cached positions, because a rollback may have removed the rows at these positions.
    pub fn clear(&self) {
        *self.0.borrow_mut() = None;
    }

    pub fn set(&self, key: K, place: i64) {
        let mut known = self.0.borrow_mut();
        let known = known.get_or_insert_with(HashMap::new);
        if known.len() >= MAX_ENTRIES {
            known.clear();
        }
        known.insert(key, place);
    }
}
