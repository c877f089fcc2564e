//! Raises the broker's errors as PostgreSQL errors.
#![allow(unsafe_code)]

use crate::error::Error;
use pgrx::pg_sys;
use std::ffi::{CStr, CString, c_char, c_int};

unsafe extern "C-unwind" {
    fn errstart(elevel: c_int, domain: *const c_char) -> bool;
    fn errcode(sqlerrcode: c_int) -> c_int;
    fn errmsg(fmt: *const c_char, ...) -> c_int;
    fn errhint(fmt: *const c_char, ...) -> c_int;
    fn errfinish(filename: *const c_char, lineno: c_int, funcname: *const c_char);
}

/// Disables Rust's backtraces, because they would appear in the DETAIL of errors that clients receive.
pub fn keep_backtraces_from_clients() {
    for name in ["RUST_BACKTRACE", "RUST_LIB_BACKTRACE"] {
        // SAFETY: PostgreSQL's processes have only one thread, so no other thread reads environment variables.
        unsafe { std::env::remove_var(name) };
    }
}

fn c_string(text: &str) -> CString {
    CString::new(text.replace('\0', " ")).unwrap_or_default()
}

fn pack_sqlstate(sqlstate: &str) -> c_int {
    sqlstate.bytes().rev().fold(0, |n, c| (n << 6) | (i32::from(c) - 48) & 0x3f)
}

/// Sends a WARNING with an SQLSTATE that pgrx does not know.
pub fn warn(sqlstate: &str, message: &str) {
    let state = pack_sqlstate(sqlstate);
    let message = c_string(message);
    // SAFETY: the format has its argument. `errfinish` checks for interrupts, and the guard turns such a jump into an
    // unwind. The closure owns nothing that needs a drop.
    unsafe {
        pg_sys::ffi::pg_guard_ffi_boundary(|| {
            if errstart(pg_sys::WARNING as c_int, std::ptr::null()) {
                errcode(state);
                errmsg(c"%s".as_ptr(), message.as_ptr());
                errfinish(c"queen".as_ptr(), 0, std::ptr::null());
            }
        });
    }
}

/// Raises `error` as a PostgreSQL ERROR with its SQLSTATE. Call `raise` only when no Rust function on the stack has
/// values left to drop, because PostgreSQL's `longjmp` skips destructors.
pub fn raise(error: Error) -> ! {
    // Declare PostgreSQL's error functions here, because pgrx's error reports support only the standard SQLSTATEs.
    const S: &CStr = c"%s";
    let state = pack_sqlstate(error.kind.sqlstate());
    // SAFETY: `pstrdup` copies the texts of `error`, and `error` is dropped before `errfinish` jumps out of this
    // function, so no memory leaks.
    unsafe {
        let message = pg_sys::pstrdup(c_string(&error.message).as_ptr());
        let hint = error.hint.as_deref().map(|h| pg_sys::pstrdup(c_string(h).as_ptr()));
        drop(error);
        if errstart(pg_sys::PGERROR as c_int, std::ptr::null()) {
            errcode(state);
            errmsg(S.as_ptr(), message);
            if let Some(hint) = hint {
                errhint(S.as_ptr(), hint);
            }
            errfinish(c"queen".as_ptr(), 0, std::ptr::null());
        }
    }
    unreachable!("errfinish returned from an ERROR")
}

/// Reports FATAL, which rolls the transaction back and ends the process. Allocates nothing, and does not unwind.
pub(in crate::pg) fn end_session(code: pgrx::PgSqlErrorCode, message: &CStr, hint: Option<&CStr>) -> ! {
    // SAFETY: each format has its argument, and PostgreSQL keeps memory in reserve for such a report.
    unsafe {
        if errstart(pg_sys::FATAL as c_int, std::ptr::null()) {
            errcode(code as c_int);
            errmsg(c"%s".as_ptr(), message.as_ptr());
            if let Some(hint) = hint {
                errhint(c"%s".as_ptr(), hint.as_ptr());
            }
            errfinish(c"queen".as_ptr(), 0, std::ptr::null());
        }
    }
    unreachable!("errfinish returned from FATAL")
}
