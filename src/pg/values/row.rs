//! Defines the rows that index scans return, and the kinds of row locks.
#![allow(unsafe_code)]

use crate::pg::values::column::{Column, FromColumn};
use crate::pg::values::datum::copy_of;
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

    /// Returns whether the writer is this transaction or one of its subtransactions.
    pub fn is_own(self) -> bool {
        // SAFETY: `TransactionIdIsCurrentTransactionId` only reads the state of this backend.
        self.writer().is_some_and(|xmin| unsafe { pg_sys::TransactionIdIsCurrentTransactionId(xmin) })
    }

    /// Returns the writer, unless PostgreSQL has marked the row as committed.
    pub(in crate::pg) fn unconfirmed_writer(self) -> Option<pg_sys::TransactionId> {
        (self.flags & pg_sys::HEAP_XMIN_COMMITTED as u16 == 0).then_some(self.xmin)
    }
}

/// One row of an index scan, valid until the scan reads the next row.
pub struct Row<'s> {
    pub tid: Tid,
    pub origin: Origin,
    pub(in crate::pg) values: &'s [Datum],
    pub(in crate::pg) nulls: &'s [bool],
}

impl<'s> Row<'s> {
    #[inline]
    pub fn get<T: FromColumn>(&self, column: Column<T>) -> T::Value<'s> {
        // SAFETY: callers pass a column of this row's table, and the index scan pins the row's page.
        unsafe { T::read(self.values[column.position()], self.is_null(column)) }
    }

    #[inline]
    pub fn is_null<T>(&self, column: Column<T>) -> bool {
        self.nulls[column.position()]
    }

    /// Returns whether the column at this position, from 0, or a later one is not NULL.
    pub fn has_value_from(&self, position: usize) -> bool {
        self.nulls.iter().skip(position).any(|is_null| !is_null)
    }

    /// Returns the length of a value, without reading it from TOAST.
    pub fn length(&self, column: Column<&[u8]>) -> i64 {
        // SAFETY: the column is a bytea that is not NULL, and the index scan pins the row's page.
        (unsafe { pg_sys::toast_raw_datum_size(self.values[column.position()]) } - pg_sys::VARHDRSZ as usize) as i64
    }

    /// Returns `None` if the value is stored in TOAST, where that of an uncommitted row can vanish.
    pub fn inline_bytes(&self, column: Column<&[u8]>) -> Option<&'s [u8]> {
        // SAFETY: the column is a bytea that is not NULL, and the index scan pins the row's page.
        let is_external =
            unsafe { pg_sys::VARATT_IS_EXTERNAL!(self.values[column.position()].cast_mut_ptr::<pg_sys::varlena>()) };
        (!is_external).then(|| self.get(column))
    }

    /// Copies a value, and frees the memory that PostgreSQL has allocated to read it from TOAST. Prefer this for long
    /// values, because [`Self::get`] leaves the detoasted value in the current memory context.
    pub fn copy_bytes(&self, column: Column<&[u8]>) -> Vec<u8> {
        // SAFETY: the column is a bytea or text that is not NULL, and the index scan pins the row's page.
        unsafe { copy_of(self.values[column.position()]) }
    }

    /// Like [`Self::copy_bytes`], for a column that can be NULL.
    pub fn copy_bytes_if_any(&self, column: Column<Option<&[u8]>>) -> Option<Vec<u8>> {
        (!self.is_null(column)).then(|| self.copy_bytes(Column::at(column.position())))
    }
}
