//! The client of this backend.
#![allow(unsafe_code)]

use pgrx::pg_sys;

unsafe extern "C-unwind" {
    fn pq_check_connection() -> bool;
}

/// The client that gets the result of the running procedure.
#[derive(Clone, Copy)]
pub struct Client(());

impl Client {
    /// Returns `None` in a background worker, and if another procedure is the caller. Ask before connecting to SPI.
    pub fn of_procedure() -> Option<Self> {
        // SAFETY: both only read the state of this backend.
        let is_caller = unsafe { !pg_sys::MyProcPort.is_null() && !pg_sys::SPI_inside_nonatomic_context() };
        is_caller.then_some(Self(()))
    }

    /// Returns whether the client has closed its connection. Resets the latch, so nobody may be about to sleep on that.
    pub fn has_left(self) -> bool {
        // SAFETY: this backend has a connection.
        unsafe { !pg_sys::ffi::pg_guard_ffi_boundary(|| pq_check_connection()) }
    }
}

pub fn is_logical_replication() -> bool {
    // SAFETY: `IsLogicalWorker` only reads a variable of this backend.
    unsafe { pg_sys::IsLogicalWorker() }
}
