//! Writes rows and their B-tree entries without PostgreSQL's executor, whose state costs more to set up than a row costs
//! to write. This serves only a table that is as queen has created it; [`table_writer`](crate::pg::rows::table_writer) serves all others.
#![allow(unsafe_code)]

use crate::pg::rows::table_writer::has_row_triggers;
use crate::pg::values::row::Tid;
use pgrx::pg_sys::{self, Datum};

/// The most columns that a table, and an index, of the broker has.
const MAX_COLUMNS: usize = 48;
const MAX_KEYS: usize = 8;

/// What an index stores in one of its columns. Columns of the table count from 0.
#[derive(Clone, Copy)]
enum Key {
    Column(usize),
    IsNull(usize),
}

struct Index {
    relation: pg_sys::Relation,
    keys: [Option<Key>; MAX_KEYS],
    /// The column that must not be NULL, if the index is partial.
    required: Option<usize>,
    check: pg_sys::IndexUniqueCheck::Type,
}

pub(in crate::pg) struct DirectWriter {
    table: pg_sys::Relation,
    indexes: Vec<Index>,
}

/// A row in the table's format, which is not stored yet.
pub(in crate::pg) struct NewRow {
    tuple: pg_sys::HeapTuple,
    values: [Datum; MAX_COLUMNS],
    nulls: [bool; MAX_COLUMNS],
}

impl DirectWriter {
    /// Returns `None` if a write has more to do than to fill `indexes`: for example if an administrator has added a
    /// trigger or an index, or while `REINDEX CONCURRENTLY` builds a copy of one.
    ///
    /// # Safety
    /// The table and the indexes must be locked, and stay open as long as the result lives.
    pub unsafe fn new(table: pg_sys::Relation, indexes: &[pg_sys::Relation]) -> Option<DirectWriter> {
        // SAFETY: the caller guarantees open relations, and `RelationGetIndexList` returns a list of oids or NULL.
        unsafe {
            if has_row_triggers(table) || (*(*table).rd_att).natts as usize > MAX_COLUMNS {
                return None;
            }
            let list = pg_sys::RelationGetIndexList(table);
            let is_given = |cell: &pg_sys::ListCell| indexes.iter().any(|&index| (*index).rd_id == cell.oid_value);
            let has_only_these = cells(list).len() == indexes.len() && cells(list).iter().all(is_given);
            pg_sys::list_free(list);
            if !has_only_these {
                return None;
            }
            Some(DirectWriter {
                table,
                indexes: indexes.iter().map(|&index| Index::new(index)).collect::<Option<_>>()?,
            })
        }
    }

    /// Builds a row. If `row` has fewer values than the table has columns, the last columns become NULL.
    ///
    /// # Safety
    /// The values must have the types of the table's columns, and stay valid as long as the result lives.
    pub unsafe fn row(&self, row: &[Option<Datum>]) -> NewRow {
        let (mut values, mut nulls) = ([Datum::null(); MAX_COLUMNS], [true; MAX_COLUMNS]);
        for (n, value) in row.iter().enumerate() {
            (values[n], nulls[n]) = (value.unwrap_or(Datum::null()), value.is_none());
        }
        // SAFETY: `new` has checked that the arrays have an element for each column.
        let tuple = unsafe { pg_sys::heap_form_tuple((*self.table).rd_att, values.as_mut_ptr(), nulls.as_mut_ptr()) };
        NewRow { tuple, values, nulls }
    }

    /// Inserts a row. `is_next_state` tells the indexes that it replaces one with nearly the same keys.
    pub fn insert(&self, row: NewRow, is_next_state: bool) -> Tid {
        // SAFETY: the table is open, and `row` has its format.
        unsafe { pg_sys::simple_heap_insert(self.table, row.tuple) };
        self.add_to_indexes(&row, is_next_state)
    }

    /// Replaces the row at `tid`, which no other transaction may change meanwhile.
    ///
    /// # Safety
    /// `tid` must be a row of this table.
    pub unsafe fn update(&self, mut tid: Tid, row: NewRow) {
        // SAFETY: the table is open, `row` has its format, and the caller guarantees `tid`.
        let is_hot = unsafe {
            #[cfg(feature = "pg15")]
            pg_sys::simple_heap_update(self.table, &mut tid, row.tuple);
            #[cfg(not(feature = "pg15"))]
            pg_sys::simple_heap_update(self.table, &mut tid, row.tuple, &mut Default::default());
            u32::from((*(*row.tuple).t_data).t_infomask2) & pg_sys::HEAP_ONLY_TUPLE != 0
        };
        if !is_hot {
            self.add_to_indexes(&row, true);
        }
    }

