//! Refuses an argument that is too large, before a SQL function parses or copies it. [`queen_core::limits`] has the numbers.
#![allow(unsafe_code)]

use crate::error::Result;
use pgrx::pg_sys::{self, Datum};
use queen_core::limits;

/// What is limited in the arguments of a type.
#[derive(Clone, Copy)]
pub enum Limit {
    None,
    /// The size of a varlena.
    Bytes,
    /// The length of an array.
    Elements,
}

impl Limit {
    /// Returns the argument, which may have been detoasted for the check.
    ///
    /// # Safety
    /// `datum` must be a non-null value of a type that has this limit.
    #[inline]
    pub unsafe fn check(self, name: &str, datum: Datum) -> Result<Datum> {
        match self {
            // A name with `_` marks a result of a procedure, which a loop passes in again.
            Limit::Bytes if !name.starts_with('_') => {
                // SAFETY: the caller guarantees that `datum` is a varlena.
                let bytes = unsafe { plain_size(datum) };
                if bytes > limits::MAX_ARGUMENT_BYTES {
                    limits::check_argument_size(name, bytes)?;
                }
                Ok(datum)
            }
            Limit::Elements => {
                // SAFETY: the caller guarantees that `datum` is an array, whose dimensions follow its header.
                let (array, count) = unsafe {
                    let array = pg_sys::pg_detoast_datum(datum.cast_mut_ptr()).cast::<pg_sys::ArrayType>();
                    (array, pg_sys::ArrayGetNItems((*array).ndim, array.add(1).cast()))
                };
                limits::check_element_count(name, count as usize)?;
                Ok(array.into())
            }
            _ => Ok(datum),
        }
    }
}

/// Returns the size of a varlena's data, without fetching or decompressing it.
///
/// # Safety
/// `datum` must be a non-null varlena.
#[inline]
unsafe fn plain_size(datum: Datum) -> usize {
    let value = datum.cast_mut_ptr::<pg_sys::varlena>();
    // SAFETY: the caller guarantees that `datum` is a varlena.
    unsafe {
        if pg_sys::VARATT_IS_EXTERNAL!(value) || pg_sys::VARATT_IS_COMPRESSED!(value) {
            pg_sys::toast_raw_datum_size(datum) - pg_sys::VARHDRSZ as usize
        } else {
            pgrx::varlena_to_byte_slice(value).len()
        }
    }
}
