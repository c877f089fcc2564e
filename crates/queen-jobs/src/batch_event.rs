//! What the handler of a batch knows about each event.

use crate::headers::Headers;
use uuid::Uuid;

/// An event of [`Context::batch`](crate::Context::batch).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BatchEvent {
    /// The id of the message. A replay has a new one.
    pub id: Uuid,
    /// See [`Context::idempotency_key`](crate::Context::idempotency_key).
    pub idempotency_key: String,
    /// The key with which the event was published.
    pub key: String,
    /// `None` if the event has no type.
    pub event_type: Option<String>,
    /// The headers that the producer has set.
    pub headers: Headers,
}
