//! Cancels and terminations, which can come in any call of PostgreSQL. "Interrupts" in `docs/internals/postgresql.md` has
//! the rules.
#![allow(unsafe_code)]

use pgrx::PgSqlErrorCode::{ERRCODE_ADMIN_SHUTDOWN, ERRCODE_QUERY_CANCELED};
use pgrx::pg_sys;
use pgrx::pg_sys::panic::CaughtError;

/// Raises PostgreSQL's error if the statement was cancelled, or the session is to end.
#[inline]
pub fn check() {
    // SAFETY: only this thread and its signal handlers write the flag.
    if unsafe { (&raw const pg_sys::InterruptPending).read_volatile() } != 0 {
        process();
    }
}

#[cold]
#[inline(never)]
fn process() {
    pgrx::check_for_interrupts();
}

/// Runs `work`, during which interrupts stay pending.
pub(in crate::pg) fn held<T>(work: impl FnOnce() -> T) -> T {
    // SAFETY: the count belongs to this process. An error sets it to 0.
    unsafe { pg_sys::InterruptHoldoffCount += 1 };
    let result = work();
    // SAFETY: as above.
    unsafe { pg_sys::InterruptHoldoffCount -= 1 };
    result
}

/// Returns whether the error must end the whole statement, so that nobody may swallow it.
pub(super) fn have_caused(error: &CaughtError) -> bool {
    matches!(error, CaughtError::PostgresError(e) | CaughtError::ErrorReport(e)
        if matches!(e.sql_error_code(), ERRCODE_QUERY_CANCELED | ERRCODE_ADMIN_SHUTDOWN))
}

/// Returns whether this process is exiting. FATAL does not unwind, so any Rust state may then be borrowed, locked or half
/// changed.
pub(in crate::pg) fn is_exiting() -> bool {
    // SAFETY: this is a global variable of this process, which has only one thread.
    unsafe { pg_sys::proc_exit_inprogress }
}
