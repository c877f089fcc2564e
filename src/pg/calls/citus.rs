//! Makes Citus commit a transaction's writes on other nodes together with queen's changes on this one.
//!
//! Citus commits a write to a single other node without two-phase commit, and before the local transaction. It chooses
//! two-phase commit if the transaction has also written a local shard, or over a second connection. No function asks for
//! that, so queen deletes from an empty table that Citus keeps on the coordinator. Citus must be the first preloaded
//! library, so its commit callback runs after queen's. "Citus" in `docs/internals/postgresql.md` has the cases.
#![allow(unsafe_code)]

use super::spi::{self, Prepared};
use crate::pg::commit::transaction;
use crate::pg::process::{error, report};
use pgrx::PgSqlErrorCode;
use pgrx::pg_sys::{self, NodeTag, Oid, PlannedStmt, RTEKind, RangeTblEntry};
use std::cell::RefCell;
use std::ffi::{CStr, c_int};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The checkup has the same statements. They drop an existing table, to which an ordinary owner may have added triggers.
const SETUP: &str = "DROP SCHEMA IF EXISTS queen_citus CASCADE; CREATE SCHEMA queen_citus; \
                     CREATE TABLE queen_citus.two_phase (); \
                     SELECT citus_add_local_table_to_metadata('queen_citus.two_phase');";

/// What a plan of Citus writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    /// This can also be a plain table, if the statement reads a distributed one.
    Table(Oid),
    DistributedFunction,
}

#[derive(Default)]
struct Writes {
    /// Each target, with the outermost nesting level at which it was written.
    targets: Vec<(Target, i32)>,
    /// The tables that other plans have written since then, among them local shards. A rollback to a savepoint removes
    /// none, because Citus also keeps its choice of two-phase commit.
    local_tables: Vec<Oid>,
    /// Whether [`hold_back_remote_commits`] has nothing left to do.
    is_held_back: bool,
}

/// Whether the transaction has written through Citus. Until then, [`WRITES`] is empty.
static HAS_WRITES: AtomicBool = AtomicBool::new(false);

thread_local! {
    static WRITES: RefCell<Writes> = RefCell::default();
    static FACTS: Prepared = const { Prepared::new(FACTS_QUERY) };
}

/// Whoever owns the table or its schema could make the `DELETE` run their code, so only superusers may.
const FACTS_QUERY: &str = "\
    SELECT ($1 OR EXISTS (SELECT FROM pg_dist_partition p WHERE p.logicalrelid = ANY ($2::regclass[]))) \
             AND NOT EXISTS (SELECT FROM unnest($3) t WHERE relation_is_a_known_shard(t::regclass)), \
           (get_current_transaction_id()).transaction_number <> 0, \
           EXISTS (SELECT FROM pg_namespace n \
                     JOIN pg_class c ON c.relnamespace = n.oid JOIN pg_dist_partition p ON p.logicalrelid = c.oid \
                    WHERE n.nspname = 'queen_citus' AND c.relname = 'two_phase' \
                      AND (SELECT bool_and(r.rolsuper) FROM pg_roles r WHERE r.oid IN (n.nspowner, c.relowner)))";

/// How a transaction that has written through Citus would commit.
enum Commit {
    /// It has written no other node. Or it has written a local shard, so that Citus uses two-phase commit anyway.
    Atomic,
    /// No transaction is open on another node: the write has committed with its statement.
    TooLate,
    NeedsSecondWrite,
    NeedsSetup,
}

/// Call this when the executor has started a statement, and before it runs. Without Citus, it costs two comparisons.
///
/// # Safety
/// `plan` must be valid, and a transaction must be running. An error jumps over the caller.
#[inline]
pub(super) unsafe fn watch_statement(plan: *mut PlannedStmt, flags: c_int) {
    // SAFETY: each plan that the executor starts has a tree.
    unsafe {
        if ((*(*plan).planTree).type_ == NodeTag::T_CustomScan || HAS_WRITES.load(Relaxed))
            && flags & pg_sys::EXEC_FLAG_EXPLAIN_ONLY as c_int == 0
        {
            note_writes(plan);
        }
    }
}

#[pgrx::pg_guard]
unsafe extern "C-unwind" fn note_writes(plan: *mut PlannedStmt) {
    // SAFETY: the node has the type of its tag, and each kind of custom scan has a name. `rtable` is null or a list of
    // `length` entries, which live as long as the plan.
    let (is_of_citus, entries) = unsafe {
        let top = (*plan).planTree;
        let name = || CStr::from_ptr((*(*top.cast::<pg_sys::CustomScan>()).methods).CustomName);
        let cells = (*plan).rtable.as_ref().map(|list| std::slice::from_raw_parts(list.elements, list.length as usize));
        let entries = cells.unwrap_or_default().iter().map(|cell| &*cell.ptr_value.cast::<RangeTblEntry>());
        ((*top).type_ == NodeTag::T_CustomScan && name().to_bytes().starts_with(b"Citus "), entries)
    };
    let written = entries.clone().filter(|entry| is_written(entry)).map(|entry| entry.relid);
    if !is_of_citus {
        // Citus runs the part of a statement that belongs to a local shard as a statement of its own.
        change_writes(|writes| {
            for table in written {
                if !writes.local_tables.contains(&table) {
                    writes.local_tables.push(table);
                }
            }
        });
    } else if is_delegated_call(entries) {
        note_target(Target::DistributedFunction);
    } else {
        for table in written {
            note_target(Target::Table(table));
            hold_back_remote_commits();
        }
    }
}

