//! PostgreSQL's time: microseconds since 2000-01-01 UTC.
#![allow(unsafe_code)]

use pgrx::pg_sys;

/// Number of microseconds from 1970-01-01 to 2000-01-01, where PostgreSQL's time begins.
pub const EPOCH_SHIFT: i64 = 946_684_800_000_000;

/// Returns the current time (not the start time of the transaction) in microseconds since 2000-01-01 UTC.
pub fn now() -> i64 {
    // SAFETY: `GetCurrentTimestamp` only reads the clock.
    unsafe { pg_sys::GetCurrentTimestamp() }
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
