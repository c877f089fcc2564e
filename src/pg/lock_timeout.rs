//! Runs code that must not wait long for locks.
#![allow(unsafe_code)]

use super::subtransaction::{Failure, attempt};
use super::worker;
use pgrx::pg_sys;
use std::ffi::c_int;
use std::time::{Duration, Instant};

/// How long timers and replays wait for a lock before they are postponed, so that they do not delay each other.
pub const BACKGROUND_WORK: Duration = Duration::from_millis(50);

/// Changes one of PostgreSQL's timeouts, and restores it when it is dropped, even after an error.
struct Changed {
    variable: *mut c_int,
    before: c_int,
}

impl Changed {
    fn new(variable: *mut c_int, timeout: Duration) -> Self {
        let millis = c_int::try_from(timeout.as_millis()).unwrap_or(c_int::MAX).max(1);
        // SAFETY: `variable` is a global variable of this process, which has only one thread. PostgreSQL reads it when it
        // begins to wait for a lock.
        Changed { variable, before: unsafe { variable.replace(millis) } }
    }
}

impl Drop for Changed {
    fn drop(&mut self) {
        // SAFETY: as in `new`.
        unsafe { self.variable.write(self.before) }
    }
}

/// Runs a closure, in which waiting longer than `timeout` for a lock raises the error 55P03 (`lock_not_available`).
pub fn with_lock_timeout<T>(timeout: Duration, work: impl FnOnce() -> T) -> T {
    let _changed = Changed::new(&raw mut pg_sys::LockTimeout, timeout);
    work()
}

/// Returns the session's `lock_timeout`, if it has one.
pub fn of_session_ms() -> Option<i64> {
    // SAFETY: this is a global variable of this process, which has only one thread.
    Some(i64::from(unsafe { pg_sys::LockTimeout })).filter(|&limit| limit > 0)
}

/// For so long, [`yielding`] lets go before another transaction would look for a deadlock. Then it waits ever longer,
/// because a stream of slow transactions would otherwise keep it out for ever.
const POLITE_FOR: Duration = Duration::from_secs(30);

/// Runs `work` so that no other transaction fails because of a deadlock with it: it is undone and begins again if it is in
/// one, or has waited for half of `deadlock_timeout`. The session's `lock_timeout` limits the sum of the attempts.
pub fn yielding<T, E>(mut work: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    // SAFETY: these are global variables of this process, which has only one thread.
    let (limit, deadlock) = unsafe { (pg_sys::LockTimeout, pg_sys::DeadlockTimeout) };
    let limit = if limit > 0 { Duration::from_millis(limit as u64) } else { Duration::MAX };
    let (began, mut deadlocks) = (Instant::now(), 0);
    loop {
        let patience = Duration::from_millis(deadlock as u64 / 2) + began.elapsed().saturating_sub(POLITE_FOR);
        let _first_to_look = Changed::new(&raw mut pg_sys::DeadlockTimeout, Duration::from_millis(10));
        let timeout = patience.min(limit.saturating_sub(began.elapsed()));
        match attempt(|| with_lock_timeout(timeout, &mut work)) {
            Ok(done) => return Ok(done),
            Err(Failure::Returned(error)) => return Err(error),
            Err(Failure::Raised { sqlstate, .. }) if sqlstate == "55P03" && began.elapsed() < limit => {}
            // A deadlock that comes again and again is about a lock that the caller has taken before.
            Err(Failure::Raised { sqlstate, .. }) if sqlstate == "40P01" && deadlocks < 20 => deadlocks += 1,
            Err(Failure::Raised { cause, .. }) => cause.rethrow(),
        }
        // Let those go first that have waited for the locks.
        worker::sleep(Duration::from_millis(2));
    }
}
