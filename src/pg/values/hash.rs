//! PostgreSQL's hash function for texts.
#![allow(unsafe_code)]

use crate::pg::process::unbound::hash_bytes;
use std::ffi::c_int;

/// Returns the same bits as the SQL function `hashtext`, for a text of less than 2 GiB.
pub fn hashtext(text: &str) -> u32 {
    // SAFETY: `hash_bytes` only reads `length` bytes, and raises no error.
    unsafe { hash_bytes(text.as_ptr(), c_int::try_from(text.len()).unwrap_or(c_int::MAX)) }
}
