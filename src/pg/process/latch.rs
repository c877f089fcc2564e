//! Lets a backend sleep until another backend wakes it through a PostgreSQL latch.
#![allow(unsafe_code)]

use pgrx::pg_sys;

/// Returns an upper limit for the number of PostgreSQL processes, including background workers.
pub fn backends() -> usize {
    // SAFETY: PostgreSQL sets `MaxBackends` before extensions request shared memory.
    unsafe { pg_sys::MaxBackends as usize + 64 }
}

/// Returns this backend's slot: its index in PostgreSQL's array of processes.
pub fn my_slot() -> usize {
    // SAFETY: `MyProc` points to an element of `allProcs`, PostgreSQL's array of processes.
    unsafe { pg_sys::MyProc.offset_from((*pg_sys::ProcGlobal).allProcs) as usize }
}

pub fn set_latch(slot: usize) {
    // SAFETY: `slot` is an index of `allProcs`, and every process may set the latch of every other process.
    unsafe { pg_sys::SetLatch(&mut (*(*pg_sys::ProcGlobal).allProcs.add(slot)).procLatch) };
}

/// Waits at most `milliseconds` for this backend's latch, and then resets the latch.
pub fn wait_latch(milliseconds: i64) {
    wait_with_event(milliseconds, pg_sys::PG_WAIT_EXTENSION);
}

/// Like [`wait_latch`], but `pg_stat_activity` shows a wait for an advisory lock.
pub fn wait_as_for_lock(milliseconds: i64) {
    wait_with_event(milliseconds, pg_sys::PG_WAIT_LOCK | pg_sys::LockTagType::LOCKTAG_ADVISORY);
}

fn wait_with_event(milliseconds: i64, wait_event: u32) {
    // SAFETY: a process may always wait for its own latch.
    unsafe {
        let events = pg_sys::WL_LATCH_SET | pg_sys::WL_TIMEOUT | pg_sys::WL_EXIT_ON_PM_DEATH;
        pg_sys::WaitLatch(pg_sys::MyLatch, events as i32, milliseconds as _, wait_event);
        pg_sys::ResetLatch(pg_sys::MyLatch);
    }
}

/// Sleeps for less than the millisecond that a latch needs, with the same wait event.
pub fn pause(time: std::time::Duration) {
    // SAFETY: the pointer always leads to this process's wait event.
    let report = |event| unsafe { pg_sys::my_wait_event_info.write_volatile(event) };
    report(pg_sys::PG_WAIT_EXTENSION);
    std::thread::sleep(time);
    report(0);
}

/// Returns whether a cancel, a termination or another interrupt is pending.
pub fn is_interrupted() -> bool {
    // SAFETY: the variable belongs to this process. A signal handler may set it at any time.
    unsafe { (&raw const pg_sys::InterruptPending).read_volatile() != 0 }
}
