//! What pushes, pops and acknowledgments share: delivery hints, and finding, caching and encrypting stored messages.

pub mod delivery_hints;
pub mod encryption;
pub mod find_message;
pub mod late_ids;
pub mod original;
pub mod partitions;
pub mod segment_cache;
pub mod survey;
