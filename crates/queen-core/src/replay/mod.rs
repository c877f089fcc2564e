//! The rules of replays: who may approve them, how fast they run, and how their messages are marked.

pub mod actor_name;
pub mod earlier_failure;
pub mod overtaken;
pub mod replay_headers;
pub mod replay_plan;
