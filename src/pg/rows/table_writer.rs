//! Writes rows like PostgreSQL's executor: updates every index of any kind, and fires `AFTER` row triggers. Foreign
//! keys and tools such as pg_repack depend on row triggers.
#![allow(unsafe_code)]

use crate::pg::commit::transaction;
use crate::pg::rows::table_shape::{self, Problem};
use crate::pg::values::row::Tid;
use pgrx::PgList;
use pgrx::pg_sys::{self, Datum};
use std::ffi::{CStr, c_char};

/// How an insert treats an existing row with the same key.
#[derive(Clone, Copy)]
pub(in crate::pg) enum Insertion {
    /// If a row with the same key exists, the insertion raises the error 23505.
    New,
    /// The inserted row is the new version of a row that the caller deletes, and has similar index keys. To avoid index
    /// bloat, the insert asks PostgreSQL to remove the entries of dead rows before it splits an index page.
    NextState,
}

/// Selects which of a table's indexes get new entries after a row was inserted or updated.
enum Indexes {
    All,
    /// Only BRIN indexes need new entries, because the row's update was a HOT update (PostgreSQL 16 and later).
    Summarizing,
}

/// The value of `TU_Summarizing`, with which PostgreSQL 16 and later report that only BRIN indexes need new entries.
/// PostgreSQL 15 has a `bool` instead of the type `TU_UpdateIndexes`.
const TU_SUMMARIZING: u32 = 2;

/// The state that PostgreSQL's executor needs for writing to one table.
pub(in crate::pg) struct TableWriter {
    estate: *mut pg_sys::EState,
    relation: *mut pg_sys::ResultRelInfo,
    slot: *mut pg_sys::TupleTableSlot,
}

impl TableWriter {
    /// Opens and locks all indexes of the table. The argument `columns` is the table's expected column count. Raises
    /// the error 55000 if the table has triggers, constraints or columns that the broker does not support.
    ///
    /// # Safety
    /// The table must be locked, and must stay open until the `TableWriter` is dropped.
    pub unsafe fn open(table: pg_sys::Relation, columns: usize) -> TableWriter {
        // SAFETY: the caller guarantees an open and locked relation. The `ResultRelInfo` and the tuple slot are
        // allocated in the memory context of the `EState`, so they live as long as the `EState`.
        unsafe {
            refuse_unsupported(table, columns);
            let estate = pg_sys::CreateExecutorState();
            let context = pg_sys::MemoryContextSwitchTo((*estate).es_query_cxt);
            let relation = pg_sys::palloc0(size_of::<pg_sys::ResultRelInfo>()).cast::<pg_sys::ResultRelInfo>();
            (*relation).type_ = pg_sys::NodeTag::T_ResultRelInfo;
            // Call `InitResultRelInfo` only if the table has row triggers, because it copies all trigger definitions,
            // which would slow down every push of a message.
            if has_row_triggers(table) {
                pg_sys::InitResultRelInfo(relation, table, 0, std::ptr::null_mut(), 0);
            } else {
                (*relation).ri_RelationDesc = table;
            }
            pg_sys::ExecOpenIndices(relation, false);
            // Add the table to the list `es_opened_result_relations`, in which PostgreSQL searches for the table when
            // it runs triggers.
            let mut opened = PgList::from_pg((*estate).es_opened_result_relations);
            opened.push(relation);
            (*estate).es_opened_result_relations = opened.into_pg();
            let slot = pg_sys::ExecInitExtraTupleSlot(estate, (*table).rd_att, &pg_sys::TTSOpsVirtual);
            pg_sys::MemoryContextSwitchTo(context);
            TableWriter { estate, relation, slot }
        }
    }

    /// Inserts a row. If `values` has fewer values than the table has columns, the last columns become NULL.
    ///
    /// # Safety
    /// The values must have the types of the table's columns.
    pub unsafe fn insert(&self, values: &[Option<Datum>], insertion: Insertion) -> Tid {
        // SAFETY: the caller guarantees that the row's values have the types of the table's columns.
        unsafe {
            let slot = self.fill_slot(values);
            pg_sys::simple_table_tuple_insert((*self.relation).ri_RelationDesc, slot);
            let recheck = self.insert_index_entries(matches!(insertion, Insertion::NextState), Indexes::All);
            let triggers = (*self.relation).ri_TrigDesc;
            if !triggers.is_null() && (*triggers).trig_insert_after_row {
                let transitions = std::ptr::null_mut();
                self.fire(|| pg_sys::ExecARInsertTriggers(self.estate, self.relation, slot, recheck, transitions));
            }
            (*slot).tts_tid
        }
    }

