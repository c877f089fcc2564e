//! Remembers in shared memory when the last delivery hint of each group was written, committed or not. Groups that share
//! a slot only cause each other needless checks.

use crate::pg::process::{clock, database};
use crate::pg::shared::area::{self, Shared};
use crate::pg::shared::atomic_time::AtomicTimestamp;
use queen_core::types::{GroupNo, Timestamp};
use std::sync::atomic::{AtomicI64, Ordering::Relaxed, Ordering::SeqCst};

pub(in crate::pg) static TIMES: Shared<AtomicTimestamp> = Shared::new(c"queen hints", || 1 << 14);

fn slot(gid: GroupNo) -> Option<&'static AtomicTimestamp> {
    TIMES.by_hash(area::hash(gid))
}

/// Must be called after the hint is in the index. A backend that reads the time and then scans the index then either
/// finds the hint, or reads another time later.
pub fn set(gid: GroupNo) {
    if let Some(slot) = slot(gid) {
        let now = clock::now();
        _ = EXPECTED.compare_exchange(slot.swap(now, SeqCst).raw(), now.raw(), Relaxed, Relaxed);
    }
}

/// What the slot of [`watch`] holds unless another backend has changed it.
static EXPECTED: AtomicI64 = AtomicI64::new(0);

/// Runs `work`, and returns whether another backend has written a hint for the group meanwhile.
pub fn watch<E>(gid: GroupNo, work: impl FnOnce() -> Result<(), E>) -> Result<bool, E> {
    let Some(slot) = slot(gid) else { return work().map(|()| false) };
    EXPECTED.store(slot.load(SeqCst).raw(), Relaxed);
    work().map(|()| slot.load(SeqCst).raw() != EXPECTED.load(Relaxed))
}

/// Returns `None` without shared memory, and on a standby, where hints arrive with the WAL.
pub fn latest(gid: GroupNo) -> Option<Timestamp> {
    slot(gid).filter(|_| !database::is_standby()).map(|slot| slot.load(SeqCst))
}
