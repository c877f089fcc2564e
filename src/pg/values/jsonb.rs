//! Converts between jsonb and text: with [`queen_core::jsonb`], or with PostgreSQL's functions where that declines.
//! The install script ensures the UTF8 database that the former assumes.
#![allow(unsafe_code)]

use crate::pg::process::error;
use crate::pg::values::varlena::varlena;
use pgrx::pg_sys::{self, Datum};
use queen_core::jsonb;
use std::cell::Cell;
use std::ffi::{CStr, CString};

thread_local! {
    static SLOW_CONVERSIONS: Cell<i64> = const { Cell::new(0) };
}

/// Returns how many conversions this backend has left to PostgreSQL. The results do not show it, so a test asks here.
pub fn slow_conversions() -> i64 {
    SLOW_CONVERSIONS.get()
}

/// Returns the text of a jsonb, in the current memory context.
///
/// # Safety
/// `datum` must be a non-null jsonb, and the current memory context must outlive `'a`.
pub(in crate::pg) unsafe fn text_of<'a>(datum: Datum) -> &'a [u8] {
    // SAFETY: the caller guarantees that `datum` is a jsonb. `palloc` returns as many bytes as are copied, and
    // `pg_detoast_datum` returns the aligned value with a long header that `JsonbToCString` needs.
    unsafe {
        let whole = pg_sys::pg_detoast_datum(datum.cast_mut_ptr());
        let stored = pgrx::varlena_to_byte_slice(whole);
        let size = stored.len();
        if let Some(text) = jsonb::to_text(stored) {
            let copy = pg_sys::palloc(text.len()).cast::<u8>();
            std::ptr::copy_nonoverlapping(text.as_ptr(), copy, text.len());
            return std::slice::from_raw_parts(copy, text.len());
        }
        SLOW_CONVERSIONS.set(SLOW_CONVERSIONS.get() + 1);
        let root = &raw mut (*whole.cast::<pg_sys::Jsonb>()).root;
        CStr::from_ptr(pg_sys::JsonbToCString(std::ptr::null_mut(), root, size as i32)).to_bytes()
    }
}

/// Returns whether jsonb can represent this JSON text.
pub fn accepts(text: &str) -> bool {
    jsonb::from_text(text).is_some() || parse(text).is_some()
}

/// Parses JSON text. Returns `None` if jsonb cannot represent the text, because it contains `\u0000`, a lone surrogate,
/// a number out of range, or too many nesting levels.
pub(in crate::pg) fn parse(text: &str) -> Option<Datum> {
    if let Some(stored) = jsonb::from_text(text) {
        return Some(varlena(&stored));
    }
    SLOW_CONVERSIONS.set(SLOW_CONVERSIONS.get() + 1);
    let c = CString::new(text).ok()?;
    // SAFETY: `jsonb_in` reads a C string and allocates its result. `jsonb_in` changes no data, so its errors can
    // be caught without a subtransaction.
    error::catch(|| unsafe { pgrx::direct_function_call_as_datum(pg_sys::jsonb_in, &[Some(Datum::from(c.as_ptr()))]) })?
}
