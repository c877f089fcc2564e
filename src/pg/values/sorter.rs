//! Sorts strings of bytes in bounded memory, with PostgreSQL's external sort.
#![allow(unsafe_code)]

use crate::pg::values::datum::{RowBuffer, Value, bytes_of};
use pgrx::pg_sys::{self, Datum};

/// The oid of the operator `<` for `bytea`, which is the same in all versions.
const BYTEA_LESS: u32 = 1957;
const MEMORY_KB: i32 = 4096;
/// `TUPLESORT_RANDOMACCESS`.
const CAN_BE_READ_AGAIN: i32 = 1;

pub struct Sorter {
    state: *mut pg_sys::Tuplesortstate,
    buffer: RowBuffer,
    is_sorted: bool,
}

impl Sorter {
    pub fn new() -> Self {
        let (less, no_collation, alone) = (BYTEA_LESS.into(), pg_sys::Oid::INVALID, std::ptr::null_mut());
        // SAFETY: the operator belongs to the type, which needs no collation.
        let state = unsafe {
            pg_sys::tuplesort_begin_datum(
                pg_sys::BYTEAOID,
                less,
                no_collation,
                false,
                MEMORY_KB,
                alone,
                CAN_BE_READ_AGAIN,
            )
        };
        Self { state, buffer: RowBuffer::default(), is_sorted: false }
    }

    /// Must not be called after [`Self::each`].
    pub fn add(&mut self, bytes: &[u8]) {
        self.buffer.reuse_for(&[Value::Bytes(bytes)]);
        if let Some(datum) = self.buffer.datum(Value::Bytes(bytes)) {
            // SAFETY: the datum is a bytea, which the sort copies.
            unsafe { pg_sys::tuplesort_putdatum(self.state, datum, false) };
        }
    }

    /// Calls `visit` with all strings in ascending order, until it fails.
    pub fn each<E>(&mut self, mut visit: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        let (mut datum, mut is_null) = (Datum::null(), false);
        // SAFETY: the sort is open, and each datum is a copy of a bytea, which is freed after its use.
        unsafe {
            match std::mem::replace(&mut self.is_sorted, true) {
                true => pg_sys::tuplesort_rescan(self.state),
                false => pg_sys::tuplesort_performsort(self.state),
            }
            while pg_sys::tuplesort_getdatum(
                self.state,
                true,
                #[cfg(not(feature = "pg15"))]
                true,
                &mut datum,
                &mut is_null,
                std::ptr::null_mut(),
            ) {
                visit(bytes_of(datum))?;
                pg_sys::pfree(datum.cast_mut_ptr());
            }
        }
        Ok(())
    }
}

impl Drop for Sorter {
    fn drop(&mut self) {
        // After an error, PostgreSQL frees the memory and the files itself.
        if !std::thread::panicking() {
            // SAFETY: `new` has begun the sort, and only `drop()` ends it.
            unsafe { pg_sys::tuplesort_end(self.state) }
        }
    }
}
