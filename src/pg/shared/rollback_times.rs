//! Remembers in shared memory when work for a consumer group was last rolled back, because no table can. Groups that
//! share a slot overwrite each other, and a restart forgets all.

use crate::pg::process::clock;
use crate::pg::shared::area::{self, Shared};
use crate::pg::shared::atomic_time::AtomicTimestamp;
use queen_core::types::{GroupNo, Timestamp};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

#[derive(Default)]
pub(in crate::pg) struct Slot {
    /// A hash of the database and the group.
    key: AtomicU64,
    at: AtomicTimestamp,
}

pub(in crate::pg) static SLOTS: Shared<Slot> = Shared::new(c"queen rollbacks", || 1024);

thread_local! {
    /// The groups that the running transaction has used.
    static USED: RefCell<BTreeSet<GroupNo>> = const { RefCell::new(BTreeSet::new()) };
}

pub fn note_use(gid: GroupNo) {
    USED.with_borrow_mut(|used| used.insert(gid));
}

/// Records a rollback for each group that the transaction has used. An exiting process calls this too, because a consumer
/// that has lost its connection was active until then. So it cannot panic, and allocates nothing.
pub(in crate::pg) fn record() {
    _ = USED.try_with(|used| used.try_borrow().map(|used| used.iter().copied().for_each(set)));
}

pub(in crate::pg) fn end_transaction() {
    USED.with_borrow_mut(BTreeSet::clear);
}

fn slot(gid: GroupNo) -> Option<(&'static Slot, u64)> {
    let key = area::hash(gid);
    Some((SLOTS.by_hash(key)?, key))
}

fn set(gid: GroupNo) {
    if let Some((slot, key)) = slot(gid) {
        slot.at.store(clock::now(), SeqCst);
        slot.key.store(key, SeqCst);
    }
}

pub fn get(gid: GroupNo) -> Option<Timestamp> {
    slot(gid).filter(|(slot, key)| slot.key.load(SeqCst) == *key).map(|(slot, _)| slot.at.load(SeqCst))
}
