//! Follows flows to their end. `produce/flows.rs` opens and fills them. See `docs/internals/outcomes.md`.

pub mod cancel;
pub mod counting;
pub mod members;
mod parking;
