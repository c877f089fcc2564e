//! Defines the rows that index scans return, and the kinds of row locks.
#![allow(unsafe_code)]

use crate::pg::values::datum::{bytes_of, copy_of, uuid_of};
use pgrx::pg_sys::{self, Datum};

/// The physical position of a row in its table (`ctid`).
pub type Tid = pg_sys::ItemPointerData;

/// Returns the number of the page that contains the row at `tid`.
pub fn block_of(tid: Tid) -> pg_sys::BlockNumber {
    u32::from(tid.ip_blkid.bi_hi) << 16 | u32::from(tid.ip_blkid.bi_lo)
}

/// What to do if another transaction holds the requested lock: wait for it, or return without the lock.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfLocked {
    Wait,
    Skip,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Strength {
    /// The row lock `FOR NO KEY UPDATE`: no other transaction can change or delete the row, or take the same lock.
    Change,
    /// The row lock `FOR KEY SHARE`: no other transaction can delete the row.
    Keep,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lock {
    Held,
    /// Another transaction has locked the row, and the caller has chosen not to wait ([`IfLocked::Skip`]).
    Busy,
    Gone,
}

/// Which transaction has written a row.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    xmin: pg_sys::TransactionId,
    flags: u16,
}

impl Origin {
    /// Of a row that is not stored. Every snapshot sees it.
    pub const NONE: Self = Self { xmin: pg_sys::TransactionId::FROZEN, flags: pg_sys::HEAP_XMIN_FROZEN as u16 };

    /// # Safety
    /// `header` must point to a row of a pinned page.
    pub(in crate::pg) unsafe fn of(header: pg_sys::HeapTupleHeader) -> Self {
        // SAFETY: the caller guarantees the pointer.
        unsafe { Self { xmin: (*header).t_choice.t_heap.t_xmin, flags: (*header).t_infomask } }
    }

    /// Returns `None` for a frozen row, whose transaction id a newer transaction may have.
    pub(in crate::pg) fn writer(self) -> Option<pg_sys::TransactionId> {
        let frozen = (pg_sys::HEAP_XMIN_COMMITTED | pg_sys::HEAP_XMIN_INVALID) as u16;
        (self.flags & frozen != frozen).then_some(self.xmin)
    }

    /// Returns the writer, unless PostgreSQL has marked the row as committed.
    pub(in crate::pg) fn unconfirmed_writer(self) -> Option<pg_sys::TransactionId> {
        (self.flags & pg_sys::HEAP_XMIN_COMMITTED as u16 == 0).then_some(self.xmin)
    }
}

/// One row of an index scan, valid until the scan reads the next row. The methods of `Row` count columns from 0.
pub struct Row<'s> {
    pub tid: Tid,
    pub origin: Origin,
    pub(in crate::pg) values: &'s [Datum],
    pub(in crate::pg) nulls: &'s [bool],
}

impl<'s> Row<'s> {
    pub fn bool(&self, column: usize) -> bool {
        self.values[column].value() as u8 != 0
    }
    pub fn opt_bool(&self, column: usize) -> Option<bool> {
        (!self.nulls[column]).then(|| self.bool(column))
    }
    pub fn int4(&self, column: usize) -> i32 {
        self.values[column].value() as i32
    }
    pub fn int8(&self, column: usize) -> i64 {
        self.values[column].value() as i64
    }
    /// Returns whether this column or a later one is not NULL.
    pub fn has_value_from(&self, column: usize) -> bool {
        self.nulls.iter().skip(column).any(|is_null| !is_null)
    }
    pub fn opt_int8(&self, column: usize) -> Option<i64> {
        (!self.nulls[column]).then(|| self.int8(column))
    }
    pub fn uuid(&self, column: usize) -> u128 {
        // SAFETY: callers pass the number of a uuid column that is not NULL.
        unsafe { uuid_of(self.values[column]) }
    }
    pub fn opt_uuid(&self, column: usize) -> Option<u128> {
        (!self.nulls[column]).then(|| self.uuid(column))
    }
    pub fn text(&self, column: usize) -> &'s str {
        // SAFETY: callers pass the number of a text column that is not NULL, and the index scan pins the row's page.
        let bytes = unsafe { bytes_of(self.values[column]) };
        std::str::from_utf8(bytes).unwrap_or_default()
    }
    pub fn opt_text(&self, column: usize) -> Option<&'s str> {
        (!self.nulls[column]).then(|| self.text(column))
    }
    /// Copies an array of texts, without its NULL elements.
    pub fn opt_texts(&self, column: usize) -> Option<Vec<String>> {
        // SAFETY: callers pass the number of a `text[]` column, and the index scan pins the row's page.
        let texts: Vec<Option<String>> =
            unsafe { pgrx::FromDatum::from_datum(self.values[column], self.nulls[column]) }?;
        Some(texts.into_iter().flatten().collect())
    }
    pub fn bytes(&self, column: usize) -> &'s [u8] {
        // SAFETY: callers pass the number of a bytea or text column that is not NULL, and the index scan pins the row's
        // page.
        unsafe { bytes_of(self.values[column]) }
    }
    pub fn is_null(&self, column: usize) -> bool {
        self.nulls[column]
    }
    pub fn opt_bytes(&self, column: usize) -> Option<&'s [u8]> {
        (!self.nulls[column]).then(|| self.bytes(column))
    }
    /// Returns the length of a bytea value, without reading it from TOAST.
    pub fn length(&self, column: usize) -> i64 {
        // SAFETY: callers pass the number of a bytea column that is not NULL, and the index scan pins the row's page.
        (unsafe { pg_sys::toast_raw_datum_size(self.values[column]) } - pg_sys::VARHDRSZ) as i64
    }
    /// Returns a bytea value, or `None` if it is stored in TOAST, where that of an uncommitted row can vanish.
    pub fn inline_bytes(&self, column: usize) -> Option<&'s [u8]> {
        // SAFETY: callers pass the number of a bytea column that is not NULL, and the index scan pins the row's page.
        let is_external = unsafe { pgrx::varlena::varatt_is_1b_e(self.values[column].cast_mut_ptr()) };
        (!is_external).then(|| self.bytes(column))
    }
    /// Copies a bytea or text value, and frees the memory that PostgreSQL has allocated to read it from TOAST. Prefer
    /// `copy_bytes()` for long values, because `bytes()` leaves the detoasted value in the current memory context.
    pub fn copy_bytes(&self, column: usize) -> Vec<u8> {
        // SAFETY: callers pass the number of a bytea or text column that is not NULL, and the index scan pins the row's
        // page.
        unsafe { copy_of(self.values[column]) }
    }
}
