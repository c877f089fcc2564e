//! The one way to wait for a brief lock. PostgreSQL hands a lock to a process that sleeps, and everybody then queues behind
//! it. Here the lock stays free for whoever runs: a waiter sleeps at the lock's **bell**, and a release wakes the oldest one,
//! which tries again.
//!
//! A bell decides nothing, so a lost ring only costs time. If it stays silent, or others keep being faster, the waiter
//! joins PostgreSQL's queue, which is fair, shows in `pg_locks`, and finds deadlocks.

use crate::pg::process::latch::{self, backends, my_slot, set_latch, wait_latch};
use crate::pg::process::{clock, interrupts, lock_timeout};
use crate::pg::shared::area::{self, Shared};
use crate::pg::shared::atomic_time::AtomicSteady;
use queen_core::types::{Micros, PartitionNo, Steady};
use std::cell::RefCell;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed, Ordering::SeqCst};
use std::time::Duration;

/// The longest sleep. A lock that nobody has released in this time is not brief.
pub const SILENCE_MS: i64 = 20;
/// How often a woken waiter may find the lock taken again.
const MAX_LOST_RACES: u32 = 16;
/// Rings for other waiters and other locks can break the silence for ever.
const MAX_WAIT_MS: i64 = 500;
/// For so long after a `PREPARE`, waiters behave as without shared memory.
const AFTER_PREPARE_MS: i64 = 1000;
/// Without shared memory, a waiter that polls makes so many pauses, which double from 0.05 ms. Later ones take 1 ms.
const SHORT_PAUSES: u32 = 5;

/// The sums for all bells whose hash leads here.
#[derive(Default)]
pub(in crate::pg) struct Counts {
    sleepers: AtomicU32,
    rings: AtomicU32,
    /// When a prepared transaction has last kept such a lock. `COMMIT PREPARED` rings no bell.
    prepared_at: AtomicSteady,
}

#[derive(Default)]
pub(in crate::pg) struct Sleeper {
    /// The hash of its bell, or 0. Whoever clears it also lowers the count, so the next ring cleans up after a dead process.
    bell: AtomicU64,
    since: AtomicSteady,
}

pub(in crate::pg) static COUNTS: Shared<Counts> = Shared::new(c"queen bells", || 1024);
pub(in crate::pg) static SLEEPERS: Shared<Sleeper> = Shared::new(c"queen sleepers at bells", backends);

