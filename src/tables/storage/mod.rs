//! Partitions, their messages, their summaries and their delivery hints.

pub mod changed_partition;
pub mod delivery_hint;
pub mod erased_messages;
pub mod overlap;
pub mod partition;
pub mod partition_cache;
pub mod partition_summary;
pub mod queue_summary;
pub mod removed_messages;
pub mod segment;
pub mod stored_time;
pub mod transaction_id;
