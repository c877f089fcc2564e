//! Dead letters, replays and blocked keys.

mod blocked_key_reports;
mod blocked_views;
mod canary_retries;
mod classify;
mod decide;
mod discard_approval;
mod effect;
mod evidence;
mod export;
mod failures;
mod filing;
mod forward;
mod group_replays;
mod jobs;
mod key_blocks;
mod last_failure;
mod list;
mod moves;
mod numeric_keys;
mod one_key;
mod opaque_payloads;
mod order;
mod plan_records;
pub mod planned_repair;
pub mod plans;
mod quoted_data;
mod reopen_and_stop;
