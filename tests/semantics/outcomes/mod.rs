//! What a producer can learn about its job.

pub mod job_ids;
mod job_state;
pub mod results;
