//! What an attempt leaves behind: its error, its refusal or its mark.

pub mod failed_attempt;
pub mod mark_horizon;
pub mod processed_mark;
pub mod refused_job;
pub mod wait_reason;