    fn add_to_indexes(&self, row: &NewRow, is_next_state: bool) -> Tid {
        // SAFETY: storing the row has set its position.
        let mut tid = unsafe { (*row.tuple).t_self };
        for index in self.indexes.iter().filter(|index| index.required.is_none_or(|column| !row.nulls[column])) {
            let (mut values, mut nulls) = ([Datum::null(); MAX_KEYS], [false; MAX_KEYS]);
            for (n, key) in index.keys.iter().flatten().enumerate() {
                (values[n], nulls[n]) = match *key {
                    Key::Column(column) => (row.values[column], row.nulls[column]),
                    Key::IsNull(column) => (Datum::from(row.nulls[column]), false),
                };
            }
            let (values, nulls, unused) = (values.as_mut_ptr(), nulls.as_mut_ptr(), std::ptr::null_mut());
            // SAFETY: the arrays have a value for each column of the index, and a B-tree reads no `IndexInfo`.
            unsafe {
                pg_sys::index_insert(
                    index.relation,
                    values,
                    nulls,
                    &mut tid,
                    self.table,
                    index.check,
                    is_next_state,
                    unused,
                );
            }
        }
        tid
    }
}

impl NewRow {
    /// Returns the space that the row needs on a page, in bytes.
    pub fn size(&self) -> usize {
        // SAFETY: `tuple` lives until this value is dropped.
        (unsafe { (*self.tuple).t_len } as usize).next_multiple_of(8)
    }
}

impl Drop for NewRow {
    fn drop(&mut self) {
        // After an error, PostgreSQL frees the memory itself.
        if !std::thread::panicking() {
            // SAFETY: `heap_form_tuple` has allocated the tuple, and only `drop()` frees it.
            unsafe { pg_sys::heap_freetuple(self.tuple) }
        }
    }
}

impl Index {
    /// Returns `None` unless this is a plain B-tree, whose expression or condition is at most a test for NULL.
    ///
    /// # Safety
    /// The index must be open.
    unsafe fn new(relation: pg_sys::Relation) -> Option<Index> {
        // SAFETY: an open index has its row of `pg_index`, in which `indkey` has `indnatts` elements.
        unsafe {
            let row = (*relation).rd_index;
            let is_plain = (*(*relation).rd_rel).relam == pg_sys::BTREE_AM_OID
                && (*row).indisready
                && (*row).indimmediate
                && !(*row).indisexclusion
                && (*row).indnatts as usize <= MAX_KEYS;
            if !is_plain {
                return None;
            }
            let columns = std::slice::from_raw_parts((*row).indkey.values.as_ptr(), (*row).indnatts as usize);
            let mut keys = [None; MAX_KEYS];
            for (key, &column) in keys.iter_mut().zip(columns) {
                *key = Some(match column {
                    0 => Key::IsNull(tested(
                        pg_sys::RelationGetIndexExpressions(relation),
                        pg_sys::NullTestType::IS_NULL,
                    )?),
                    _ => Key::Column(usize::try_from(column - 1).ok()?),
                });
            }
            let conditions = pg_sys::RelationGetIndexPredicate(relation);
            let required =
                if conditions.is_null() { None } else { Some(tested(conditions, pg_sys::NullTestType::IS_NOT_NULL)?) };
            let check = if (*row).indisunique {
                pg_sys::IndexUniqueCheck::UNIQUE_CHECK_YES
            } else {
                pg_sys::IndexUniqueCheck::UNIQUE_CHECK_NO
            };
            Some(Index { relation, keys, required, check })
        }
    }
}

/// Returns the column if the list is one test of this kind on a column.
///
/// # Safety
/// `expressions` must be NULL or a list of expressions.
unsafe fn tested(expressions: *mut pg_sys::List, kind: pg_sys::NullTestType::Type) -> Option<usize> {
    // SAFETY: each expression begins with its tag, which is checked before the rest is read.
    unsafe {
        let [cell] = cells(expressions) else { return None };
        let is = |node: *mut pg_sys::Node, tag| (*node).type_ == tag;
        let test = is(cell.ptr_value.cast(), pg_sys::NodeTag::T_NullTest)
            .then(|| &*cell.ptr_value.cast::<pg_sys::NullTest>())?;
        if test.nulltesttype != kind || test.argisrow || !is(test.arg.cast(), pg_sys::NodeTag::T_Var) {
            return None;
        }
        usize::try_from((*test.arg.cast::<pg_sys::Var>()).varattno - 1).ok()
    }
}

/// # Safety
/// `list` must be NULL, or a list that outlives the result.
unsafe fn cells<'a>(list: *mut pg_sys::List) -> &'a [pg_sys::ListCell] {
    // SAFETY: a list has `length` elements.
    unsafe { list.as_ref().map_or(&[], |list| std::slice::from_raw_parts(list.elements, list.length as usize)) }
}
