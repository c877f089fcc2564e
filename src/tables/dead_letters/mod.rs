//! Dead letters, their replays, blocked keys and the audit log.

pub mod blocked_key;
pub mod dead_letter;
pub mod dead_letter_filter;
pub mod dead_letter_place;
pub mod dead_letter_record;
pub mod dead_letter_state;
pub mod discard;
pub mod discard_request;
pub mod dlq_event;
pub mod dlq_tally;
pub mod group_replay;
pub mod planned_repair;
pub mod replay_item;
pub mod replay_plan;
pub mod replayed_failure;
pub mod setup_event;
pub mod substitute;
