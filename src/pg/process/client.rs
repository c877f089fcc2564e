//! The client of this backend.
#![allow(unsafe_code)]

use crate::pg::process::unbound;
use pgrx::pg_sys;
use std::ffi::CStr;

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
        unsafe { !unbound::pq_check_connection() }
    }
}

pub fn is_logical_replication() -> bool {
    // SAFETY: `IsLogicalWorker` only reads a variable of this backend.
    unsafe { pg_sys::IsLogicalWorker() }
}

/// Lets PostgreSQL end a statement of this transaction within a second after the client has left. Otherwise it would run on, or
/// wait for its lock, with all locks of the transaction. Does nothing if somebody has chosen a value, even 0.
pub fn watch_in_transaction() {
    const NAME: &CStr = c"client_connection_check_interval";
    thread_local! {
        static SETTING: *const pg_sys::config_generic = find_setting(NAME);
    }
    let (context, source) = (pg_sys::GucContext::PGC_USERSET, pg_sys::GucSource::PGC_S_SESSION);
    let action = pg_sys::GucAction::GUC_ACTION_LOCAL;
    // A system that cannot watch sockets refuses the value, which is no error at this level.
    let level = pg_sys::DEBUG1 as i32;
    // SAFETY: a built-in setting is static, and PostgreSQL copies the two C strings.
    unsafe {
        if SETTING.with(|setting| setting.as_ref().is_some_and(|one| one.source == pg_sys::GucSource::PGC_S_DEFAULT)) {
            pg_sys::set_config_option(NAME.as_ptr(), c"1000".as_ptr(), context, source, action, true, level, false);
        }
    }
}

#[cfg(feature = "pg15")]
fn find_setting(name: &CStr) -> *const pg_sys::config_generic {
    // SAFETY: the array has so many settings, and each has a name.
    unsafe {
        let all = std::slice::from_raw_parts(pg_sys::get_guc_variables(), pg_sys::GetNumConfigOptions() as usize);
        all.iter().find(|&&one| CStr::from_ptr((*one).name) == name).map_or(std::ptr::null(), |one| one.cast_const())
    }
}

#[cfg(not(feature = "pg15"))]
fn find_setting(name: &CStr) -> *const pg_sys::config_generic {
    // SAFETY: with these arguments, it creates nothing, and returns null for an unknown name.
    unsafe { pg_sys::find_option(name.as_ptr(), false, true, pg_sys::DEBUG1 as i32) }
}
