//! Retention, erasure and summaries.

mod bounds;
mod empty_partitions;
mod erase;
mod growth;
mod idle_groups;
mod mark_lifetime;
mod retention;
mod retention_holders;
mod retention_idle_keys;
mod retention_losses;
mod retention_pace;
mod summaries;