fn note_target(target: Target) {
    transaction::note_use();
    HAS_WRITES.store(true, Relaxed);
    let level = transaction::nest_level();
    WRITES.with_borrow_mut(|writes| {
        if writes.targets.iter().all(|(known, _)| *known != target) {
            writes.targets.push((target, level));
        }
    });
}

fn is_written(entry: &RangeTblEntry) -> bool {
    entry.rtekind == RTEKind::RTE_RELATION && entry.rellockmode == pg_sys::RowExclusiveLock as c_int
}

/// Citus plans a query without `FROM` only to run a distributed function on another node, and takes that for a write.
/// It lists the result of its own scan as `VALUES`.
fn is_delegated_call<'a>(mut entries: impl Iterator<Item = &'a RangeTblEntry>) -> bool {
    entries.all(|entry| matches!(entry.rtekind, RTEKind::RTE_VALUES | RTEKind::RTE_RESULT))
}

/// Without `BEGIN`, Citus lets a write to one shard commit with its statement, unless a distributed transaction is open.
/// So if queen has been called before that write, this opens one. An intermediate result does so without a connection or
/// a table, and Citus deletes it when the transaction ends.
fn hold_back_remote_commits() {
    if !transaction::is_block() && transaction::has_called_queen() && !WRITES.with_borrow(|writes| writes.is_held_back)
    {
        let statement = "SELECT create_intermediate_result('queen', 'SELECT 1')";
        spi::select("opening a transaction of Citus", statement, &[], |_| Ok(()));
        WRITES.with_borrow_mut(|writes| writes.is_held_back = true);
    }
}

/// Call this just before the commit, after queen's last write. Raises an error, while no node has committed, if the
/// commit cannot be made atomic. `PREPARE TRANSACTION` needs no call, because Citus refuses it after a write to a node.
#[inline]
pub fn require_atomic_commit() {
    if HAS_WRITES.load(Relaxed) && transaction::has_durable_changes() {
        make_atomic();
    }
}

#[inline(never)]
fn make_atomic() {
    let writes = WRITES.replace(Writes { is_held_back: true, ..Writes::default() });
    if !writes.targets.is_empty() {
        transaction::run_at_end(|| transaction::write_deferred(|| prepare_commit(how_it_would_commit(writes))));
    }
}

fn prepare_commit(commit: Commit) {
    match commit {
        Commit::Atomic => {}
        // An error would turn the risk of a row without its job into a certainty.
        Commit::TooLate => report::warning!(
            "a statement has already committed on another node of Citus, so it is not atomic with this transaction's \
             calls of queen; run both after BEGIN"
        ),
        Commit::NeedsSecondWrite => spi::as_owner(|_| {
            // Citus may itself have opened this session, to run a distributed function.
            spi::set_for_call(c"citus.allow_nested_distributed_execution", c"on");
            spi::execute("asking Citus for two-phase commit", "DELETE FROM queen_citus.two_phase", &[]);
        }),
        Commit::NeedsSetup => error::fail_with_hint(
            PgSqlErrorCode::ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE,
            "queen needs the table queen_citus.two_phase to commit together with another node of Citus".to_owned(),
            format!("Run this once on the coordinator, as a superuser: {SETUP}"),
        ),
    }
}

fn how_it_would_commit(Writes { targets, local_tables, .. }: Writes) -> Commit {
    let (mut has_function, mut tables) = (false, Vec::new());
    for (target, _) in targets {
        match target {
            Target::Table(table) => tables.push(table),
            Target::DistributedFunction => has_function = true,
        }
    }
    let found = FACTS.with(|facts| {
        facts.query("reading the state of Citus", &[has_function.into(), tables.into(), local_tables.into()], |row| {
            let is_true = |column: usize| row[column].value::<bool>().map(|value| value == Some(true));
            let (is_only_remote, is_open, has_table) = (is_true(1)?, is_true(2)?, is_true(3)?);
            Ok(match (is_only_remote, is_open, has_table) {
                (false, _, _) => Commit::Atomic,
                (true, false, _) => Commit::TooLate,
                (true, true, true) => Commit::NeedsSecondWrite,
                (true, true, false) => Commit::NeedsSetup,
            })
        })
    });
    found.into_iter().next().unwrap_or(Commit::NeedsSetup)
}

pub fn savepoint_released(level: i32) {
    change_writes(|writes| writes.targets.iter_mut().for_each(|(_, own)| *own = (level - 1).min(*own)));
}

pub fn savepoint_rolled_back(level: i32) {
    change_writes(|writes| writes.targets.retain(|(_, own)| *own < level));
}

pub fn forget_transaction() {
    change_writes(|writes| {
        *writes = Writes::default();
        HAS_WRITES.store(false, Relaxed);
    });
}

fn change_writes(change: impl FnOnce(&mut Writes)) {
    if HAS_WRITES.load(Relaxed) {
        WRITES.with_borrow_mut(change);
    }
}
