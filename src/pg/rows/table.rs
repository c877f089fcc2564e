//! Reads, writes and locks rows of the broker's tables without SQL, because this saves planning and works the same way
//! at every isolation level. This module does not check permissions, because users reach the tables only through SQL
//! functions.
#![allow(unsafe_code)]

use crate::pg::commit::turn;
use crate::pg::rows::direct_writer::DirectWriter;
use crate::pg::rows::scan_state::ScanState;
use crate::pg::rows::table_layout::{Layout, LazyTables, Open};
use crate::pg::rows::table_shape;
use crate::pg::rows::table_writer::{Insertion, TableWriter, has_row_triggers, refuse_unsupported};
use crate::pg::values::column::Column;
use crate::pg::values::datum::{RowBuffer, Value};
use crate::pg::values::row::{IfLocked, Lock, Row, Strength, Tid, block_of};
use pgrx::pg_sys::{self, Datum};
use queen_core::types::PartitionNo;
use std::cell::{OnceCell, RefCell};

/// An open table, whose indexes are opened when a caller needs them. Dropping this value closes the table and its
/// indexes, but does not release their locks. PostgreSQL releases table and index locks when the transaction ends.
pub struct Table {
    pub(in crate::pg) rel: pg_sys::Relation,
    layout: &'static Layout,
    /// The open indexes, in the order of [`Layout::indexes`].
    indexes: Vec<OnceCell<pg_sys::Relation>>,
    /// Number of columns of the table, including columns that an administrator has added or dropped.
    columns: usize,
    /// PostgreSQL's data structures of finished index scans, kept so that later scans of the same index can reuse them.
    idle: RefCell<Vec<ScanState>>,
    direct: OnceCell<Option<DirectWriter>>,
    writer: OnceCell<TableWriter>,
}

/// The mode in which this module locks each index that it reads or writes. Locking only the table is not enough,
/// because `ALTER INDEX … SET TABLESPACE` locks only the index. PostgreSQL's executor also locks the indexes of a table
/// in the mode `RowExclusiveLock` if a statement writes to the table.
const INDEX_LOCK: pg_sys::LOCKMODE = pg_sys::RowExclusiveLock as pg_sys::LOCKMODE;

impl Table {
    fn open(layout: &'static Layout) -> Table {
        // SAFETY: the table's oid comes from the catalog, and the table stays open until `drop`.
        unsafe {
            let mut rel: pg_sys::Relation = std::ptr::null_mut();
            while rel.is_null() {
                rel = pg_sys::try_table_open(layout.oid(), pg_sys::RowExclusiveLock as pg_sys::LOCKMODE);
                if rel.is_null() {
                    // The extension was dropped while this transaction waited to lock one of its tables. Search for the
                    // table again, because the extension may have been created again.
                    layout.forget_oids();
                }
            }
            if let Some(problem) = table_shape::of_table(rel, layout) {
                problem.raise();
            }
            let columns = (*(*rel).rd_att).natts as usize;
            Table {
                rel,
                layout,
                indexes: layout.indexes.iter().map(|_| OnceCell::new()).collect(),
                columns,
                idle: RefCell::default(),
                direct: OnceCell::new(),
                writer: OnceCell::new(),
            }
        }
    }

    pub(in crate::pg) fn index(&self, n: usize) -> pg_sys::Relation {
        *self.indexes[n].get_or_init(|| {
            // SAFETY: the table is open and locked.
            unsafe { table_shape::open_index(self.rel, self.layout, n, INDEX_LOCK) }
                .unwrap_or_else(|problem| problem.raise())
        })
    }

    pub(in crate::pg) fn idle_scan(&self, index: usize, keys: usize) -> Option<ScanState> {
        let mut idle = self.idle.borrow_mut();
        let at = idle.iter().position(|e| e.fits(index, keys))?;
        Some(idle.swap_remove(at))
    }

    pub(in crate::pg) fn keep_scan(&self, scan: ScanState) {
        self.idle.borrow_mut().push(scan);
    }

    /// Returns `None` if the table needs [`Self::writer`].
    fn direct(&self) -> Option<&DirectWriter> {
        let open = || {
            let indexes: Vec<_> = (0..self.indexes.len()).map(|n| self.index(n)).collect();
            // SAFETY: the table and its indexes stay open and locked until this `Table` is dropped.
            unsafe {
                refuse_unsupported(self.rel, self.layout.types.len());
                DirectWriter::new(self.rel, &indexes)
            }
        };
        self.direct.get_or_init(open).as_ref()
    }

