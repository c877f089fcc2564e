//! Checks pushed messages, and stores them.

pub mod append;
pub mod cron;
pub mod encryption;
pub mod message;
pub mod pending;
pub mod push;
pub mod timer;
pub mod unique;
