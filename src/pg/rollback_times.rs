//! Remembers in shared memory when work for a consumer group was last rolled back, because no table can. Groups that
//! share a slot overwrite each other, and a restart forgets all.
#![allow(unsafe_code)]

use crate::pg::{clock, database};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::SeqCst};

#[repr(C)]
struct Slot {
    /// A hash of the database and the group.
    key: AtomicU64,
    at: AtomicI64,
}

const SLOTS: usize = 1024;

static mut SHARED: *const [Slot; SLOTS] = std::ptr::null();

pub(super) fn size() -> usize {
    size_of::<[Slot; SLOTS]>()
}

/// # Safety
/// `area` must point to `size()` bytes of shared memory that no other module uses, initially filled with zeros.
pub(super) unsafe fn attach(area: *mut u8) {
    // SAFETY: `attach` is called once, when PostgreSQL starts.
    unsafe { SHARED = area.cast() };
}

fn slot(gid: i64) -> Option<(&'static Slot, u64)> {
    let key = (gid as u64 ^ (u64::from(database::current().to_u32()) << 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    // SAFETY: `SHARED` is null, or points to shared memory that contains only atomics and is never unmapped.
    unsafe { SHARED.as_ref() }.map(|slots| (&slots[(key >> 54) as usize % SLOTS], key))
}

pub fn set(gid: i64) {
    if let Some((slot, key)) = slot(gid) {
        slot.at.store(clock::now(), SeqCst);
        slot.key.store(key, SeqCst);
    }
}

pub fn get(gid: i64) -> Option<i64> {
    slot(gid).filter(|(slot, key)| slot.key.load(SeqCst) == *key).map(|(slot, _)| slot.at.load(SeqCst))
}
