//! A transaction's locks and snapshot, and what happens at its end.

pub mod advisory_lock;
pub mod append_offers;
pub mod commit_durability;
pub mod early_release;
pub mod offered_messages;
pub mod statement_snapshot;
pub mod transaction;
pub mod turn;
