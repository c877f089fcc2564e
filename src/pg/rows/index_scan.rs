//! Scans the indexes of the broker's tables. The caller chooses whether a scan also returns uncommitted rows.
#![allow(unsafe_code)]

use crate::pg::commit::statement_snapshot::StatementSnapshot;
use crate::pg::commit::transaction;
use crate::pg::process::{clock, interrupts};
use crate::pg::rows::scan_state::ScanState;
use crate::pg::rows::table::Table;
use crate::pg::values::column::{Column, FromColumn};
use crate::pg::values::datum::{Bigint, Value};
use crate::pg::values::row::{Origin, Row};
use pgrx::pg_sys::{self, Datum};
use queen_core::delivery::parallel::Writer;
use queen_core::seen_transactions::SeenTransactions;
use std::ops::RangeInclusive;

/// Whether a scan returns uncommitted rows, and how it treats rows that change during the scan. Scans never use the
/// transaction's snapshot, so pushes and pops see the latest commits even under REPEATABLE READ. Scans take no
/// predicate locks under SERIALIZABLE.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Visibility {
    /// The scan returns committed rows, and rows of this transaction. The scan has no snapshot, so it can also return
    /// rows that were committed after it began. If another transaction replaces a row during the scan, the scan may
    /// return neither the old nor the new version.
    CommittedNow,
    /// The scan returns committed rows, and also rows that running transactions are inserting or deleting; see
    /// [`Scan::in_progress`].
    IncludingUncommitted,
    /// The scan returns rows that were committed when it began, and rows of this transaction. `LatestSnapshot` scans
    /// are slower than `CommittedNow` scans, but never miss a row that another transaction is replacing.
    LatestSnapshot,
    /// The scan returns only rows whose deletion this statement does not see. Their values in TOAST may be gone.
    DeletedSince(StatementSnapshot),
}

/// An index of a table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Index(usize);

impl Index {
    /// Takes its position among the table's [indexes](super::table_layout::Layout::indexes), counted from 0.
    pub const fn at(position: usize) -> Self {
        Self(position)
    }
}

/// A condition on an indexed column, which restricts an index scan. A scan takes them in the order of its index's columns.
#[derive(Clone, Copy)]
pub struct Key<'a> {
    /// PostgreSQL's number of the column in its table.
    attribute: i16,
    compare: Compare,
    pub value: Value<'a>,
}

#[derive(Clone, Copy)]
pub enum Compare {
    Less,
    LessOrEqual,
    Equal,
    GreaterOrEqual,
    Greater,
}

/// Creates the condition that `column` equals `value`, or is NULL if that is `None`.
#[inline]
pub fn eq<'a, T: FromColumn<Value<'a>: Into<Value<'a>>>>(column: Column<T>, value: T::Value<'a>) -> Key<'a> {
    cmp(column, Compare::Equal, value)
}

#[inline]
pub fn cmp<'a, T>(column: Column<T>, compare: Compare, value: T::Value<'a>) -> Key<'a>
where
    T: FromColumn<Value<'a>: Into<Value<'a>>>,
{
    Key { attribute: column.attribute(), compare, value: value.into() }
}

/// Creates the conditions that the `bigint` in `column` lies in `range`.
pub fn within<T: Bigint>(column: Column<T>, range: &RangeInclusive<T>) -> [Key<'static>; 2] {
    [cmp(column, Compare::GreaterOrEqual, *range.start()), cmp(column, Compare::LessOrEqual, *range.end())]
}

/// Returns the number of the key's column within the open `index`, counted from 1.
#[inline]
unsafe fn number_in(index: pg_sys::Relation, key: &Key<'_>) -> i16 {
    // SAFETY: an open index has its row of `pg_index`, whose `indkey` has an element for each column.
    let attributes = unsafe {
        let definition = &*(*index).rd_index;
        definition.indkey.values.as_slice(definition.indnkeyatts as usize)
    };
    match attributes.iter().position(|&attribute| attribute == key.attribute) {
        Some(position) => position as i16 + 1,
        None => pgrx::error!("an index scan has a condition on a column that its index lacks"),
    }
}

