//! The rules for subscribers: the type of an event, and who gets it.

pub mod choice;
mod event_type;
pub mod roster;
mod subscriber;
mod terms;

pub use event_type::type_of;
pub use subscriber::{Route, Subscriber};
pub use terms::{ALL_TYPES, Agreement, Terms};

/// The SQLSTATE of a warning that a group will repeat, skip or lack messages. The sidecar passes these on.
pub const GAP_WARNING: &str = "01QN1";
