//! Stops a function of PostgreSQL that takes too much memory or time.
//!
//! Such a function cannot be asked to stop, but it checks for a cancel. So a timer compares its use with the budget, and cancels it.
//! Time is counted in ticks of that timer, which a process that gets no CPU does not use up.
#![allow(unsafe_code)]

use crate::pg::process::unbound::{RegisterTimeout, disable_timeout, enable_timeout_every};
use crate::pg::process::{error, interrupts};
use pgrx::pg_sys;
use std::ffi::c_int;
use std::panic::UnwindSafe;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicPtr, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

const TICK_MS: c_int = 10;
/// `USER_TIMEOUT` differs between the versions of PostgreSQL, but any greater number asks for a free id, too.
const UNREGISTERED: c_int = 1000;

static TIMER: AtomicI32 = AtomicI32::new(UNREGISTERED);
static MEMORY: AtomicPtr<pg_sys::MemoryContextData> = AtomicPtr::new(std::ptr::null_mut());
static MAX_BYTES: AtomicUsize = AtomicUsize::new(0);
static TICKS_LEFT: AtomicUsize = AtomicUsize::new(0);
static IS_EXCEEDED: AtomicBool = AtomicBool::new(false);

/// Returns `None` if `work` lets the current memory context grow beyond `max_bytes`, or runs longer than `max_time`. The caller must
/// then raise an error, because nothing is rolled back, and a user's cancel in the same moment is taken for the timer's.
pub fn within<T>(max_bytes: usize, max_time: Duration, work: impl FnOnce() -> T + UnwindSafe) -> Option<T> {
    let run = || {
        let timer = Timer::start(max_bytes, max_time);
        let result = work();
        drop(timer);
        // The timer's cancel may have come after the last check of `work`, and must not hit a later statement.
        interrupts::check();
        result
    };
    IS_EXCEEDED.store(false, SeqCst);
    error::catch_own_cancel(&IS_EXCEEDED, run)
}

struct Timer;

impl Timer {
    fn start(max_bytes: usize, max_time: Duration) -> Timer {
        MAX_BYTES.store(max_bytes, SeqCst);
        TICKS_LEFT.store(max_time.as_millis() as usize / TICK_MS as usize, SeqCst);
        // SAFETY: the memory context outlives the timer.
        unsafe {
            MEMORY.store(pg_sys::CurrentMemoryContext, SeqCst);
            let first_tick = pg_sys::GetCurrentTimestamp() + i64::from(TICK_MS) * 1000;
            if TIMER.load(SeqCst) == UNREGISTERED {
                TIMER.store(RegisterTimeout(UNREGISTERED, tick), SeqCst);
            }
            enable_timeout_every(TIMER.load(SeqCst), first_tick, TICK_MS);
        }
        Timer
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        // SAFETY: the timer is registered, so this raises no error.
        unsafe { disable_timeout(TIMER.load(SeqCst), false) }
    }
}

/// Runs in a signal handler, so it only reads and sets variables.
extern "C" fn tick() {
    // FATAL drops no timer, but frees the memory context.
    if interrupts::is_exiting() || IS_EXCEEDED.load(SeqCst) {
        return;
    }
    // SAFETY: the memory context exists while the timer runs, and PostgreSQL's own handlers set these flags in the same way.
    unsafe {
        let bytes = (&raw const (*MEMORY.load(SeqCst)).mem_allocated).read_volatile();
        if bytes > MAX_BYTES.load(SeqCst) || TICKS_LEFT.fetch_sub(1, SeqCst) == 0 {
            IS_EXCEEDED.store(true, SeqCst);
            (&raw mut pg_sys::QueryCancelPending).write_volatile(1);
            (&raw mut pg_sys::InterruptPending).write_volatile(1);
        }
    }
}
