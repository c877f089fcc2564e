//! Decrypts the payloads of a pop.

use crate::broker::consume::claim::Batch;
use crate::broker::storage::encryption::{self, Opener};
use crate::error::{Error, ErrorKind, Result, error};
use queen_core::names;
use queen_core::segment::Frame;
use std::borrow::Cow;

/// Returns a payload in plain text, or the error of [`refuse_without_key`].
pub fn open<'a>(opener: &Opener, batch: &Batch, frame: &Frame<'a>) -> Result<Cow<'a, str>> {
    match opener.open(frame.payload, frame.encrypted)? {
        (_, true) => Err(refuse_without_key(batch)),
        (text, false) => Ok(text),
    }
}

/// Notes that a payload's key is not configured, and returns the error that undoes the pop.
pub fn refuse_without_key(batch: &Batch) -> Error {
    encryption::note_missing_key(batch.partition.qid);
    let message = format!(
        "a message of queue \"{}\" is encrypted with a key that is not configured",
        names::cut(&batch.queue, 64)
    );
    error(ErrorKind::InvalidKey, message).with_hint(
        "Put the key back, then repeat the call. No message is lost. queen.needed_keys() shows what waits for it, with the key_id NULL.",
    )
}
