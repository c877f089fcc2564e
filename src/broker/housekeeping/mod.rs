//! Deletes what has expired or is unused. SQL calls this maintenance: `maintain`, `run_maintenance`.

mod candidates;
mod empty_partitions;
pub mod erase;
mod expiry;
mod foreign_replays;
mod leftovers;
pub mod losses;
mod old_records;
pub mod retention;
pub mod round;
mod summaries;
