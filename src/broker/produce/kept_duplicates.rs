//! Remembers the originals of a transaction's **kept duplicates.** Such a push has `unique_until => 'started'`, and stays
//! pending although it is a duplicate, because a consumer may get the original before the commit.

use crate::broker::produce::message::{Push, UniqueUntil};
use crate::broker::storage::find_message::FoundMessage;
use crate::pg::commit::transaction::nest_level;
use crate::pg::process::out_of_memory;
use foldhash::HashMap;
use queen_core::types::{MessageId, Offset};
use std::cell::RefCell;

/// A message in the partition of its duplicate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Original {
    pub message_id: MessageId,
    pub offset: Offset,
}

impl From<FoundMessage> for Original {
    fn from(FoundMessage { message_id, offset, .. }: FoundMessage) -> Self {
        Self { message_id, offset }
    }
}

/// What a rollback to a savepoint must restore.
struct Change {
    level: i32,
    duplicate: MessageId,
    before: Option<Original>,
}

thread_local! {
    static ORIGINALS: RefCell<HashMap<MessageId, Original>> = RefCell::default();
    static CHANGES: RefCell<Vec<Change>> = const { RefCell::new(Vec::new()) };
}

pub(super) fn note(duplicate: MessageId, original: Original) {
    ORIGINALS.with_borrow_mut(|originals| out_of_memory::reserve(|| originals.try_reserve(1)));
    change(duplicate, Some(original));
}

/// Makes the duplicate an ordinary push.
pub(super) fn forget(duplicate: MessageId) {
    if original_of(duplicate).is_some() {
        change(duplicate, None);
    }
}

fn change(duplicate: MessageId, original: Option<Original>) {
    let (before, level) = (replace(duplicate, original), nest_level());
    if level > 1 {
        CHANGES.with_borrow_mut(|changes| changes.push(Change { level, duplicate, before }));
    }
}

fn replace(duplicate: MessageId, original: Option<Original>) -> Option<Original> {
    ORIGINALS.with_borrow_mut(|originals| match original {
        Some(original) => originals.insert(duplicate, original),
        None => originals.remove(&duplicate),
    })
}

/// After the release of a savepoint, its changes belong to the enclosing one.
pub(super) fn keep(level: i32) {
    CHANGES.with_borrow_mut(|changes| {
        changes.iter_mut().rev().take_while(|change| change.level >= level).for_each(|change| change.level = level - 1);
    });
}

/// Undoes the changes since a savepoint.
pub(super) fn discard(level: i32) {
    while let Some(change) = CHANGES.with_borrow_mut(|changes| changes.pop_if(|change| change.level >= level)) {
        replace(change.duplicate, change.before);
    }
}

pub fn original_of(duplicate: MessageId) -> Option<Original> {
    ORIGINALS.with_borrow(|originals| originals.get(&duplicate).copied())
}

/// Returns `None` unless the push is a kept duplicate.
pub fn original_of_push(push: &Push<'_>) -> Option<Original> {
    push.id.filter(|_| push.unique_until == Some(UniqueUntil::Started)).and_then(original_of)
}

/// Returns the id of the newest kept duplicate of a message.
pub fn of(original: MessageId) -> Option<MessageId> {
    ORIGINALS.with_borrow(|originals| {
        originals.iter().filter(|(_, one)| one.message_id == original).map(|(&duplicate, _)| duplicate).max()
    })
}

pub(super) fn clear() {
    ORIGINALS.with_borrow_mut(|originals| {
        if originals.capacity() > 0 {
            *originals = HashMap::default();
            CHANGES.take();
        }
    });
}
