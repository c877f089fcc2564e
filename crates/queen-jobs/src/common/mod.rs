//! Helpers that all parts use.

pub(crate) mod cron;
pub(crate) mod log;
pub(crate) mod panic;
