//! Reads the two clocks.
#![allow(unsafe_code)]

use pgrx::pg_sys;
use queen_core::types::{Micros, Steady, Timestamp};

/// Returns the current time, not the start of the transaction.
pub fn now() -> Timestamp {
    // SAFETY: `GetCurrentTimestamp` only reads the clock.
    Timestamp::new(unsafe { pg_sys::GetCurrentTimestamp() })
}

pub fn steady() -> Steady {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call only fills the struct.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &mut time) };
    Steady::new(time.tv_sec * 1_000_000 + time.tv_nsec / 1000)
}

/// The smallest change of [`lead`] that counts as a step of the clock.
pub const MIN_STEP: Micros = Micros::from_seconds(1);

/// Returns how far [`now`] is ahead of [`steady`]. That changes only if the clock is set, or the machine is suspended.
pub fn lead() -> Micros {
    loop {
        let (before, now) = (steady(), now());
        // The process may have been stopped between the readings.
        if steady() - before < MIN_STEP / 100 {
            return Micros::new(now.raw() - before.raw());
        }
    }
}

/// Returns what [`now`] has shown or will show at a steady time, unless the clock is set in between.
pub fn timestamp_of(time: Steady) -> Timestamp {
    Timestamp::new(time.raw()) + lead()
}

/// Returns how far the clock has been set forward, or back if negative, since this process last asked.
pub fn step_since_last_call() -> Option<Micros> {
    thread_local! {
            static LAST_LEAD: std::cell::Cell<Option<Micros>> = const { std::cell::Cell::new(None) };
    }
    let lead = lead();
    LAST_LEAD.replace(Some(lead)).map(|last| lead - last).filter(|step| step.abs() >= MIN_STEP)
}

/// Returns the time that SQL's `now()` has.
pub fn transaction_start() -> Timestamp {
    // SAFETY: the function only reads a global variable of this process.
    Timestamp::new(unsafe { pg_sys::GetCurrentTransactionStartTimestamp() })
}

/// Rounds up, and is not positive once the time has come.
pub fn millis_until(time: Steady) -> i64 {
    (time - steady()).millis_rounded_up()
}

/// Returns whether there is a deadline, and it has passed.
pub fn has_passed(deadline: Option<Steady>) -> bool {
    deadline.is_some_and(|deadline| steady() >= deadline)
}
