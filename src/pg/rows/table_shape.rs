//! Checks that a table and its indexes have the shape in which the library reads them. Anything else could crash it.
#![allow(unsafe_code)]

use crate::pg::process::error;
use crate::pg::rows::table_layout::{self, LAYOUTS, Layout, TABLE_DEFINITIONS};
use pgrx::{PgSqlErrorCode, pg_sys};
use std::ffi::{CStr, CString};

/// What is wrong, and what to do about it.
pub struct Problem {
    pub text: String,
    pub remedy: String,
}

impl Problem {
    /// Raises the error 55000.
    pub(in crate::pg) fn raise(self) -> ! {
        error::fail_with_hint(PgSqlErrorCode::ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE, self.text, self.remedy)
    }
}

/// Returns the columns of a table. Each call of queen checks them, and pgrx's iterator is slow.
///
/// # Safety
/// The table must stay open as long as the result lives.
pub(in crate::pg) unsafe fn columns_of<'a>(table: pg_sys::Relation) -> &'a [pg_sys::FormData_pg_attribute] {
    // SAFETY: a tuple descriptor has `natts` columns. Since PostgreSQL 18, they follow as many compact ones.
    unsafe {
        let (descriptor, count) = ((*table).rd_att, (*(*table).rd_att).natts as usize);
        #[cfg(any(feature = "pg15", feature = "pg16", feature = "pg17"))]
        let first = (*descriptor).attrs.as_ptr();
        #[cfg(not(any(feature = "pg15", feature = "pg16", feature = "pg17")))]
        let first = (*descriptor).compact_attrs.as_ptr().add(count).cast();
        std::slice::from_raw_parts(first, count)
    }
}

/// # Safety
/// The table must be open.
pub(in crate::pg) unsafe fn of_table(table: pg_sys::Relation, layout: &Layout) -> Option<Problem> {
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
        let is_other = |&(column, &wanted): &(&pg_sys::FormData_pg_attribute, &pg_sys::Oid)| {
            column.atttypid != wanted && (column.attisdropped || !pg_sys::IsBinaryCoercible(column.atttypid, wanted))
        };
        let (column, &wanted) = columns_of(table).iter().zip(layout.types).find(is_other)?;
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

/// Returns the name and the statement of each index that is no constraint.
fn index_definitions() -> impl Iterator<Item = (&'static str, String)> {
    TABLE_DEFINITIONS.split("\nCREATE ").filter_map(|rest| {
        let (statement, _) = rest.split_once(';')?;
        let name = statement.trim_start_matches("UNIQUE ").strip_prefix("INDEX ")?.split_whitespace().next()?;
        Some((name, format!("CREATE {};", statement.split_whitespace().collect::<Vec<_>>().join(" "))))
    })
}

fn missing_index(name: &CStr) -> Problem {
    let name = name.to_string_lossy();
    let definition = index_definitions().find(|(known, _)| *known == name).map(|(_, statement)| statement);
    Problem {
        text: format!("index queen.{name} is missing, but queen reads it, even if the statistics show no scans"),
        remedy: definition.map_or_else(
            || "Add its constraint again, as in the folder sql/tables of queen's source.".to_owned(),
            |statement| format!("Create it again: {statement}"),
        ),
    }
}

/// Returns the missing indexes. Without one that [`problems`] does not name, calls only get slow.
pub fn missing_indexes() -> Vec<Problem> {
    let names = index_definitions().filter_map(|(name, _)| CString::new(name).ok());
    names.filter(|name| table_layout::find_oid(name) == pg_sys::Oid::INVALID).map(|name| missing_index(&name)).collect()
}

/// # Safety
/// The index and its table must be open.
pub(in crate::pg) unsafe fn of_index(index: pg_sys::Relation, table: pg_sys::Relation, name: &CStr) -> Option<Problem> {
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
pub(in crate::pg) unsafe fn open_index(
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
