//! Handlers whose work is committed together with the completion of their job.

pub(crate) mod handler;
pub(crate) mod pool;
mod run;
pub(crate) mod shortage;
mod statements;
pub(crate) mod supervisor;
pub(crate) mod watchdog;
