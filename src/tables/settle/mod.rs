//! What an attempt leaves behind: its error, its refusal, its mark, or the wait for its report.

pub mod failed_attempt;
pub mod mark_horizon;
pub mod passed_message;
pub mod processed_mark;
pub mod refused_job;
pub mod wait_reason;
