//! Files, shows, deletes and replays dead letters.

mod batch;
pub mod cancel;
pub mod delete;
mod difference;
pub mod encrypted_replay;
pub mod file;
pub mod moves;
pub mod order;
pub mod plan;
pub mod repair;
pub mod replay;
pub mod unblock;
pub mod view;
