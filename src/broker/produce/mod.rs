//! Checks pushed messages, and stores them.

pub mod append;
pub mod cron;
pub mod flows;
mod hold_partition;
pub mod kept_duplicates;
mod large_append;
pub mod message;
pub mod own_pushes;
pub mod pending;
pub mod pending_timers;
mod prepared;
pub mod push;
mod push_index;
mod push_log;
mod shared_append;
pub mod timer;
pub mod unique;
mod write_segments;
