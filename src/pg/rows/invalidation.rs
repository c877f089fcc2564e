//! Tells all backends that queues, groups, grants or the preset for HTTP have changed, so that they clear their caches.
#![allow(unsafe_code)]

use crate::pg::process::database;
use crate::pg::rows::table_layout::{COMPATIBLE_RELEASE, LAYOUTS, PARTITION, QUEUE, QUEUE_GRANT, SUBSCRIPTION};
use pgrx::pg_sys::{self, Datum, Oid};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Counts how often this backend was notified that a queue was configured or dropped.
static QUEUE_GENERATION: AtomicU64 = AtomicU64::new(1);

/// Returns a number that rises after each commit that configured or dropped a queue.
pub fn queue_generation() -> u64 {
    // SAFETY: processing invalidation messages is safe here, because PostgreSQL also does it whenever it locks a table.
    unsafe { pg_sys::AcceptInvalidationMessages() };
    QUEUE_GENERATION.load(Relaxed)
}

/// Counts how often this backend was notified that a queue was created or a consumer group was dropped.
static CREATED_OR_DROPPED: AtomicU64 = AtomicU64::new(0);

/// Returns a number that rises after each commit that created, configured or dropped a queue, or dropped a consumer
/// group.
pub fn list_generation() -> u64 {
    queue_generation() + CREATED_OR_DROPPED.load(Relaxed)
}

/// When this transaction commits, notifies every backend that a queue was created or a consumer group was dropped.
/// Unlike [`queues_changed`], this function clears no cache that pushes use, so creating queues does not slow pushes.
pub fn list_changed() {
    CREATED_OR_DROPPED.fetch_add(1, Relaxed);
    // SAFETY: `CacheInvalidateRelcacheByRelid` gets the oid of an existing table of this extension.
    unsafe { pg_sys::CacheInvalidateRelcacheByRelid(LAYOUTS[SUBSCRIPTION].oid()) }
}

/// Counts how often this backend was notified that `queen.compatible_release` may have changed.
static COMPATIBILITY_GENERATION: AtomicU64 = AtomicU64::new(0);

/// Returns a number that rises after each commit that changed `queen.compatible_release`.
pub fn http_preset_generation() -> u64 {
    // SAFETY: processing invalidation messages is safe here, because PostgreSQL also does it whenever it locks a table.
    unsafe { pg_sys::AcceptInvalidationMessages() };
    COMPATIBILITY_GENERATION.load(Relaxed)
}

/// When this transaction commits, notifies every backend that `queen.compatible_release` has changed.
pub fn http_preset_changed() {
    COMPATIBILITY_GENERATION.fetch_add(1, Relaxed);
    // SAFETY: `CacheInvalidateRelcacheByRelid` gets the oid of an existing table of this extension.
    unsafe { pg_sys::CacheInvalidateRelcacheByRelid(LAYOUTS[COMPATIBLE_RELEASE].oid()) }
}

/// Counts how often this backend was notified that `queen.queue_grant` may have changed.
static GRANTS_GENERATION: AtomicU64 = AtomicU64::new(0);

/// Returns a number that rises after each commit that changed `queen.queue_grant`.
pub fn grants_generation() -> u64 {
    // SAFETY: processing invalidation messages is safe here, because PostgreSQL also does it whenever it locks a table.
    unsafe { pg_sys::AcceptInvalidationMessages() };
    GRANTS_GENERATION.load(Relaxed)
}

/// When this transaction commits, notifies every backend that `queen.queue_grant` has changed.
pub fn grants_changed() {
    GRANTS_GENERATION.fetch_add(1, Relaxed);
    // SAFETY: `CacheInvalidateRelcacheByRelid` gets the oid of an existing table of this extension.
    unsafe { pg_sys::CacheInvalidateRelcacheByRelid(LAYOUTS[QUEUE_GRANT].oid()) }
}

unsafe extern "C-unwind" fn on_relcache(_arg: Datum, relid: Oid) {
    let compatible_release = LAYOUTS[COMPATIBLE_RELEASE].known_oid();
    if relid == Oid::INVALID || [0, relid.to_u32()].contains(&compatible_release) {
        COMPATIBILITY_GENERATION.fetch_add(1, Relaxed);
    }
    if relid == Oid::INVALID || [0, relid.to_u32()].contains(&LAYOUTS[QUEUE_GRANT].known_oid()) {
        GRANTS_GENERATION.fetch_add(1, Relaxed);
    }
    if relid.to_u32() == LAYOUTS[SUBSCRIPTION].known_oid() {
        CREATED_OR_DROPPED.fetch_add(1, Relaxed);
    }
    // `known_oid` returns 0 if this backend has not looked up the table's oid yet. Until this backend knows the oids of
    // the tables `queue` and `partition`, it must assume after every invalidation message that a queue has changed.
    let known = [LAYOUTS[QUEUE].known_oid(), LAYOUTS[PARTITION].known_oid()];
    if relid == Oid::INVALID || known.contains(&0) || known.contains(&relid.to_u32()) {
        QUEUE_GENERATION.fetch_add(1, Relaxed);
    }
}

/// When this transaction commits, notifies every backend that a queue was configured or dropped.
pub fn queues_changed() {
    QUEUE_GENERATION.fetch_add(1, Relaxed);
    // SAFETY: `CacheInvalidateRelcacheByRelid` gets the oid of an existing table of this extension.
    unsafe { pg_sys::CacheInvalidateRelcacheByRelid(LAYOUTS[QUEUE].oid()) }
}

/// Raises [`queue_generation`] in every backend now, whether this transaction commits or not.
pub fn queues_changed_at_once() {
    let (id, table) = (pg_sys::SHAREDINVALRELCACHE_ID as i8, LAYOUTS[QUEUE].oid());
    let rc = pg_sys::SharedInvalRelcacheMsg { id, dbId: database::current(), relId: table };
    // SAFETY: PostgreSQL copies the message, and a backend may be told at any time to read a table's definition again.
    unsafe { pg_sys::SendSharedInvalidMessages(&pg_sys::SharedInvalidationMessage { rc }, 1) }
}

/// When the library is loaded, registers the callback that receives PostgreSQL's notifications about changed tables.
pub fn register() {
    // SAFETY: the pointer to the function `on_relcache` stays valid until the process ends.
    unsafe { pg_sys::CacheRegisterRelcacheCallback(Some(on_relcache), Datum::null()) };
}
