//! Remembers queues whose messages have waited for an encryption key. No table can, because the pop fails.

use crate::pg::process::{clock, database};
use crate::pg::shared::area::{self, Shared};
use crate::pg::shared::atomic_time::AtomicSteady;
use queen_core::types::{Micros, QueueNo};
use std::sync::atomic::{AtomicI64, AtomicU32, AtomicU64, Ordering::Relaxed};

/// Workers and timers try again much sooner.
const SHOWN_FOR: Micros = Micros::from_minutes(5);

#[derive(Default)]
pub(in crate::pg) struct Refusal {
    database: AtomicU32,
    qid: AtomicI64,
    /// The state of the keys that were configured.
    keys: AtomicU64,
    at: AtomicSteady,
}

pub(in crate::pg) static REFUSALS: Shared<Refusal> = Shared::new(c"queen missing keys", || 256);

/// Of the queues that share a slot, the last keeps it.
pub fn note(qid: QueueNo, keys: u64) {
    let Some(refusal) = REFUSALS.by_hash(area::hash(qid)) else { return };
    refusal.database.store(database::current().to_u32(), Relaxed);
    refusal.qid.store(qid.raw(), Relaxed);
    refusal.keys.store(keys, Relaxed);
    refusal.at.store(clock::steady(), Relaxed);
}

/// Returns the queues of this database for which these keys have lately not been enough.
pub fn recent(keys: u64) -> impl Iterator<Item = QueueNo> {
    let (database, since) = (database::current().to_u32(), clock::steady() - SHOWN_FOR);
    let applies = move |one: &&Refusal| {
        one.database.load(Relaxed) == database && one.keys.load(Relaxed) == keys && one.at.load(Relaxed) > since
    };
    REFUSALS.all().iter().filter(applies).map(|one| QueueNo::new(one.qid.load(Relaxed)))
}
