//! Reads messages and progress without changing them.

pub mod behind;
pub mod browse;
pub mod depth;
pub mod event_types;
pub mod group_lag;
pub mod has_work;
pub mod id_search;
mod idle;
mod idle_partitions;
pub mod job_outcome;
pub mod job_state;
pub mod lease_holders;
pub mod live_jobs;
pub mod message_redaction;
pub mod missed_events;
pub mod partition_list;
pub mod push_counts;
pub mod received;
pub mod retry_loops;
pub mod stalls;
pub mod status;
pub mod tail;
pub mod troubled_keys;
pub mod verify;
mod verify_counts;
