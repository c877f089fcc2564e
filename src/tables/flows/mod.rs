//! Flows, and the jobs that they watch.

pub mod flow;
pub mod flow_member;
pub mod flow_state;
pub mod flow_turn;
pub mod flow_wait;
pub mod watched_job;
