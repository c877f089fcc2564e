//! Redacts stored messages by the same rules as the dead letters of their queue.

use crate::broker::dead_letters::file::compiled;
use crate::tables::queues::queue::Queue;
use queen_core::headers::Headers;
use queen_core::options::DeadLetterPayload;
use queen_core::secrets::redact::{AllowedPaths, redact};

/// The redacted payload and headers of a message.
pub struct Redacted {
    pub payload: String,
    pub headers: Option<String>,
}

/// Redacts a message as the queue options `deadLetterPayload` and `redactionAllow` say. Returns `None` if dead letters
/// of the queue are not redacted. `payload` is an empty text if the payload could not be decrypted.
pub fn redacted(queue: &Queue, payload: &str, headers: Option<&str>) -> Option<Redacted> {
    if queue.options.dead_letter_payload == DeadLetterPayload::Keep {
        return None;
    }
    let compiled = compiled(&queue.options);
    let nothing = AllowedPaths::default();
    let allow = compiled.as_ref().map_or(&nothing, |compiled| &compiled.1);
    // Headers that are not valid JSON cannot be redacted, so hide them.
    let headers =
        headers.map(|text| Headers::parse(text).map_or_else(|| "{}".to_owned(), |headers| headers.redacted()));
    Some(Redacted { payload: redact(payload, allow), headers })
}
