//! Views, lists, counts and problems.

mod alarms;
mod behind;
mod browse;
mod history;
mod idle_counts;
pub mod job_lists;
mod key_history;
mod late_keys;
mod message_life;
mod message_search;
mod messages_of_idle_keys;
mod queue_status;
mod rate;
mod redelivered;
mod retry_loops;
mod stalls;
mod status;
mod stored_position;
mod traces;
mod wait_reasons;
