//! Remembers the originals of a transaction's **kept duplicates.** Such a push has `unique_until => 'started'`, and stays
//! pending although it is a duplicate, because a consumer may get the original before the commit.
//!
//! A rollback to a savepoint leaves the entries, because no other push gets their ids.

use crate::broker::storage::find_message::Found;
use crate::pg::process::out_of_memory;
use foldhash::HashMap;
use std::cell::RefCell;

/// A message in the partition of its duplicate.
#[derive(Clone, Copy)]
pub struct Original {
    pub message_id: u128,
    pub offset: i64,
}

impl From<Found> for Original {
    fn from(Found { message_id, offset, .. }: Found) -> Self {
        Self { message_id, offset }
    }
}

thread_local! {
    static ORIGINALS: RefCell<HashMap<u128, Original>> = RefCell::default();
}

pub(super) fn note(duplicate: u128, original: Original) {
    ORIGINALS.with_borrow_mut(|originals| {
        out_of_memory::reserve(|| originals.try_reserve(1));
        originals.insert(duplicate, original);
    });
}

/// Makes the duplicate an ordinary push.
pub(super) fn forget(duplicate: u128) {
    ORIGINALS.with_borrow_mut(|originals| originals.remove(&duplicate));
}

pub fn original_of(duplicate: u128) -> Option<Original> {
    ORIGINALS.with_borrow(|originals| originals.get(&duplicate).copied())
}

/// Returns the id of the newest kept duplicate of a message.
pub fn of(original: u128) -> Option<u128> {
    ORIGINALS.with_borrow(|originals| {
        originals.iter().filter(|(_, one)| one.message_id == original).map(|(&duplicate, _)| duplicate).max()
    })
}

pub(super) fn clear() {
    ORIGINALS.with_borrow_mut(|originals| {
        if originals.capacity() > 0 {
            *originals = HashMap::default();
        }
    });
}
