//! This process: its clock, settings, errors, memory and sleeps.

pub(super) mod budget;
pub mod cached_file;
pub mod client;
pub mod clock;
pub mod database;
pub mod error;
pub mod extension_version;
pub mod guc;
pub mod interrupts;
pub(super) mod latch;
pub mod lock_timeout;
pub mod memory_context;
pub mod out_of_memory;
pub mod report;
pub mod subtransaction;
pub mod temp_file;
pub(super) mod unbound;
pub mod xact;
