//! Counts in shared memory the failures after which a group retries a message, for metrics. A row would make the
//! consumers of a group wait for each other. A restart forgets all, and a rollback takes nothing back.

use crate::pg::shared::area::{self, Shared};
use queen_core::types::GroupNo;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The groups that share a hash. Each entry has 32 bits of count, then 32 bits of the group's key. A new group replaces
/// the lowest count, which Prometheus takes for a restart.
type Bucket = [AtomicU64; 8];

const ONE: u64 = 1 << 32;

pub(in crate::pg) static BUCKETS: Shared<Bucket> = Shared::new(c"queen retries", || 2048);

/// Returns the group's entry or else the one that it would replace, and the group's key.
fn entry(gid: GroupNo) -> Option<(&'static AtomicU64, u32)> {
    let hash = area::hash(gid);
    let bucket = BUCKETS.by_hash(hash)?;
    let key = (hash >> 20) as u32;
    let entry = bucket.iter().min_by_key(|entry| Some(entry.load(Relaxed)).filter(|&value| value as u32 != key))?;
    Some((entry, key))
}

pub fn add_one(gid: GroupNo) {
    if let Some((entry, key)) = entry(gid) {
        let raised = |value: u64| Some(if value as u32 == key { value } else { key.into() }.wrapping_add(ONE));
        _ = entry.try_update(Relaxed, Relaxed, raised);
    }
}

/// Returns `None` without shared memory.
pub fn of_group(gid: GroupNo) -> Option<i64> {
    let (entry, key) = entry(gid)?;
    let value = entry.load(Relaxed);
    Some(if value as u32 == key { (value / ONE) as i64 } else { 0 })
}