fn procedure(key: &Key<'_>) -> u32 {
    use Compare::*;
    match (&key.value, key.compare) {
        (Value::Bool(_), Equal) => pg_sys::F_BOOLEQ,
        (Value::Int8(_), Less) => pg_sys::F_INT8LT,
        (Value::Int8(_), LessOrEqual) => pg_sys::F_INT8LE,
        (Value::Int8(_), Equal) => pg_sys::F_INT8EQ,
        (Value::Int8(_), GreaterOrEqual) => pg_sys::F_INT8GE,
        (Value::Int8(_), Greater) => pg_sys::F_INT8GT,
        (Value::Time(_), Less) => pg_sys::F_TIMESTAMPTZ_LT,
        (Value::Time(_), LessOrEqual) => pg_sys::F_TIMESTAMPTZ_LE,
        (Value::Time(_), Equal) => pg_sys::F_TIMESTAMPTZ_EQ,
        (Value::Time(_), GreaterOrEqual) => pg_sys::F_TIMESTAMPTZ_GE,
        (Value::Time(_), Greater) => pg_sys::F_TIMESTAMPTZ_GT,
        (Value::Uuid(_), LessOrEqual) => pg_sys::F_UUID_LE,
        (Value::Uuid(_), Equal) => pg_sys::F_UUID_EQ,
        (Value::Uuid(_), GreaterOrEqual) => pg_sys::F_UUID_GE,
        (Value::Text(_), Equal) => pg_sys::F_TEXTEQ,
        (Value::Text(_), Greater) => pg_sys::F_TEXT_GT,
        _ => pgrx::error!("index scans do not support this operator for this type of value"),
    }
}

fn strategy(compare: Compare) -> u16 {
    (match compare {
        Compare::Less => pg_sys::BTLessStrategyNumber,
        Compare::LessOrEqual => pg_sys::BTLessEqualStrategyNumber,
        Compare::Equal => pg_sys::BTEqualStrategyNumber,
        Compare::GreaterOrEqual => pg_sys::BTGreaterEqualStrategyNumber,
        Compare::Greater => pg_sys::BTGreaterStrategyNumber,
    }) as u16
}

/// A running index scan. Each row that the scan returns is valid until the scan reads the next row.
pub struct Scan<'t> {
    table: &'t Table,
    /// PostgreSQL's data structures for this index scan, which are `None` only inside `Scan::drop`.
    state: Option<ScanState>,
    visibility: Visibility,
    /// The snapshot that [`Visibility::LatestSnapshot`] uses.
    snapshot: Option<LatestSnapshot>,
}

/// A snapshot, registered so that VACUUM keeps the rows that the snapshot sees. [`Scan`] checks the visibility of each
/// row itself, because PostgreSQL's index scan would take predicate locks in SERIALIZABLE transactions if it were given
/// an MVCC snapshot.
pub struct LatestSnapshot(pg_sys::Snapshot);

impl LatestSnapshot {
    pub fn take() -> LatestSnapshot {
        // SAFETY: `RegisterSnapshot` returns a copy of the snapshot, and the fields of the copy may be changed. A
        // snapshot with the highest possible command id (`curcid`) sees all changes of the current transaction.
        unsafe {
            let snapshot = pg_sys::RegisterSnapshot(pg_sys::GetLatestSnapshot());
            (*snapshot).curcid = pg_sys::CommandId::MAX;
            LatestSnapshot(snapshot)
        }
    }

    /// Returns whether the snapshot sees the row in this tuple slot. The page of the row in `slot` must be pinned.
    unsafe fn sees(&self, slot: *mut pg_sys::TupleTableSlot) -> bool {
        // SAFETY: the snapshot is registered, and the page is locked.
        unsafe { with_page_locked(slot, |row, page| pg_sys::HeapTupleSatisfiesVisibility(row, self.0, page)) }
    }
}

/// Calls `judge` with the row in this tuple slot, and with its page, which must be pinned.
unsafe fn with_page_locked(
    slot: *mut pg_sys::TupleTableSlot,
    judge: impl FnOnce(pg_sys::HeapTuple, pg_sys::Buffer) -> bool,
) -> bool {
    // SAFETY: the tuple slots of heap tables are of the type `BufferHeapTupleTableSlot`.
    unsafe {
        let slot = slot.cast::<pg_sys::BufferHeapTupleTableSlot>();
        pg_sys::LockBuffer((*slot).buffer, pg_sys::BUFFER_LOCK_SHARE as i32);
        let verdict = judge((*slot).base.tuple, (*slot).buffer);
        pg_sys::LockBuffer((*slot).buffer, pg_sys::BUFFER_LOCK_UNLOCK as i32);
        verdict
    }
}

