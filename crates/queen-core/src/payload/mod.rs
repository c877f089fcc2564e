//! Checks and reads payloads.
//!
//! A payload is stored exactly as it was pushed: queen only checks the payload, so duplicate keys, long numbers,
//! `\u0000` and lone surrogates stay unchanged. The check needs no recursion, so payloads can be nested to any depth.

mod indent;
pub(crate) mod raw;

pub use indent::indent;
pub use raw::{NO_PARTITION_NAME, count_elements, not_null, partition_name, read_checked, read_object, text};

use crate::error::{ErrorKind, into_error};
use serde_json::value::RawValue;

/// Maximum size of a payload in a timer operation, after decompression.
pub const MAX_TIMER_PAYLOAD_BYTES: usize = 1 << 20;

/// An error in the JSON of a payload, a push, acknowledgments or a transaction. The error messages never contain any
/// part of a payload.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PayloadError {
    /// The payload is not valid JSON (RFC 8259).
    #[error("payload is not valid JSON: {problem}")]
    NotJson {
        /// What is wrong with the payload, and where.
        problem: String,
    },
    /// The payload is too long.
    #[error("payload has {bytes} bytes, the limit is {limit}")]
    TooLarge {
        /// The length of the payload in bytes.
        bytes: usize,
        /// The maximum length of a payload in bytes.
        limit: usize,
    },
    /// A text that must be a JSON array of objects is not one.
    #[error("{what} is not a JSON array of objects: {problem}")]
    NotAList {
        /// Name of the array, such as `items`.
        what: &'static str,
        /// What is wrong with the array, and where.
        problem: String,
    },
    /// An array is too long.
    #[error(transparent)]
    TooMany(#[from] crate::limits::TooManyElements),
    /// A text that must be a JSON object is not one.
    #[error("not a JSON object: {problem}")]
    NotAnObject {
        /// What is wrong with the text, and where.
        problem: String,
    },
    /// An object in an array lacks a key, or a key has a value of the wrong type.
    #[error("{what} item {index}: {problem}")]
    Item {
        /// The kind of object, such as `push`.
        what: &'static str,
        /// Index of the object in the array, counted from 0.
        index: usize,
        /// What is wrong with the object.
        problem: &'static str,
    },
    /// A message of a push has a key that means nothing.
    #[error("push item {index}: unknown key \"{shown}\"; {advice}")]
    UnknownKey {
        /// Index of the message in the push, counted from 0.
        index: usize,
        /// The key, shortened.
        shown: String,
        /// A similar key, or all keys.
        advice: String,
    },
    /// An object has a key that is not read, but must not be ignored: see [`crate::slips`].
    #[error("{problem}")]
    Slip {
        /// The key, its place, and what to write instead.
        problem: String,
    },
    /// One of several requests with acknowledgments is invalid.
    #[error("request {index}: {problem}")]
    Request {
        /// Index of the request, counted from 0.
        index: usize,
        /// What is wrong with the request.
        problem: Box<PayloadError>,
    },
    /// A transaction has no operations, or an unknown operation.
    #[error("{problem}")]
    Operations {
        /// What is wrong with the operations.
        problem: std::borrow::Cow<'static, str>,
    },
    /// A list of timer operations is malformed.
    #[error("{problem}")]
    Timers {
        /// What is wrong, and with which operation.
        problem: std::borrow::Cow<'static, str>,
    },
    /// The payload of a timer operation is longer than [`MAX_TIMER_PAYLOAD_BYTES`].
    #[error("the payload of a timer exceeds the limit of {MAX_TIMER_PAYLOAD_BYTES} bytes")]
    TimerTooLarge,
    /// A push has no payload.
    #[error("push item {index}: payload is missing (null is allowed)")]
    NoPayload {
        /// Index of the message in the push, counted from 0.
        index: usize,
    },
    /// The headers of a push are not a JSON object.
    #[error("push item {index}: headers must be a JSON object")]
    Headers {
        /// Index of the message in the push, counted from 0.
        index: usize,
    },
    /// The trace id of a push is not a UUID.
    #[error("push item {index}: traceId \"{shown}\" is not a UUID")]
    TraceId {
        /// Index of the message in the push, counted from 0.
        index: usize,
        /// The invalid trace id, shortened.
        shown: String,
    },
}

impl PayloadError {
    /// Returns the kind of the error.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotJson { .. } | Self::NoPayload { .. } | Self::Headers { .. } => ErrorKind::InvalidPayload,
            Self::TooLarge { .. } | Self::TimerTooLarge => ErrorKind::PayloadTooLarge,
            Self::TooMany(_) => ErrorKind::LimitExceeded,
            Self::Timers { .. } => ErrorKind::TimersBadRequest,
            Self::NotAList { .. } | Self::NotAnObject { .. } | Self::Item { .. } | Self::Operations { .. } => {
                ErrorKind::InvalidItems
            }
            Self::UnknownKey { .. } | Self::Slip { .. } => ErrorKind::InvalidItems,
            Self::TraceId { .. } => ErrorKind::InvalidId,
            Self::Request { problem, .. } => problem.kind(),
        }
    }
}

into_error!(PayloadError);

/// Checks that a text is a single JSON value, and has at most `max_bytes` bytes, including white space around the
/// value. The value can be nested to any depth. Returns [`PayloadError::TooLarge`], or [`PayloadError::NotJson`] with
/// line and column.
pub fn check_json(text: &str, max_bytes: usize) -> Result<(), PayloadError> {
    if text.len() > max_bytes {
        return Err(PayloadError::TooLarge { bytes: text.len(), limit: max_bytes });
    }
    // Read a raw value, because serde_json then only checks the syntax, with errors that do not quote the payload.
    match serde_json::from_str::<&RawValue>(text) {
        Ok(_) => Ok(()),
        Err(error) => Err(PayloadError::NotJson { problem: error.to_string() }),
    }
}

#[cfg(test)]
mod tests;
