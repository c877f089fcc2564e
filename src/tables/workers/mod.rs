//! What workers report and declare.

pub mod signs_of_life;
pub mod subscriber_claim;
pub mod worker_claim;
pub mod worker_report;