/// Returns which transactions of this PostgreSQL server have already ended. If a snapshot cannot list all running
/// subtransactions, only transactions older than the oldest running one are reported as ended.
pub fn seen_transactions() -> SeenTransactions {
    let snapshot = LatestSnapshot::take();
    // SAFETY: the snapshot is still registered, and its arrays of running XIDs have `xcnt` and `subxcnt` elements.
    // Empty XID arrays are skipped, because their pointers can be null.
    let running = unsafe {
        let snapshot = &*snapshot.0;
        [(snapshot.xip, snapshot.xcnt as usize), (snapshot.subxip, snapshot.subxcnt as usize)]
            .into_iter()
            .filter(|(_, count)| *count > 0)
            .flat_map(|(ids, count)| std::slice::from_raw_parts(ids, count))
            .map(|id| id.into_inner())
            .collect()
    };
    // SAFETY: the snapshot stays registered with PostgreSQL until this function returns.
    let snapshot = unsafe { &*snapshot.0 };
    let xmax = if snapshot.suboverflowed { snapshot.xmin } else { snapshot.xmax };
    SeenTransactions::new(clock::now(), snapshot.xmin.into_inner(), xmax.into_inner(), running)
}

impl Drop for LatestSnapshot {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            // SAFETY: the snapshot was registered for this value, and this code unregisters it once.
            unsafe { pg_sys::UnregisterSnapshot(self.0) };
        }
    }
}

