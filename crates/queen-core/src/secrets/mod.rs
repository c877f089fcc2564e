//! Keeps secrets out of stored data: masking, redaction and encryption.

pub mod envelope;
mod field_names;
pub mod file_cipher;
pub mod mask;
pub mod redact;
pub mod viewer;
