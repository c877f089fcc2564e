//! Remembers in shared memory when a consumer of each group last called, because a row would cost every pop a write.
//! A restart forgets all.
#![allow(unsafe_code)]

use crate::pg::{clock, database};
use pgrx::pg_sys;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The groups that share a hash. Each entry has 32 bits of seconds since 2000, then 32 bits of the group's key. A new
/// group replaces the oldest entry.
type Bucket = [AtomicU64; 4];

const BUCKETS: usize = 4096;
const SECOND: i64 = 1_000_000;

static mut SHARED: *const [Bucket; BUCKETS] = std::ptr::null();

pub(super) fn size() -> usize {
    size_of::<[Bucket; BUCKETS]>()
}

/// # Safety
/// `area` must point to `size()` bytes of shared memory that no other module uses, initially filled with zeros.
pub(super) unsafe fn attach(area: *mut u8) {
    // SAFETY: `attach` is called once, when PostgreSQL starts.
    unsafe { SHARED = area.cast() };
}

/// Returns the group's entry or else the oldest one of its bucket, and the group's key.
fn entry(gid: i64) -> Option<(&'static AtomicU64, u32)> {
    let hash = (gid as u64 ^ (u64::from(database::current().to_u32()) << 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    // SAFETY: `SHARED` is null, or points to shared memory that contains only atomics and is never unmapped.
    let bucket = &unsafe { SHARED.as_ref() }?[(hash >> 52) as usize % BUCKETS];
    let key = (hash >> 20) as u32;
    let own = bucket.iter().find(|entry| entry.load(Relaxed) as u32 == key);
    Some((own.or_else(|| bucket.iter().min_by_key(|entry| entry.load(Relaxed)))?, key))
}

pub fn set(gid: i64) {
    if let Some((entry, key)) = entry(gid) {
        let value = ((clock::now() / SECOND + 1) as u64) << 32 | u64::from(key);
        // Write once a second, so that the consumers of a group do not fight for the cache line.
        if entry.load(Relaxed) != value {
            entry.store(value, Relaxed);
        }
    }
}

/// Returns a time after which no consumer of the group has called. A replaced entry was older than all that are left, so
/// those give such a time, too. Returns `None` on a standby, and without shared memory.
pub fn latest(gid: i64) -> Option<i64> {
    // SAFETY: `RecoveryInProgress` only reads the state of the server.
    let is_standby = unsafe { pg_sys::RecoveryInProgress() };
    entry(gid).filter(|_| !is_standby).map(|(entry, _)| (entry.load(Relaxed) >> 32) as i64 * SECOND)
}