impl Table {
    pub fn scan(&self, index: Index, keys: &[Key<'_>], visibility: Visibility) -> Scan<'_> {
        let snapshot = (visibility == Visibility::LatestSnapshot).then(LatestSnapshot::take);
        Scan::new(self, index, keys, visibility, snapshot)
    }

    /// Scans with a snapshot that several scans share.
    pub fn scan_in(&self, index: Index, keys: &[Key<'_>], snapshot: &LatestSnapshot) -> Scan<'_> {
        // SAFETY: the snapshot is registered, so this only counts one more use of it.
        let shared = LatestSnapshot(unsafe { pg_sys::RegisterSnapshot(snapshot.0) });
        Scan::new(self, index, keys, Visibility::LatestSnapshot, Some(shared))
    }

    /// Looks up a row by its index keys, and converts it with the closure `read`. Returns `None` if the index lookup
    /// finds neither a committed row nor a row that this transaction has written.
    pub fn find<T>(&self, index: Index, keys: &[Key<'_>], read: impl Fn(&Row<'_>) -> T) -> Option<T> {
        [Visibility::CommittedNow, Visibility::LatestSnapshot]
            .into_iter()
            .find_map(|visibility| self.scan(index, keys, visibility).forward().map(|row| read(&row)))
    }
}

impl<'t> Scan<'t> {
    pub fn table(&self) -> &'t Table {
        self.table
    }

    fn new(
        table: &'t Table,
        Index(index): Index,
        keys: &[Key<'_>],
        visibility: Visibility,
        snapshot: Option<LatestSnapshot>,
    ) -> Self {
        let mut state = table.idle_scan(index, keys.len()).unwrap_or_else(|| {
            // SAFETY: `Table` drops its scans before it closes the table and the indexes.
            unsafe { ScanState::open(table.rel, table.index(index), index, keys.len()) }
        });
        state.snapshot.snapshot_type = match visibility {
            Visibility::CommittedNow => pg_sys::SnapshotType::SNAPSHOT_SELF,
            Visibility::IncludingUncommitted => pg_sys::SnapshotType::SNAPSHOT_DIRTY,
            Visibility::LatestSnapshot | Visibility::DeletedSince(_) => pg_sys::SnapshotType::SNAPSHOT_ANY,
        };
        // SAFETY: `index_rescan` copies the scan keys, and their values belong to the current memory context, which
        // lives longer than the scan.
        unsafe {
            let mut entries = [pg_sys::ScanKeyData::default(); 5];
            for (entry, key) in entries.iter_mut().zip(keys) {
                let column = number_in((*state.desc).indexRelation, key);
                let collation = match key.value {
                    Value::Null => {
                        entry.sk_flags = (pg_sys::SK_ISNULL | pg_sys::SK_SEARCHNULL) as i32;
                        entry.sk_attno = column;
                        continue;
                    }
                    Value::Text(_) => pg_sys::C_COLLATION_OID,
                    _ => pg_sys::Oid::INVALID,
                };
                pg_sys::ScanKeyEntryInitialize(
                    entry,
                    0,
                    column,
                    strategy(key.compare),
                    pg_sys::Oid::INVALID,
                    collation,
                    pg_sys::Oid::from(procedure(key)),
                    key.value.datum().unwrap_or(Datum::null()),
                );
            }
            let n = keys.len() as i32;
            pg_sys::index_rescan(state.desc, entries.as_mut_ptr(), n, std::ptr::null_mut(), 0);
        }
        Scan { table, state: Some(state), visibility, snapshot }
    }

    /// Ends this scan, and begins another one of the same table with the same visibility and snapshot.
    pub fn then(mut self, index: Index, keys: &[Key<'_>]) -> Scan<'t> {
        let (table, visibility, snapshot) = (self.table, self.visibility, self.snapshot.take());
        drop(self);
        Scan::new(table, index, keys, visibility, snapshot)
    }

    fn step(&mut self, direction: pg_sys::ScanDirection::Type) -> Option<Row<'_>> {
        let state = self.state.as_ref()?;
        // SAFETY: the scan descriptor and the tuple slot stay valid as long as this `Scan` exists.
        unsafe {
            loop {
                // Check for interrupts, as PostgreSQL's executor does for each row, so that users can cancel long
                // scans.
                interrupts::check();
                if !pg_sys::index_getnext_slot(state.desc, direction, state.slot) {
                    return None;
                }
                let is_wanted = match self.visibility {
                    Visibility::DeletedSince(caller) => {
                        with_page_locked(state.slot, |row, _| caller.misses_deletion((*row).t_data))
                    }
                    _ => self.snapshot.as_ref().is_none_or(|snapshot| snapshot.sees(state.slot)),
                };
                if is_wanted {
                    break;
                }
            }
            Some(self.row(state))
        }
    }

    /// Returns the row in the tuple slot of this scan.
    ///
    /// # Safety
    /// The scan's tuple slot must contain a row.
    unsafe fn row(&self, state: &ScanState) -> Row<'_> {
        let width = self.table.columns();
        // SAFETY: `slot_getsomeattrs_int` stores a value and a NULL flag for each column in the tuple slot.
        unsafe {
            if ((*state.slot).tts_nvalid as usize) < width {
                pg_sys::slot_getsomeattrs_int(state.slot, width as i32);
            }
            Row {
                tid: (*state.slot).tts_tid,
                origin: Origin::of((*(*state.slot.cast::<pg_sys::BufferHeapTupleTableSlot>()).base.tuple).t_data),
                values: std::slice::from_raw_parts((*state.slot).tts_values, width),
                nulls: std::slice::from_raw_parts((*state.slot).tts_isnull, width),
            }
        }
    }

    pub fn forward(&mut self) -> Option<Row<'_>> {
        self.step(pg_sys::ScanDirection::ForwardScanDirection)
    }

    /// Returns the next row in descending index order, beginning with the last row in the range of the scan.
    pub fn backward(&mut self) -> Option<Row<'_>> {
        self.step(pg_sys::ScanDirection::BackwardScanDirection)
    }

    /// Returns the row that the scan has returned last.
    pub fn current(&self) -> Option<Row<'_>> {
        let state = self.state.as_ref()?;
        // SAFETY: the slot has a row unless it is marked as empty.
        unsafe { (u32::from((*state.slot).tts_flags) & pg_sys::TTS_FLAG_EMPTY == 0).then(|| self.row(state)) }
    }

    /// Returns the other transaction that has inserted the current row, if that has not ended.
    pub fn open_writer(&self) -> Option<InProgress> {
        self.in_progress().filter(|other| matches!(other, InProgress::Insert(_)))
    }

    /// Returns the next version in the current row's HOT chain, if another transaction is updating that row. Requires
    /// [`Visibility::IncludingUncommitted`], because only such a scan sees both versions of an updated row.
    pub fn newer_version(&mut self) -> Option<Row<'_>> {
        let state = self.state.as_ref()?;
        // SAFETY: the scan has returned a row, and `xs_heap_continue` tells whether that row's HOT chain may have more
        // versions.
        unsafe {
            if !(*state.desc).xs_heap_continue || !pg_sys::index_fetch_heap(state.desc, state.slot) {
                return None;
            }
            Some(self.row(state))
        }
    }

