//! The rules for subscribers: the type of an event, and who gets it.

mod event_type;
mod subscriber;

pub use event_type::type_of;
pub use subscriber::{ALL_TYPES, Route, Subscriber};
