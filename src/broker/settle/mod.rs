//! Applies what consumers report about leased messages.

pub mod ack_batch;
pub mod acks;
pub mod cancel;
pub mod last_lease;
pub mod lease;
