//! Builds values of variable length.
#![allow(unsafe_code)]

use pgrx::pg_sys::{self, Datum};

/// Copies the bytes into the current memory context, behind a header.
pub(in crate::pg) fn varlena(bytes: &[u8]) -> Datum {
    // SAFETY: PostgreSQL reads only within the slice. If `bytes` is longer than 1 GiB, `palloc` raises an error.
    unsafe { Datum::from(pg_sys::cstring_to_text_with_len(bytes.as_ptr().cast(), bytes.len() as i32)) }
}