    fn writer(&self) -> &TableWriter {
        // SAFETY: the table stays open and locked as long as its `TableWriter` exists, because `Table::drop` drops the
        // writer before it closes the table.
        self.writer.get_or_init(|| unsafe { TableWriter::open(self.rel, self.layout.types.len()) })
    }

    /// Inserts a row. Raises the error 23505 if a unique index already has the row's key, as in SQL. No write may break
    /// a constraint even for a moment, because a logical subscriber repeats each of them.
    pub fn insert(&self, row: &[Value<'_>]) -> Tid {
        self.put(row, Insertion::New)
    }

    /// Inserts the new version of a row, whose old version the caller deletes. Passes PostgreSQL's "index unchanged"
    /// hint, so that B-tree indexes remove the entries of dead row versions without waiting for VACUUM.
    pub fn insert_next_state(&self, row: &[Value<'_>]) -> Tid {
        self.put(row, Insertion::NextState)
    }

    /// Replaces a row that no other transaction can change meanwhile. Any column may differ.
    pub fn replace(&self, tid: Tid, row: &[Value<'_>]) {
        if self.direct().is_some() {
            return self.update(tid, row);
        }
        self.insert_next_state(row);
        self.delete(tid);
    }

    /// Updates a row that this transaction has locked, so that foreign keys and triggers see an update.
    pub fn update(&self, tid: Tid, row: &[Value<'_>]) {
        let direct = self.direct();
        // SAFETY: callers pass a row of this table, and values with the types of the table's columns.
        self.with_values(row, |values| unsafe {
            pg_sys::CommandCounterIncrement();
            match direct {
                Some(direct) => direct.update(tid, direct.row(values)),
                None => self.writer().update(tid, values),
            }
        });
    }

    /// Updates a row within its page (a HOT update). The caller must have locked the row, and must not change an
    /// indexed column. Does nothing and returns `false` if the row's page has no space for the new version, or if the
    /// table has row triggers. If a row cannot be updated in place, the caller must delete it and insert a new one.
    pub fn update_in_place(&self, tid: Tid, row: &[Value<'_>]) -> bool {
        // SAFETY: callers pass a row of this table, and values with the types of the table's columns.
        unsafe {
            if has_row_triggers(self.rel) {
                return false;
            }
            self.with_values(row, |values| {
                let direct = self.direct().map(|direct| (direct, direct.row(values)));
                let size = direct.as_ref().map_or_else(|| self.writer().size_of(values), |(_, row)| row.size());
                let has_room = size <= Page::pin(self.rel, tid).free_space();
                if has_room {
                    pg_sys::CommandCounterIncrement();
                    match direct {
                        Some((direct, row)) => direct.update(tid, row),
                        None => self.writer().update(tid, values),
                    }
                }
                has_room
            })
        }
    }

    fn put(&self, row: &[Value<'_>], insertion: Insertion) -> Tid {
        let direct = self.direct();
        // SAFETY: the new row's values have the types of the table's columns, and stay valid during the insert.
        self.with_values(row, |values| unsafe {
            match direct {
                Some(direct) => direct.insert(direct.row(values), matches!(insertion, Insertion::NextState)),
                None => self.writer().insert(values, insertion),
            }
        })
    }

    fn with_values<T>(&self, row: &[Value<'_>], write: impl FnOnce(&[Option<Datum>]) -> T) -> T {
        assert!(
            (self.layout.types.len()..=self.columns.max(self.layout.types.len())).contains(&row.len()),
            "queen.{}: wrong number of values",
            self.layout.name.to_string_lossy()
        );
        let mut buffer = RowBuffer::for_row(row);
        let values: Vec<Option<Datum>> = row.iter().map(|value| buffer.datum(*value)).collect();
        write(&values)
    }

    /// Deletes a row. The caller must have locked the row at `tid`, or a concurrent change would raise an error.
    pub fn delete(&self, mut tid: Tid) {
        // SAFETY: callers pass the position of a row of this table.
        unsafe {
            pg_sys::CommandCounterIncrement();
            pg_sys::simple_heap_delete(self.rel, &mut tid);
            if has_row_triggers(self.rel) {
                self.writer().deleted(tid);
            }
        }
    }

    /// Deletes a row. Returns `false` if it is gone, or if another transaction has locked it or not committed it yet.
    pub fn delete_unless_locked(&self, tid: Tid) -> bool {
        self.delete_if(tid, |_| true)
    }

    /// Like [`Self::delete_unless_locked`] for a position from an earlier transaction, which another row may have now.
    pub fn delete_if(&self, mut tid: Tid, is_wanted: impl Fn(&Row<'_>) -> bool) -> bool {
        if self.read_at(tid, |row| is_wanted(row).then_some(())).is_none() {
            return false;
        }
        // SAFETY: the row was live just now, and the statement's snapshot keeps VACUUM from removing it.
        unsafe {
            pg_sys::CommandCounterIncrement();
            let (command, mut failure) = (pg_sys::GetCurrentCommandId(true), pg_sys::TM_FailureData::default());
            // Deleting without a lock saves the lock's WAL record.
            match pg_sys::heap_delete(self.rel, &mut tid, command, std::ptr::null_mut(), false, &mut failure, false) {
                pg_sys::TM_Result::TM_Ok if has_row_triggers(self.rel) => self.writer().deleted(tid),
                pg_sys::TM_Result::TM_Ok => {}
                // The row's lock may be this transaction's own.
                pg_sys::TM_Result::TM_BeingModified
                    if self.lock(tid, Strength::Change, IfLocked::Skip) == Lock::Held =>
                {
                    self.delete(tid);
                }
                _ => return false,
            }
        }
        true
    }

    /// Locks a row without changing it, until the transaction ends.
    pub fn lock(&self, tid: Tid, strength: Strength, if_locked: IfLocked) -> Lock {
        self.lock_row(tid, None, strength, if_locked)
    }

    /// Calls [`turn::take`] for a row of the table of partitions.
    pub fn take_turn(&self, tid: Tid, pid: PartitionNo, if_locked: IfLocked) -> Option<Lock> {
        turn::take(self.rel, tid, pid, if_locked)
    }

    /// Locks a row by a TID that was read in an earlier transaction. Another row may have reused the TID, so the result
    /// is [`Lock::Gone`] unless the row's first column, which must be a bigint, equals the argument `key`.
    pub fn lock_key(&self, tid: Tid, key: PartitionNo, strength: Strength, if_locked: IfLocked) -> Lock {
        self.lock_row(tid, Some(key), strength, if_locked)
    }

    fn lock_row(&self, tid: Tid, key: Option<PartitionNo>, strength: Strength, if_locked: IfLocked) -> Lock {
        let mode = match strength {
            Strength::Change => pg_sys::LockTupleMode::LockTupleNoKeyExclusive,
            Strength::Keep => pg_sys::LockTupleMode::LockTupleKeyShare,
        };
        let policy = match if_locked {
            IfLocked::Wait => pg_sys::LockWaitPolicy::LockWaitBlock,
            IfLocked::Skip => pg_sys::LockWaitPolicy::LockWaitSkip,
        };
        // SAFETY: `heap_lock_tuple` needs only the row's TID, and returns a pointer to the row in a page that it pins.
        unsafe {
            pg_sys::CommandCounterIncrement();
            // Pin the row's page, so that VACUUM cannot remove the row between `has_row` and `heap_lock_tuple`.
            let page = key.map(|_| Page::pin(self.rel, tid));
            if page.as_ref().is_some_and(|page| !page.has_row(tid)) {
                return Lock::Gone;
            }
            let mut tuple = pg_sys::HeapTupleData { t_self: tid, t_tableOid: (*self.rel).rd_id, ..Default::default() };
            let mut buffer: pg_sys::Buffer = 0;
            let mut failure = pg_sys::TM_FailureData::default();
            let result = pg_sys::heap_lock_tuple(
                self.rel,
                &mut tuple,
                pg_sys::GetCurrentCommandId(true),
                mode,
                policy,
                true,
                &mut buffer,
                &mut failure,
            );
            let same = result != pg_sys::TM_Result::TM_Ok
                || key.is_none_or(|key| {
                    // Read the first column, which starts where the row's header ends.
                    let data = tuple.t_data.cast::<u8>().add(usize::from((*tuple.t_data).t_hoff));
                    data.cast::<i64>().read_unaligned() == key.raw()
                });
            pg_sys::ReleaseBuffer(buffer);
            match result {
                pg_sys::TM_Result::TM_Ok if same => Lock::Held,
                pg_sys::TM_Result::TM_WouldBlock | pg_sys::TM_Result::TM_BeingModified => Lock::Busy,
                _ => Lock::Gone,
            }
        }
    }

    pub(in crate::pg) fn columns(&self) -> usize {
        self.columns
    }

    /// Returns the number of columns in the layout.
    pub fn columns_by_position(&self) -> usize {
        self.layout.types.len()
    }

    /// Returns the column with this name and type, behind those of the layout.
    pub fn added_column<T>(&self, name: &str, type_oid: pg_sys::Oid) -> Option<Column<Option<T>>> {
        self.position_of(name, type_oid).map(Column::at)
    }

    /// Like [`Self::added_column`], and returns its position, from 0.
    pub fn position_of(&self, name: &str, type_oid: pg_sys::Oid) -> Option<usize> {
        // SAFETY: the table is open, so its tuple descriptor lives, and the name of a column ends with NUL.
        unsafe {
            let columns = table_shape::columns_of(self.rel);
            (self.layout.types.len()..columns.len()).find(|&n| {
                columns[n].atttypid == type_oid
                    && std::ffi::CStr::from_ptr(columns[n].attname.data.as_ptr()).to_bytes() == name.as_bytes()
            })
        }
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        // After an error, `drop` must not call PostgreSQL: releasing a buffer pin twice would raise another error,
        // which ends the process. PostgreSQL closes open tables itself when it rolls back the (sub)transaction.
        if std::thread::panicking() {
            return;
        }
        self.idle.borrow_mut().clear();
        drop(self.writer.take());
        // SAFETY: this `Table` has opened the table and its indexes, and closes them once, after their scans ended.
        unsafe {
            for index in self.indexes.iter().filter_map(OnceCell::get) {
                pg_sys::index_close(*index, pg_sys::NoLock as pg_sys::LOCKMODE);
            }
            pg_sys::table_close(self.rel, pg_sys::NoLock as pg_sys::LOCKMODE);
        }
    }
}

/// A pinned heap page, from which VACUUM cannot remove rows until this value is dropped.
struct Page(pg_sys::Buffer);

impl Page {
    /// # Safety
    /// `rel` must be open, and must have the page that `tid` names.
    unsafe fn pin(rel: pg_sys::Relation, tid: Tid) -> Page {
        // SAFETY: the caller guarantees an open relation and an existing page.
        Page(unsafe { pg_sys::ReadBuffer(rel, block_of(tid)) })
    }

    /// Returns the maximum size of a new row that still fits on this page, in bytes.
    fn free_space(&self) -> usize {
        // SAFETY: the page is pinned, and locked while it is read.
        unsafe {
            pg_sys::LockBuffer(self.0, pg_sys::BUFFER_LOCK_SHARE as i32);
            let bytes = pg_sys::PageGetHeapFreeSpace(pg_sys::BufferGetPage!(self.0).get());
            pg_sys::LockBuffer(self.0, pg_sys::BUFFER_LOCK_UNLOCK as i32);
            bytes
        }
    }

    fn has_row(&self, tid: Tid) -> bool {
        // SAFETY: the page is pinned, and locked while its line pointers are read. `PageGetItemId` is called only if
        // the page has the line pointer that `tid` names.
        unsafe {
            pg_sys::LockBuffer(self.0, pg_sys::BUFFER_LOCK_SHARE as i32);
            let page = pg_sys::BufferGetPage!(self.0).get().cast::<std::ffi::c_void>();
            let rows = pg_sys::PageGetMaxOffsetNumber!(page).get() as pg_sys::OffsetNumber;
            let normal = (1..=rows).contains(&tid.ip_posid)
                && (*pg_sys::PageGetItemId!(page, tid.ip_posid).get()).lp_flags() == pg_sys::LP_NORMAL;
            pg_sys::LockBuffer(self.0, pg_sys::BUFFER_LOCK_UNLOCK as i32);
            normal
        }
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            // SAFETY: `Page::pin` has pinned the page, and only `drop()` releases that pin.
            unsafe { pg_sys::ReleaseBuffer(self.0) }
        }
    }
}

/// Gives one call of a SQL function access to the broker's tables, and opens each table on first use.
pub type Tables = LazyTables<RefCell<Table>>;

impl Open for RefCell<Table> {
    fn open(layout: &'static Layout) -> Self {
        RefCell::new(Table::open(layout))
    }
}

impl Tables {
    /// Locks in advance the tables and indexes needed to store messages, so that DDL commands cannot block a push while
    /// other sessions wait for it to store their messages along with its own. Returns `false` if a trigger could.
    pub fn lock_for_append(&self) -> bool {
        for written in [
            self.segment(),
            self.transaction_id(),
            self.ready(),
            self.dropped_duplicate(),
            self.start_offset(),
            self.stored_time(),
            self.changed_partition(),
        ] {
            let table = written.borrow();
            // SAFETY: the table is open.
            if unsafe { has_row_triggers(table.rel) } {
                return false;
            }
            if table.direct().is_none() {
                table.writer();
            }
        }
        for read in [
            self.queue(),
            self.trimmed(),
            self.subscription(),
            self.cursor(),
            self.parallel_cursor(),
            self.queue_summary(),
        ] {
            read.borrow().index(0);
        }
        true
    }

    /// Opens what every append needs, so that it holds its partition for less time.
    pub fn open_for_append(&self) {
        self.segment().borrow().direct();
    }
}
