//! Handlers whose work is committed together with the completion of their job.

pub(crate) mod handler;
mod run;
mod statements;
pub(crate) mod watchdog;
