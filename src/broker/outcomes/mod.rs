//! What became of messages, and what builds on that. See `docs/internals/outcomes.md`.

pub mod job_id;
pub mod judge;
pub mod kept;
pub mod lookout;
pub mod offset_state;
pub mod results;
pub mod schedule_runs;
pub mod watch;
