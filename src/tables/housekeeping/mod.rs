//! The progress of housekeeping, and erasure.

pub mod erasure;
pub mod maintenance_bookmarks;
pub mod maintenance_progress;
