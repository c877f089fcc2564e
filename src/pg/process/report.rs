//! Sends warnings, notices and lines for the log.
//!
//! Sending one can raise an error: PostgreSQL checks for a cancel afterwards, and may be unable to convert the text for
//! the client. So it passes a guard. pgrx's macros of the same names hold off interrupts instead, also while a client
//! does not read.

use crate::pg::process::error;
use pgrx::pg_sys;
use std::fmt::Arguments;

#[derive(Clone, Copy)]
pub enum Level {
    Debug = pg_sys::DEBUG2 as isize,
    Log = pg_sys::LOG as isize,
    Notice = pg_sys::NOTICE as isize,
    Warning = pg_sys::WARNING as isize,
}

#[track_caller]
pub fn send(level: Level, message: Arguments<'_>) {
    error::send_guarded(level as i32, None, message);
}

/// Sends a warning with an SQLSTATE of its own.
#[track_caller]
pub fn warning_with_state(sqlstate: &str, message: &str) {
    error::send_guarded(Level::Warning as i32, Some(sqlstate), format_args!("{message}"));
}

macro_rules! debug {
    ($($text:tt)+) => { $crate::pg::process::report::send($crate::pg::process::report::Level::Debug, format_args!($($text)+)) };
}
macro_rules! log {
    ($($text:tt)+) => { $crate::pg::process::report::send($crate::pg::process::report::Level::Log, format_args!($($text)+)) };
}
macro_rules! notice {
    ($($text:tt)+) => { $crate::pg::process::report::send($crate::pg::process::report::Level::Notice, format_args!($($text)+)) };
}
macro_rules! warning {
    ($($text:tt)+) => { $crate::pg::process::report::send($crate::pg::process::report::Level::Warning, format_args!($($text)+)) };
}
pub(crate) use {debug, log, notice, warning};
