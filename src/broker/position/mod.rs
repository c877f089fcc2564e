//! Where a consumer group stands in a partition.

pub mod progress;
