//! Consumer groups and subscribers.

mod event_costs;
mod first_wait;
mod group_options;
mod group_start;
mod ignored_events;
mod new_event_types;
mod pause;
mod repeats_and_skips;
mod seek_and_drop;
mod subscriber_claims;
pub mod subscribers;
mod subscription;
