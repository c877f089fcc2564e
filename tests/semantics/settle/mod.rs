//! Acknowledgments, retries, cancels and exactly-once marks.

mod ack;
mod ack_budget;
mod ack_functions;
mod ack_leases;
mod batch_law;
mod cancel;
mod cancel_by_id;
mod cancel_default_group;
mod failing_batches;
mod job_filter;
mod late_completion;
mod lease;
mod once;
mod own_failures;
mod own_lease;
mod process_once;
mod release;
mod repeated_acks;
mod replaced_messages;
mod retry;
mod returned;
mod run_now;
