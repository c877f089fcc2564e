//! Runs code that must not wait long for locks.
#![allow(unsafe_code)]

use pgrx::pg_sys;
use std::ffi::c_int;
use std::time::Duration;

/// How long timers and replays wait for a lock before they are postponed, so that they do not delay each other.
pub const BACKGROUND_WORK: Duration = Duration::from_millis(50);

/// Changes one of PostgreSQL's timeouts, and restores it when it is dropped, even after an error.
pub(in crate::pg) struct Changed {
    variable: *mut c_int,
    before: c_int,
}

impl Changed {
    pub(in crate::pg) fn new(variable: *mut c_int, timeout: Duration) -> Self {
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
