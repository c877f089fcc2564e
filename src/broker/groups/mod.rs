//! Creates, moves, pauses and drops consumer groups.

pub mod activity;
pub mod blocking;
pub mod deadlines;
pub mod drop;
pub mod gaps;
pub mod holders;
pub mod idle;
pub mod mark_lifetime;
pub mod options;
pub mod pause;
mod rebuild;
pub mod seek;
pub mod start;
pub mod subscribe;
pub mod subscribers;
pub mod target;
