//! Lets PostgreSQL cancel a long loop.
#![allow(unsafe_code)]

use pgrx::pg_sys;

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
    pgrx::check_for_interrupts!();
}
