//! What is stored only for people to read.

pub mod group_pace;
pub mod retry_streak;
pub mod trace;
