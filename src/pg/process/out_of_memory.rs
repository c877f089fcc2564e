//! Turns a failed allocation into SQLSTATE 53200. Rust would abort the process, and PostgreSQL would then restart.
//!
//! [`reserve`] raises an ordinary error. Any other allocation cannot be unwound, so it ends the session with FATAL.
#![allow(unsafe_code)]

use crate::pg::process::error;
use pgrx::PgSqlErrorCode;
use std::alloc::{GlobalAlloc, Layout, System};
use std::collections::TryReserveError;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

#[global_allocator]
static ALLOCATOR: EndingTheSession = EndingTheSession;

static MAY_FAIL: AtomicBool = AtomicBool::new(false);

/// Calls a method such as `Vec::try_reserve`, and raises the error 53200 if it fails.
pub fn reserve(attempt: impl FnOnce() -> Result<(), TryReserveError>) {
    MAY_FAIL.store(true, Relaxed);
    let outcome = attempt();
    MAY_FAIL.store(false, Relaxed);
    if outcome.is_err() {
        error::fail(PgSqlErrorCode::ERRCODE_OUT_OF_MEMORY, "out of memory");
    }
}

struct EndingTheSession;

// SAFETY: each method passes its arguments on to the system's allocator, and returns that result or does not return.
unsafe impl GlobalAlloc for EndingTheSession {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller has the same duties.
        checked(unsafe { System.alloc(layout) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller has the same duties.
        checked(unsafe { System.alloc_zeroed(layout) })
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller has the same duties.
        checked(unsafe { System.realloc(memory, layout, size) })
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        // SAFETY: the caller has the same duties.
        unsafe { System.dealloc(memory, layout) }
    }
}

#[inline]
fn checked(memory: *mut u8) -> *mut u8 {
    if memory.is_null() && !MAY_FAIL.load(Relaxed) {
        end_session();
    }
    memory
}

#[cold]
fn end_session() {
    let hint = c"Pass fewer or smaller messages to one call of queen.";
    error::end_session(PgSqlErrorCode::ERRCODE_OUT_OF_MEMORY, c"out of memory", Some(hint));
}