    /// Returns the other transaction that is inserting or deleting the current row, or `None` if there is none. Only a
    /// scan with [`Visibility::IncludingUncommitted`] detects the uncommitted changes of other transactions.
    pub fn in_progress(&self) -> Option<InProgress> {
        let snapshot = &self.state.as_ref()?.snapshot;
        if snapshot.snapshot_type != pg_sys::SnapshotType::SNAPSHOT_DIRTY {
            return None;
        }
        let (xmin, xmax) = (snapshot.xmin, snapshot.xmax);
        if xmin != pg_sys::TransactionId::INVALID {
            Some(InProgress::Insert(xmin))
        } else if xmax != pg_sys::TransactionId::INVALID {
            Some(InProgress::Delete(xmax))
        } else {
            None
        }
    }

    /// Returns which kind of transaction has written the scan's current row: a committed one, a running one, or the
    /// current (sub)transaction.
    pub fn writer(&self) -> Writer {
        if matches!(self.in_progress(), Some(InProgress::Insert(_))) {
            return Writer::Running;
        }
        let Some(xmin) = self.own_writer() else { return Writer::Committed };
        // SAFETY: `GetCurrentTransactionIdIfAny` only reads the state of this backend.
        let current = unsafe { pg_sys::GetCurrentTransactionIdIfAny() };
        // If the row's `xmin` is lower than the current subtransaction's XID, an enclosing transaction has written the
        // row, and may commit it even if the subtransaction rolls back.
        let is_outer = current == pg_sys::TransactionId::INVALID
            // SAFETY: `TransactionIdPrecedes` only compares two numbers.
            || unsafe { pg_sys::TransactionIdPrecedes(xmin, current) };
        if is_outer { Writer::Running } else { Writer::Current }
    }

    /// Returns the XID of the transaction that has inserted the current row. XIDs wrap around after 4 billion
    /// transactions, so a much older or newer transaction may have the same XID.
    pub fn inserted_by(&self) -> Option<u32> {
        let slot = self.state.as_ref()?.slot.cast::<pg_sys::BufferHeapTupleTableSlot>();
        // SAFETY: the tuple slots of heap tables are of the type `BufferHeapTupleTableSlot`, and the scan has just
        // stored a row in the slot.
        unsafe { Some((*(*(*slot).base.tuple).t_data).t_choice.t_heap.t_xmin.into_inner()) }
    }

    /// Returns whether this transaction has written the row that the scan returned last.
    pub fn is_own(&self) -> bool {
        self.own_writer().is_some()
    }

    /// Returns the current row's `xmin` if it belongs to this transaction or one of its subtransactions.
    fn own_writer(&self) -> Option<pg_sys::TransactionId> {
        let origin = self.current()?.origin;
        origin.writer().filter(|_| origin.is_own())
    }
}

/// A running transaction that is inserting or deleting a row.
#[derive(Clone, Copy)]
pub enum InProgress {
    Insert(pg_sys::TransactionId),
    Delete(pg_sys::TransactionId),
}

impl InProgress {
    /// Waits until the transaction that is inserting or deleting the row has ended. If two transactions wait for each
    /// other, PostgreSQL detects the deadlock.
    pub fn wait(self) {
        let (InProgress::Insert(xid) | InProgress::Delete(xid)) = self;
        transaction::wait_for(xid);
    }

    /// Returns the id of the whole transaction, also if it has written the row behind a savepoint.
    pub fn top_transaction(self) -> u32 {
        let (InProgress::Insert(xid) | InProgress::Delete(xid)) = self;
        // SAFETY: a scan of this transaction has seen `xid` running, so `pg_subtrans` still has it.
        unsafe { pg_sys::SubTransGetTopmostTransaction(xid) }.into_inner()
    }
}

impl Drop for Scan<'_> {
    fn drop(&mut self) {
        if let Some(state) = self.state.take()
            && !std::thread::panicking()
        {
            // SAFETY: the tuple slot and the scan descriptor are valid until their `ScanState` is dropped. Clearing the
            // tuple slot and restarting the index scan releases their buffer pins.
            unsafe {
                pg_sys::ExecClearTuple(state.slot);
                pg_sys::index_rescan(state.desc, std::ptr::null_mut(), state.keys as i32, std::ptr::null_mut(), 0);
            }
            self.table.keep_scan(state);
        }
    }
}
