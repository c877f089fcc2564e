//! Creates, moves, pauses and drops consumer groups.

pub mod drop;
pub mod pause;
pub mod seek;
pub mod subscribe;
