//! How far a group is in a partition, and what it has leased.

pub mod cursor;
pub mod delivery;
pub mod parallel_cursor;
pub mod stored_lease;
