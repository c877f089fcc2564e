//! PostgreSQL's time: microseconds since 2000-01-01 UTC.
#![allow(unsafe_code)]

use pgrx::pg_sys;
use queen_core::types::Steady;

/// Number of microseconds from 1970-01-01 to 2000-01-01, where PostgreSQL's time begins.
pub const EPOCH_SHIFT: i64 = 946_684_800_000_000;

/// Returns the current time (not the start time of the transaction) in microseconds since 2000-01-01 UTC.
pub fn now() -> i64 {
    // SAFETY: `GetCurrentTimestamp` only reads the clock.
    unsafe { pg_sys::GetCurrentTimestamp() }
}

pub fn steady() -> Steady {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call only fills the struct.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &mut time) };
    Steady::new(time.tv_sec * 1_000_000 + time.tv_nsec / 1000)
}

/// The smallest change of [`lead`] that counts as a step of the clock.
pub const MIN_STEP: i64 = 1_000_000;

/// Returns how far [`now`] is ahead of [`steady`]. That changes only if the clock is set, or the machine is suspended.
pub fn lead() -> i64 {
    loop {
        let (before, now) = (steady(), now());
        // The process may have been stopped between the readings.
        if steady() - before < MIN_STEP / 100 {
            return now - before.raw();
        }
    }
}

/// Returns what [`now`] has shown or will show at a steady time, unless the clock is set in between.
pub fn timestamp_of(time: Steady) -> i64 {
    time.raw() + lead()
}

/// Returns how far the clock has been set forward, or back if negative, since this process last asked.
pub fn step_since_last_call() -> Option<i64> {
    thread_local! {
            static LAST_LEAD: std::cell::Cell<Option<i64>> = const { std::cell::Cell::new(None) };
    }
    let lead = lead();
    LAST_LEAD.replace(Some(lead)).map(|last| lead - last).filter(|step| step.abs() >= MIN_STEP)
}

/// Converts a PostgreSQL timestamp to Unix microseconds, as used in message ids, or to 0 if it is before 1970.
pub fn to_unix(micros: i64) -> u64 {
    u64::try_from(micros.saturating_add(EPOCH_SHIFT)).unwrap_or(0)
}

/// Converts microseconds since 1970 to PostgreSQL's time.
pub fn from_unix(micros: u64) -> i64 {
    i64::try_from(micros).unwrap_or(i64::MAX).saturating_sub(EPOCH_SHIFT)
}

/// Returns the time that SQL's `now()` has.
pub fn transaction_start() -> i64 {
    // SAFETY: the function only reads a global variable of this process.
    unsafe { pgrx::pg_sys::GetCurrentTransactionStartTimestamp() }
}

/// Returns whether there is a deadline, and it has passed.
pub fn has_passed(deadline: Option<Steady>) -> bool {
    deadline.is_some_and(|deadline| steady() >= deadline)
}
