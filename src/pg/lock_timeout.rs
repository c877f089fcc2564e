//! Runs code with a lock timeout.
#![allow(unsafe_code)]

use pgrx::pg_sys;
use std::ffi::c_int;
use std::time::Duration;

/// How long timers and replays wait for a lock before they are postponed, so that they do not delay each other.
pub const BACKGROUND_WORK: Duration = Duration::from_millis(50);

/// A guard that restores the session's previous `lock_timeout` when it is dropped, even after an error.
struct Restore(c_int);

impl Drop for Restore {
    fn drop(&mut self) {
        // SAFETY: `LockTimeout` is a global variable of this process, which has only one thread.
        unsafe { pg_sys::LockTimeout = self.0 }
    }
}

/// Runs a closure, in which waiting longer than `timeout` for a lock raises the error 55P03 (`lock_not_available`).
pub fn with_lock_timeout<T>(timeout: Duration, work: impl FnOnce() -> T) -> T {
    // SAFETY: `LockTimeout` is a global variable of this process, which has only one thread. PostgreSQL reads
    // `LockTimeout` when it begins to wait for a lock.
    let _restore = Restore(unsafe { std::ptr::replace(&raw mut pg_sys::LockTimeout, timeout.as_millis() as c_int) });
    work()
}
