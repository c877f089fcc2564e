//! Scheduled messages, schedules and duplicates.

pub mod cron;
pub mod duplicate_commit;
pub mod job_alias;
pub mod timer;
pub mod timer_selection;