    /// Updates a row that the caller has locked. Fires no trigger that names columns, as in `AFTER UPDATE OF name`.
    ///
    /// # Safety
    /// `tid` must be a row of this table, and `values` must have the types of its columns.
    pub unsafe fn update(&self, mut tid: Tid, values: &[Option<Datum>]) {
        // SAFETY: the caller passes the TID of a row of this table, and values of the columns' types. The snapshot
        // argument of `simple_table_tuple_update` may be null, because heap tables ignore it.
        unsafe {
            let slot = self.fill_slot(values);
            let mut indexes = Default::default();
            let snapshot = std::ptr::null_mut();
            pg_sys::simple_table_tuple_update((*self.relation).ri_RelationDesc, &mut tid, slot, snapshot, &mut indexes);
            // An update that was not HOT needs new index entries. An update cannot be HOT if other transactions have
            // filled the row's page, or if an administrator has indexed a changed column.
            let recheck = match indexes as u32 {
                0 => std::ptr::null_mut(),
                TU_SUMMARIZING => self.insert_index_entries(true, Indexes::Summarizing),
                _ => self.insert_index_entries(true, Indexes::All),
            };
            let triggers = (*self.relation).ri_TrigDesc;
            if !triggers.is_null() && (*triggers).trig_update_after_row {
                let (no_partition, no_row, transitions) =
                    (std::ptr::null_mut(), std::ptr::null_mut(), std::ptr::null_mut());
                self.fire(|| {
                    pg_sys::ExecARUpdateTriggers(
                        self.estate,
                        self.relation,
                        no_partition,
                        no_partition,
                        &mut tid,
                        no_row,
                        slot,
                        recheck,
                        transitions,
                        false,
                    );
                });
            }
        }
    }

    /// Returns an upper limit for the size of a row with these values, in bytes.
    ///
    /// # Safety
    /// The values must have the types of the table's columns.
    pub unsafe fn size_of(&self, values: &[Option<Datum>]) -> usize {
        // SAFETY: the caller guarantees that the row's values have the types of the table's columns.
        unsafe {
            let slot = self.fill_slot(values);
            let descriptor = (*slot).tts_tupleDescriptor;
            let header = size_of::<pg_sys::HeapTupleHeaderData>() + (*descriptor).natts as usize / 8 + 1;
            let data = pg_sys::heap_compute_data_size(descriptor, (*slot).tts_values, (*slot).tts_isnull);
            header.next_multiple_of(8) + data.next_multiple_of(8)
        }
    }

    /// Stores the values of a new row in the writer's tuple slot. If `values` has fewer values than the table has
    /// columns, the last columns become NULL.
    unsafe fn fill_slot(&self, values: &[Option<Datum>]) -> *mut pg_sys::TupleTableSlot {
        let slot = self.slot;
        // SAFETY: the tuple slot has a column for each value, because `TableWriter::open` has checked the column count.
        unsafe {
            pg_sys::ExecClearTuple(slot);
            for n in 0..(*(*slot).tts_tupleDescriptor).natts as usize {
                let value = values.get(n).copied().flatten();
                *(*slot).tts_values.add(n) = value.unwrap_or(Datum::null());
                *(*slot).tts_isnull.add(n) = value.is_none();
            }
            pg_sys::ExecStoreVirtualTuple(slot)
        }
    }

    /// Inserts index entries for the row in the writer's tuple slot. `same_keys` tells the indexes that the row
    /// replaces an older version with nearly the same index keys. Returns the constraints that PostgreSQL must check
    /// again at commit.
    unsafe fn insert_index_entries(
        &self,
        same_keys: bool,
        #[cfg_attr(feature = "pg15", allow(unused_variables))] indexes: Indexes,
    ) -> *mut pg_sys::List {
        // SAFETY: the writer's tuple slot contains the row that was just inserted or updated.
        unsafe {
            let recheck = pg_sys::ExecInsertIndexTuples(
                self.relation,
                self.slot,
                self.estate,
                same_keys,
                false,
                std::ptr::null_mut(),
                std::ptr::null_mut(),
                #[cfg(not(feature = "pg15"))]
                matches!(indexes, Indexes::Summarizing),
            );
            let expressions = (*self.estate).es_per_tuple_exprcontext;
            if !expressions.is_null() {
                pg_sys::MemoryContextReset((*expressions).ecxt_per_tuple_memory);
            }
            recheck
        }
    }

    /// Fires the table's `AFTER DELETE` triggers for a deleted row.
    ///
    /// # Safety
    /// `tid` must be a row of this table that the running SQL command has deleted.
    pub unsafe fn deleted(&self, mut tid: Tid) {
        // SAFETY: the caller guarantees that `tid` is a row of this table that the running SQL command has deleted.
        unsafe {
            self.fire(|| {
                let (row, transitions) = (std::ptr::null_mut(), std::ptr::null_mut());
                pg_sys::ExecARDeleteTriggers(self.estate, self.relation, &mut tid, row, transitions, false);
            });
        }
    }

