//! Cancels the running statement after a time. A `statement_timeout` cannot begin within a statement.

#![allow(unsafe_code)]

use crate::pg::process::unbound::{RegisterTimeout, disable_timeout, enable_timeout_after};
use pgrx::pg_sys;
use std::cell::OnceCell;
use std::ffi::c_uint;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

/// `RegisterTimeout` chooses a free id for any from `USER_TIMEOUT` on, whose value depends on the version.
const ANY_USER_TIMEOUT: c_uint = 16;

static HAS_RUN_OUT: AtomicBool = AtomicBool::new(false);

extern "C" fn run_out() {
    HAS_RUN_OUT.store(true, SeqCst);
    // SAFETY: these flags exist for signal handlers. PostgreSQL has set the latch before it calls this one.
    unsafe {
        (&raw mut pg_sys::QueryCancelPending).write_volatile(1);
        (&raw mut pg_sys::InterruptPending).write_volatile(1);
    }
}

/// Replaces the timer, or only ends it unless `seconds` is positive. Returns whether the old one had run out.
pub fn set(seconds: i32) -> bool {
    thread_local! {
        static ID: OnceCell<c_uint> = const { OnceCell::new() };
    }
    // SAFETY: a backend has initialized its timeouts.
    unsafe {
        let id = ID.with(|id| *id.get_or_init(|| RegisterTimeout(ANY_USER_TIMEOUT, run_out)));
        disable_timeout(id, false);
        let has_run_out = HAS_RUN_OUT.swap(false, SeqCst);
        if has_run_out {
            // The work may have ended just before it would have noticed.
            (&raw mut pg_sys::QueryCancelPending).write_volatile(0);
        }
        if seconds > 0 {
            enable_timeout_after(id, seconds.saturating_mul(1000));
        }
        has_run_out
    }
}
