//! Finds messages for pops, and leases them.

pub mod choose_partitions;
pub mod claim;
pub mod lost_hints;
pub mod matching_queues;
pub mod next;
pub mod next_delivery;
pub mod payloads;
pub mod pop_notices;
mod quiet;
pub mod read;
pub mod subscriber;
pub mod wait;
