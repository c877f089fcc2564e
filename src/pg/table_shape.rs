//! Checks that a table and its indexes have the shape in which the library reads them. Anything else could crash it.
#![allow(unsafe_code)]

use crate::pg::table_layout::{LAYOUTS, Layout};
use pgrx::pg_sys::panic::ErrorReport;
use pgrx::{PgLogLevel, PgSqlErrorCode, PgTupleDesc, pg_sys};
use std::ffi::CStr;

/// What is wrong, and what to do about it.
pub struct Problem {
    pub text: String,
    pub remedy: String,
}

impl Problem {
    /// Raises the error 55000.
    pub(super) fn raise(self) -> ! {
        ErrorReport::new(PgSqlErrorCode::ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE, self.text, "queen")
            .set_hint(self.remedy)
            .report(PgLogLevel::ERROR);
        unreachable!("an ERROR does not return")
    }
}

/// # Safety
/// The table must be open.
pub(super) unsafe fn of_table(table: pg_sys::Relation, layout: &Layout) -> Option<Problem> {
    let name = || layout.name.to_string_lossy();
    // SAFETY: the caller guarantees an open table, and its tuple descriptor lives as long as that.
    unsafe {
        if (*(*table).rd_rel).relam != pg_sys::HEAP_TABLE_AM_OID
            && (*table).rd_tableam != pg_sys::GetHeapamTableAmRoutine()
        {
            return Some(Problem {
                text: format!("table queen.{} does not have the access method heap", name()),
                remedy: format!("Change it back: ALTER TABLE queen.{} SET ACCESS METHOD heap;", name()),
            });
        }
        let descriptor = PgTupleDesc::from_pg_unchecked((*table).rd_att);
        let is_other = |&(column, &wanted): &(&pg_sys::FormData_pg_attribute, &pg_sys::Oid)| {
            column.atttypid != wanted && (column.attisdropped || !pg_sys::IsBinaryCoercible(column.atttypid, wanted))
        };
        let (column, &wanted) = descriptor.iter().zip(layout.types).find(is_other)?;
        let (table, wanted) = (name(), CStr::from_ptr(pg_sys::format_type_be(wanted)).to_string_lossy());
        Some(match column.name() {
            _ if column.attisdropped => Problem {
                text: format!("table queen.{table} has lost its column number {}", column.attnum),
                remedy: "Restore a backup from before the column was dropped.".to_owned(),
            },
            column => Problem {
                text: format!("column {column} of table queen.{table} must have the type {wanted}"),
                remedy: format!("Change it back: ALTER TABLE queen.{table} ALTER \"{column}\" TYPE {wanted};"),
            },
        })
    }
}

pub(super) fn missing_index(name: &CStr) -> Problem {
    let name = name.to_string_lossy();
    Problem {
        text: format!("index queen.{name} is missing, but queen reads it, even if the statistics show no scans"),
        remedy: "Create it again, as the extension's install script does.".to_owned(),
    }
}

/// # Safety
/// The index and its table must be open.
pub(super) unsafe fn of_index(index: pg_sys::Relation, table: pg_sys::Relation, name: &CStr) -> Option<Problem> {
    // SAFETY: an open index has its rows of `pg_class` and `pg_index`.
    let (is_same, is_valid) = unsafe {
        let row = (*index).rd_index;
        ((*(*index).rd_rel).relam == pg_sys::BTREE_AM_OID && (*row).indrelid == (*table).rd_id, (*row).indisvalid)
    };
    let name = || name.to_string_lossy();
    if !is_same {
        let text = format!("index queen.{} is not the B-tree that queen has created", name());
        return Some(Problem {
            text,
            remedy: "Drop it, and create it as the extension's install script does.".to_owned(),
        });
    }
    (!is_valid).then(|| Problem {
        text: format!("index queen.{} is invalid, so it may lack rows", name()),
        remedy: format!("Build it again: REINDEX INDEX queen.{};", name()),
    })
}

/// Checks all tables and indexes that the library reads without SQL.
pub fn problems() -> Vec<Problem> {
    let lock = pg_sys::AccessShareLock as pg_sys::LOCKMODE;
    let mut found = Vec::new();
    for layout in &LAYOUTS {
        // SAFETY: each relation is open and locked while it is checked.
        unsafe {
            let table = pg_sys::table_open(layout.oid(), lock);
            found.extend(of_table(table, layout));
            for n in 0..layout.indexes.len() {
                match open_index(table, layout, n, lock) {
                    Ok(index) => pg_sys::index_close(index, lock),
                    Err(problem) => found.push(problem),
                }
            }
            pg_sys::table_close(table, lock);
        }
    }
    found
}

/// Opens the index at position `n` of the layout.
///
/// # Safety
/// The table must be open and locked.
pub(super) unsafe fn open_index(
    table: pg_sys::Relation,
    layout: &Layout,
    n: usize,
    lock: pg_sys::LOCKMODE,
) -> Result<pg_sys::Relation, Problem> {
    let mut last_tried = None;
    loop {
        let oid = layout.index_oid(n).ok_or_else(|| missing_index(layout.indexes[n]))?;
        // SAFETY: the caller guarantees an open table, whose lock keeps its indexes from being dropped.
        unsafe {
            let index = pg_sys::index_open(oid, lock);
            let Some(problem) = of_index(index, table, layout.indexes[n]) else { return Ok(index) };
            pg_sys::index_close(index, lock);
            if last_tried.replace(oid) == Some(oid) {
                return Err(problem);
            }
        }
        // `REINDEX CONCURRENTLY` may just have given the name to a new index.
        layout.forget_oids();
    }
}
