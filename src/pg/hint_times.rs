//! Remembers in shared memory when the last delivery hint of each group was written, committed or not. Groups that share
//! a slot only cause each other needless checks.
#![allow(unsafe_code)]

use crate::pg::{clock, database};
use pgrx::pg_sys;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed, Ordering::SeqCst};

const SLOT_BITS: u32 = 14;

type Slots = [AtomicI64; 1 << SLOT_BITS];

static mut SHARED: *const Slots = std::ptr::null();

pub(super) fn size() -> usize {
    size_of::<Slots>()
}

/// # Safety
/// `area` must point to `size()` bytes of shared memory that no other module uses, initially filled with zeros.
pub(super) unsafe fn attach(area: *mut u8) {
    // SAFETY: `attach` is called once, when PostgreSQL starts.
    unsafe { SHARED = area.cast() };
}

fn slot(gid: i64) -> Option<&'static AtomicI64> {
    let hash = (gid as u64 ^ (u64::from(database::current().to_u32()) << 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    // SAFETY: `SHARED` is null, or points to shared memory that contains only atomics and is never unmapped.
    unsafe { SHARED.as_ref() }?.get((hash >> (64 - SLOT_BITS)) as usize)
}

/// Must be called after the hint is in the index. A backend that reads the time and then scans the index then either
/// finds the hint, or reads another time later.
pub fn set(gid: i64) {
    if let Some(slot) = slot(gid) {
        let now = clock::now();
        _ = EXPECTED.compare_exchange(slot.swap(now, SeqCst), now, Relaxed, Relaxed);
    }
}

/// What the slot of [`watch`] holds unless another backend has changed it.
static EXPECTED: AtomicI64 = AtomicI64::new(0);

/// Runs `work`, and returns whether another backend has written a hint for the group meanwhile.
pub fn watch<E>(gid: i64, work: impl FnOnce() -> Result<(), E>) -> Result<bool, E> {
    let Some(slot) = slot(gid) else { return work().map(|()| false) };
    EXPECTED.store(slot.load(SeqCst), Relaxed);
    work().map(|()| slot.load(SeqCst) != EXPECTED.load(Relaxed))
}

/// Returns `None` without shared memory, and on a standby, where hints arrive with the WAL.
pub fn latest(gid: i64) -> Option<i64> {
    // SAFETY: `RecoveryInProgress` only reads the state of the server.
    let is_standby = unsafe { pg_sys::RecoveryInProgress() };
    slot(gid).filter(|_| !is_standby).map(|slot| slot.load(SeqCst))
}
