//! Consumer groups: their options, their start, their types of events, and what they have missed.

pub mod early_loss;
pub mod event_type;
pub mod first_poll;
pub mod first_wait;
pub mod group_activity;
pub mod group_cache;
pub mod group_options;
pub mod ignored_event;
pub mod missed_count;
pub mod start_offset;
pub mod subscription;