    /// Runs a closure that collects `AFTER` trigger events, and then fires the triggers.
    fn fire(&self, queue: impl FnOnce()) {
        transaction::note_trigger();
        // SAFETY: these calls begin and end the collection of trigger events, as PostgreSQL's executor does for each
        // statement.
        unsafe {
            pg_sys::AfterTriggerBeginQuery();
            queue();
            pg_sys::AfterTriggerEndQuery(self.estate);
        }
    }
}

impl Drop for TableWriter {
    fn drop(&mut self) {
        // After an error, PostgreSQL frees the executor's state itself.
        if !std::thread::panicking() {
            // SAFETY: `TableWriter::open` has created the executor state, and only `drop()` frees it.
            unsafe {
                pg_sys::ExecResetTupleTable((*self.estate).es_tupleTable, false);
                pg_sys::ExecCloseResultRelations(self.estate);
                pg_sys::FreeExecutorState(self.estate);
            }
        }
    }
}

/// Returns whether the table has row triggers.
///
/// # Safety
/// The table must be open.
pub(in crate::pg) unsafe fn has_row_triggers(table: pg_sys::Relation) -> bool {
    // SAFETY: the caller guarantees an open table.
    unsafe {
        (*table).trigdesc.as_ref().is_some_and(|t| {
            t.trig_insert_before_row
                || t.trig_insert_after_row
                || t.trig_update_before_row
                || t.trig_update_after_row
                || t.trig_delete_before_row
                || t.trig_delete_after_row
        })
    }
}

/// Raises the error 55000 if a trigger, a constraint or an added column could change or refuse the broker's rows. The
/// argument `columns` is the number of columns that the broker expects the table to have.
///
/// # Safety
/// The table must be open.
pub(in crate::pg) unsafe fn refuse_unsupported(table: pg_sys::Relation, columns: usize) {
    // SAFETY: the caller guarantees an open table, and its tuple descriptor lives as long as the table is open.
    unsafe {
        let name = || name_of((*(*table).rd_rel).relname.data.as_ptr());
        let triggers = (*table).trigdesc;
        if !triggers.is_null() && ((*triggers).trig_insert_before_row || (*triggers).trig_delete_before_row) {
            const BEFORE_ROW: u32 = pg_sys::TRIGGER_TYPE_ROW | pg_sys::TRIGGER_TYPE_BEFORE;
            const CHANGES: u32 = pg_sys::TRIGGER_TYPE_INSERT | pg_sys::TRIGGER_TYPE_DELETE;
            let before =
                std::slice::from_raw_parts((*triggers).triggers, (*triggers).numtriggers as usize).iter().find(|t| {
                    t.tgtype as u32 & BEFORE_ROW == BEFORE_ROW
                        && t.tgtype as u32 & CHANGES != 0
                        && t.tgenabled != b'D' as c_char
                });
            if let Some(trigger) = before {
                let (name, trigger) = (name(), name_of(trigger.tgname));
                refuse(
                    format!("table queen.{name} has the trigger \"{trigger}\", which could change or drop messages"),
                    format!("Make it an AFTER trigger, or remove it: DROP TRIGGER \"{trigger}\" ON queen.{name};"),
                );
            }
        }
        let descriptor = (*table).rd_att;
        let constraints = (*descriptor).constr;
        if !constraints.is_null() && (*constraints).num_check > 0 {
            let (name, constraint) = (name(), name_of((*(*constraints).check).ccname));
            refuse(
                format!("table queen.{name} has the constraint \"{constraint}\", which could refuse messages"),
                format!("Remove it: ALTER TABLE queen.{name} DROP CONSTRAINT \"{constraint}\";"),
            );
        }
        let stored = (*descriptor).natts as usize;
        if stored == columns {
            return;
        }
        if stored < columns {
            let name = name();
            refuse(
                format!("table queen.{name} has {stored} columns, but the extension's library writes {columns}"),
                "The library is newer than the tables: run ALTER EXTENSION queen UPDATE.".to_owned(),
            );
        }
        let added = table_shape::columns_of(table);
        if let Some(column) = added.iter().skip(columns).find(|column| column.attnotnull && !column.attisdropped) {
            let (name, column) = (name(), column.name());
            refuse(
                format!(
                    "table queen.{name} has the column \"{column}\", which is NOT NULL, but queen writes NULL to it"
                ),
                format!("Remove it: ALTER TABLE queen.{name} DROP COLUMN \"{column}\";"),
            );
        }
    }
}

fn refuse(message: String, hint: String) -> ! {
    Problem { text: message, remedy: hint }.raise()
}

/// # Safety
/// `name` must point to a zero-terminated identifier, such as a table name from `pg_class`.
unsafe fn name_of(name: *const c_char) -> String {
    // SAFETY: the caller guarantees that the pointer refers to a zero-terminated string.
    unsafe { CStr::from_ptr(name) }.to_string_lossy().into_owned()
}
