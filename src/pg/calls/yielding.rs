//! Runs code that gives way in a deadlock.
#![allow(unsafe_code)]

use crate::pg::calls::worker;
use crate::pg::process::lock_timeout::{Changed, with_lock_timeout};
use crate::pg::process::subtransaction::{Failure, attempt};
use pgrx::pg_sys;
use std::time::{Duration, Instant};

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