thread_local! {
    static AT_END: RefCell<Vec<Bell>> = const { RefCell::new(Vec::new()) };
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Bell {
    /// An advisory lock with this key.
    Lock(u64),
    /// The lock on the row of this partition.
    Row(PartitionNo),
    /// The turn of this partition.
    Turn(PartitionNo),
    /// The end of the transaction of the backend with this number. It wakes all waiters.
    End(i32),
}

impl Bell {
    fn hash(self) -> u64 {
        let id = match self {
            Self::Lock(key) => key as i64,
            Self::Row(pid) => pid.raw() << 2 | 1,
            Self::Turn(pid) => pid.raw() << 2 | 2,
            Self::End(backend) => i64::from(backend) << 2 | 3,
        };
        area::hash(id) | 1
    }

    /// Wakes the oldest waiter, after the lock was released.
    pub fn ring(self) {
        let hash = self.hash();
        let Some(counts) = COUNTS.by_hash(hash).filter(|counts| counts.sleepers.load(SeqCst) > 0) else { return };
        counts.rings.fetch_add(1, Relaxed);
        let waiters = || SLEEPERS.all().iter().enumerate().filter(|(_, sleeper)| sleeper.bell.load(SeqCst) == hash);
        if matches!(self, Self::End(_)) || counts.may_be_prepared() {
            return waiters().filter(|(_, sleeper)| sleeper.leave(hash)).for_each(|(slot, _)| set_latch(slot));
        }
        while let Some((slot, oldest)) = waiters().min_by_key(|(_, sleeper)| sleeper.since.load(Relaxed)) {
            if oldest.leave(hash) {
                return set_latch(slot);
            }
        }
    }

    /// Rings when this transaction's locks are gone.
    pub fn ring_at_end(self) {
        AT_END.with_borrow_mut(|bells| {
            if bells.last() != Some(&self) {
                bells.push(self);
            }
        });
    }
}

impl Counts {
    fn may_be_prepared(&self) -> bool {
        let at = self.prepared_at.load(SeqCst);
        at != Steady::START && (Micros::ZERO..Micros::from_millis(AFTER_PREPARE_MS)).contains(&(clock::steady() - at))
    }
}

/// Records that the locks of this transaction outlast it.
pub(in crate::pg) fn note_prepare() {
    AT_END.with_borrow(|bells| {
        let kept = bells.iter().filter(|bell| !matches!(bell, Bell::End(_)));
        kept.filter_map(|bell| COUNTS.by_hash(bell.hash()))
            .for_each(|counts| counts.prepared_at.store(clock::steady(), SeqCst));
    });
}

pub(in crate::pg) fn after_locks() {
    AT_END.take().into_iter().for_each(Bell::ring);
}

/// Keeps rings from being spent on a backend that no longer needs its lock.
pub(in crate::pg) fn pass_over(slot: usize) {
    if let Some(sleeper) = SLEEPERS.get(slot) {
        sleeper.leave(sleeper.bell.load(SeqCst));
    }
}

impl Sleeper {
    fn leave(&self, hash: u64) -> bool {
        let has_left = hash != 0 && self.bell.compare_exchange(hash, 0, SeqCst, SeqCst).is_ok();
        if let Some(counts) = COUNTS.by_hash(hash).filter(|_| has_left) {
            counts.sleepers.fetch_sub(1, SeqCst);
        }
        has_left
    }
}

/// One wait for a lock, for all steps of which `lock_timeout` counts together.
pub struct Wait {
    began: Steady,
}

impl Wait {
    pub fn begin() -> Self {
        Self { began: clock::steady() }
    }

    pub fn elapsed(&self) -> Micros {
        clock::steady() - self.began
    }

    /// Returns what is left of `lock_timeout`, if the session has one.
    pub fn left_ms(&self) -> Option<i64> {
        lock_timeout::of_session_ms().map(|limit| limit - self.elapsed().whole_millis())
    }

    /// Repeats `attempt` after each ring. Returns `None` if the caller must [queue](Self::queue) instead. That includes an
    /// interrupt, because this raises no error.
    pub fn listen<T>(&self, bell: Bell, silence_ms: i64, mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
        let hash = bell.hash();
        let Some((counts, own)) = COUNTS.by_hash(hash).zip(SLEEPERS.get(my_slot())) else {
            return self.poll(bell, attempt);
        };
        pass_over(my_slot());
        own.since.store(self.began, Relaxed);
        let (began, mut tries) = (clock::steady(), 0);
        let mut last_ring = (counts.rings.load(Relaxed), began);
        let result = loop {
            // Listen before the attempt, so that no release is missed.
            if own.bell.load(SeqCst) == 0 {
                counts.sleepers.fetch_add(1, SeqCst);
                own.bell.store(hash, SeqCst);
                tries += 1;
            }
            if let Some(result) = attempt() {
                break Some(result);
            }
            if counts.may_be_prepared() {
                break self.poll(bell, attempt);
            }
            let (rings, now) = (counts.rings.load(Relaxed), clock::steady());
            if rings != last_ring.0 {
                last_ring = (rings, now);
            }
            let patience =
                (silence_ms - (now - last_ring.1).whole_millis()).min(MAX_WAIT_MS - (now - began).whole_millis());
            let sleep_ms = patience.min(self.left_ms().unwrap_or(i64::MAX)).min(SILENCE_MS);
            if sleep_ms <= 0 || tries > MAX_LOST_RACES || latch::is_interrupted() {
                break None;
            }
            wait_latch(sleep_ms);
        };
        own.leave(hash);
        result
    }

    fn poll<T>(&self, bell: Bell, mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
        if !matches!(bell, Bell::Turn(_) | Bell::End(_)) {
            return None;
        }
        let goes_on = |_: &u32| !latch::is_interrupted() && self.left_ms().is_none_or(|left| left > 0);
        (0..2 * SHORT_PAUSES).take_while(goes_on).find_map(|round| {
            if round < SHORT_PAUSES {
                latch::pause(Duration::from_micros(50 << round))
            } else {
                wait_latch(1)
            }
            attempt()
        })
    }

    /// Runs `lock`, which waits in PostgreSQL's queue.
    pub fn queue<T>(&self, lock: impl FnOnce() -> T) -> T {
        interrupts::check();
        match self.left_ms() {
            Some(left) => lock_timeout::with_lock_timeout(Duration::from_millis(left.max(1) as u64), lock),
            None => lock(),
        }
    }
}
