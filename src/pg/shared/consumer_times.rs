//! Remembers in shared memory when a consumer of each group last called, because a row would cost every pop a write.
//! A restart forgets all.

use crate::pg::process::{clock, database};
use crate::pg::shared::area::{self, Shared};
use queen_core::types::{GroupNo, Micros, Timestamp};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The groups that share a hash. Each entry has 32 bits of seconds since 2000, then 32 bits of the group's key. A new
/// group replaces the oldest entry.
type Bucket = [AtomicU64; 4];

const SECOND: Micros = Micros::from_seconds(1);

pub(in crate::pg) static BUCKETS: Shared<Bucket> = Shared::new(c"queen consumers", || 4096);

/// Returns the group's entry or else the oldest one of its bucket, and the group's key.
fn entry(gid: GroupNo) -> Option<(&'static AtomicU64, u32)> {
    let hash = area::hash(gid);
    let bucket = BUCKETS.by_hash(hash)?;
    let key = (hash >> 20) as u32;
    let own = bucket.iter().find(|entry| entry.load(Relaxed) as u32 == key);
    Some((own.or_else(|| bucket.iter().min_by_key(|entry| entry.load(Relaxed)))?, key))
}

pub fn set(gid: GroupNo) {
    if let Some((entry, key)) = entry(gid) {
        let value = ((clock::now().periods(SECOND) + 1) as u64) << 32 | u64::from(key);
        // Write once a second, so that the consumers of a group do not fight for the cache line.
        if entry.load(Relaxed) != value {
            entry.store(value, Relaxed);
        }
    }
}

/// Returns a time after which no consumer of the group has called. A replaced entry was older than all that are left, so
/// those give such a time, too. Returns `None` on a standby, and without shared memory.
pub fn latest(gid: GroupNo) -> Option<Timestamp> {
    entry(gid)
        .filter(|_| !database::is_standby())
        .map(|(entry, _)| Timestamp::START + SECOND * (entry.load(Relaxed) >> 32) as i64)
}
