//! How jobs have ended, with their results and their progress.

pub mod group_offsets;
pub mod job_value;
pub mod kept_outcome;
pub mod message_fate;
pub mod outcome;
pub mod schedule_run;
