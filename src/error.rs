//! Errors of the extension. [`queen_core::error`] defines the SQLSTATE and the HTTP status of each kind of error, and
//! [`crate::pg::process::error::raise`] raises an error in PostgreSQL.

pub use queen_core::error::{Error, ErrorKind};

pub type Result<T> = std::result::Result<T, Error>;

/// Creates an error. `message` tells the user what is wrong and which values are allowed. `message` must not contain
/// payloads or encryption keys.
pub fn error(kind: ErrorKind, message: impl Into<String>) -> Error {
    Error::new(kind, message)
}
