//! Notices partitions for which commits keep waiting. The counts are rough, because they take no lock.

use crate::pg::process::{clock, database};
use crate::pg::shared::area::{self, Shared};
use crate::pg::shared::atomic_time::AtomicSteady;
use queen_core::types::{Micros, PartitionNo, Timestamp};
use std::sync::atomic::{AtomicI64, AtomicU32, Ordering::Relaxed};

/// A streak of waits ends with a gap of this length.
const MAX_GAP: Micros = Micros::from_seconds(5);
/// It is reported once it is so long, has so many waits, and on average one commit has waited all the time.
const MIN_LENGTH: Micros = Micros::from_seconds(10);
const MIN_WAITS: i64 = 100;
/// The report stays so long after the last wait, unless another streak begins.
const SHOWN_FOR: Micros = Micros::from_minutes(1);

#[derive(Default)]
pub(in crate::pg) struct Streak {
    database: AtomicU32,
    pid: AtomicI64,
    first_at: AtomicSteady,
    last_at: AtomicSteady,
    waits: AtomicI64,
    waited: AtomicI64,
}

pub(in crate::pg) static STREAKS: Shared<Streak> = Shared::new(c"queen waits of commits", || 256);

impl Streak {
    fn is_of_this_database(&self) -> bool {
        self.database.load(Relaxed) == database::current().to_u32()
    }

    fn length(&self) -> Micros {
        self.last_at.load(Relaxed) - self.first_at.load(Relaxed)
    }

    fn is_dense(&self) -> bool {
        self.waited.load(Relaxed) >= self.length().raw()
    }
}

/// Records a wait that has just ended. Of the partitions that share a slot, the first keeps it while its streak lasts.
pub fn note(pid: PartitionNo, waited: Micros) {
    let (Some(streak), now) = (STREAKS.by_hash(area::hash(pid)), clock::steady()) else { return };
    if now - streak.last_at.load(Relaxed) > MAX_GAP || (streak.length() >= MIN_LENGTH && !streak.is_dense()) {
        streak.database.store(database::current().to_u32(), Relaxed);
        streak.pid.store(pid.raw(), Relaxed);
        streak.first_at.store(now - waited, Relaxed);
        streak.waits.store(0, Relaxed);
        streak.waited.store(0, Relaxed);
    }
    if streak.is_of_this_database() && streak.pid.load(Relaxed) == pid.raw() {
        streak.last_at.store(now, Relaxed);
        streak.waits.fetch_add(1, Relaxed);
        // Old waits must not keep a streak dense for long.
        streak
            .waited
            .store((streak.waited.load(Relaxed) + waited.raw()).min((streak.length() + SHOWN_FOR).raw()), Relaxed);
    }
}

/// Returns each reported partition of this database, with the number of its waits and the time of the first.
pub fn lasting() -> impl Iterator<Item = (PartitionNo, i64, Timestamp)> {
    let is_reported = |streak: &&Streak| {
        streak.is_of_this_database()
            && streak.length() >= MIN_LENGTH
            && streak.waits.load(Relaxed) >= MIN_WAITS
            && streak.is_dense()
            && clock::steady() - streak.last_at.load(Relaxed) < SHOWN_FOR
    };
    let describe = |one: &Streak| {
        (
            PartitionNo::new(one.pid.load(Relaxed)),
            one.waits.load(Relaxed),
            clock::timestamp_of(one.first_at.load(Relaxed)),
        )
    };
    STREAKS.all().iter().filter(is_reported).map(describe)
}
