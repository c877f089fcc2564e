//! Delivery hints: rows that tell pops in which partitions a group may find messages, sorted by time. Only
//! `broker/delivery_hints.rs` writes to this module's table.
//!
//! While an old snapshot blocks VACUUM, deleted rows pile up in the index and slow scans down. To skip deleted rows,
//! each backend remembers where a group's live rows begin in the index, and starts its next scan there. A scan that
//! skips the oldest index entries misses no new rows, because new rows are not dated in the past. From time to time, a
//! backend still scans all rows of a group, because it could otherwise miss one after the clock was set back.

use crate::pg::datum::Value;
use crate::pg::index_scan::{Compare, InProgress, Visibility, cmp, eq};
use crate::pg::row::{IfLocked, Strength, Tid};
use crate::pg::table::Tables;
use crate::pg::{clock, spi};
use crate::tables::{partition, subscription};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;

/// When other sessions first see a new row, its time `due_at` is at most this many microseconds in the past.
const MAX_WRITE_DELAY: i64 = 100_000;
/// Minimum time between two scans of all of a group's rows, in microseconds. The interval between full scans grows with
/// their duration, so that they take at most 5% of a backend's time.
const FULL_SCAN_INTERVAL: i64 = 1_000_000;

#[derive(Clone, Copy, Default)]
struct ScanStart {
    /// The next scan can start at this time, because none of the group's rows is due earlier.
    from: i64,
    full_scan_at: i64,
}

struct HintScan {
    gid: i64,
    started: i64,
    /// The earliest `due_at` that this scan reads.
    from: i64,
    start: ScanStart,
}

impl HintScan {
    fn begin(gid: i64) -> HintScan {
        let started = clock::now();
        let start = SCAN_STARTS.with_borrow(|b| b.get(&gid).copied().unwrap_or_default());
        let from = if started >= start.full_scan_at { i64::MIN } else { start.from };
        HintScan { gid, started, from, start }
    }

    /// Ends the scan, and remembers that the group's next scan can skip all times before `lowest`.
    fn end(self, lowest: i64) {
        let ended = clock::now();
        let full_scan_at = match self.from {
            i64::MIN => ended + FULL_SCAN_INTERVAL.max((ended - self.started) * 20),
            _ => self.start.full_scan_at,
        };
        SCAN_STARTS.with_borrow_mut(|b| {
            if b.len() > 10_000 {
                b.clear();
            }
            b.insert(self.gid, ScanStart { from: lowest, full_scan_at });
        });
    }
}

/// Duration above which an index scan counts as slow, so that later scans are shortened or skipped, in microseconds.
const SLOW_SCAN: i64 = 500;
/// Approximate duration of an index lookup for one consumer group, in microseconds.
const LOOKUP_TIME: i64 = 5;
/// How far into the future [`earliest_of_all`] searches while an unlimited search takes too long, in microseconds.
const SHORT_RANGE: i64 = 1_000_000;

thread_local! {
    static SCAN_STARTS: RefCell<HashMap<i64, ScanStart>> = RefCell::default();
    /// For each group, the time until which [`earliest_of_all`] limits its index scans because they took too long.
    static SHORT_RANGE_UNTIL: RefCell<HashMap<i64, i64>> = RefCell::default();
    /// The time until which [`next_group`] does not scan the index, and whether its last scan took too long.
    static NEXT_GROUP: Cell<(i64, bool)> = const { Cell::new((i64::MIN, false)) };
}

/// After a rollback, makes the next scans read all of a group's rows, because deleted ones may have been restored.
pub fn forget_scan_starts() {
    SCAN_STARTS.with_borrow_mut(HashMap::clear);
}

/// A delivery hint: from `due_at` on, the group may find messages in the partition `pid`.
#[derive(Clone, Copy)]
pub struct Hint {
    pub tid: Tid,
    pub due_at: i64,
    /// The partition's key, or a negative number if pops must check a range of partitions (see [`Hint::sweep_after`]).
    pub pid: i64,
}

impl Hint {
    /// If this row tells pops to look for messages in all partitions above some partition key, returns that key.
    pub fn sweep_after(&self) -> Option<i64> {
        (self.pid < 0).then(|| -1 - self.pid)
    }
}

/// Writes a delivery hint, so that pops of the group read the partition from the time `due_at` on.
pub fn insert(tables: &Tables, gid: i64, due_at: i64, pid: i64) {
    let table = tables.ready().borrow();
    let mut due_at = due_at;
    loop {
        table.insert(&[Value::Int8(gid), Value::Time(due_at), Value::Int8(pid)]);
        // If the new row's time is already so far in the past that other backends' scans may skip it, insert another
        // row with the current time.
        let now = clock::now();
        if now <= due_at.saturating_add(MAX_WRITE_DELAY / 2) {
            break;
        }
        due_at = now;
    }
}

/// Makes the group's pops look for messages in all partitions with a key above `after`.
pub fn insert_sweep(tables: &Tables, gid: i64, after: i64) {
    insert(tables, gid, clock::now(), -1 - after);
}

/// Returns the row with exactly this group, time and partition, unless another transaction is changing it.
pub fn find(tables: &Tables, gid: i64, due_at: i64, pid: i64) -> Option<Hint> {
    let keys = [eq(1, Value::Int8(gid)), eq(2, Value::Time(due_at)), eq(3, Value::Int8(pid))];
    let table = tables.ready().borrow();
    let mut scan = table.scan(0, &keys, Visibility::IncludingUncommitted);
    while let Some(tid) = scan.forward().map(|row| row.tid) {
        if scan.in_progress().is_none() {
            return Some(Hint { tid, due_at, pid });
        }
    }
    None
}

/// Deletes the row with exactly this group, time and partition, unless another transaction is changing it.
pub fn delete_exact(tables: &Tables, gid: i64, due_at: i64, pid: i64) {
    let table = tables.ready().borrow();
    let keys = [eq(1, Value::Int8(gid)), eq(2, Value::Time(due_at)), eq(3, Value::Int8(pid))];
    let mut found = Vec::new();
    {
        let mut scan = table.scan(0, &keys, Visibility::IncludingUncommitted);
        while let Some(tid) = scan.forward().map(|row| row.tid) {
            if scan.in_progress().is_none() {
                found.push(tid);
            }
        }
    }
    for tid in found {
        take(&table, tid);
    }
}

fn take(table: &crate::pg::table::Table, tid: Tid) -> bool {
    use crate::pg::row::Lock;
    let held = table.lock(tid, Strength::Change, IfLocked::Skip) == Lock::Held;
    if held {
        table.delete(tid);
    }
    held
}

/// Deletes a delivery hint. Returns `false` if another transaction has locked or deleted its row.
pub fn delete(tables: &Tables, hint: &Hint) -> bool {
    take(&tables.ready().borrow(), hint.tid)
}

pub fn delete_of_group(gid: i64) {
    delete_where("gid = $1", gid);
}

pub fn delete_of_queue(qid: i64) {
    delete_where("gid IN (SELECT gid FROM queen.subscription WHERE qid = $1)", qid);
}

fn delete_where(condition: &str, key: i64) {
    let statement = format!("DELETE FROM queen.ready WHERE {condition}");
    spi::execute("deleting delivery hints", &statement, &[key.into()]);
}

/// Deletes the rows of groups and partitions that no longer exist.
pub fn delete_orphans() -> i64 {
    subscription::delete_rows_without_group("ready") + partition::delete_rows_without_partition("ready")
}

/// A delivery hint whose time `due_at` has come, so the group may find messages now.
pub struct DueHint {
    pub hint: Hint,
    /// Set if another transaction is inserting or deleting this row. The caller must not delete a row that another
    /// transaction is changing, but may read the partition that the row names.
    pub in_progress: Option<InProgress>,
    /// Whether the group may have more partitions to check for messages now.
    pub others_wait: bool,
    /// Whether this is the group's row with the earliest time `due_at`.
    pub is_oldest: bool,
    /// The latest `due_at` that this call of [`each_due`] reads.
    pub visited_until: i64,
}

/// Calls `visit` with each row that tells the group to check for messages by the time `now`, oldest first, until
/// `visit` returns `false`.
pub fn each_due<E>(
    tables: &Tables,
    gid: i64,
    now: i64,
    mut visit: impl FnMut(&DueHint) -> Result<bool, E>,
) -> Result<(), E> {
    let mut limit = 8;
    let scan = HintScan::begin(gid);
    let mut from = (scan.from, i64::MIN);
    // The next scan can start at this time, because no existing or future row of the group is due earlier.
    let mut lowest = scan.started - MAX_WRITE_DELAY;
    let mut enough = false;
    let mut is_oldest = true;
    while !enough {
        let mut page: Vec<(Hint, Option<InProgress>)> = Vec::with_capacity(limit);
        {
            let table = tables.ready().borrow();
            let keys = [
                eq(1, Value::Int8(gid)),
                cmp(2, Compare::GreaterOrEqual, Value::Time(from.0)),
                cmp(2, Compare::LessOrEqual, Value::Time(now)),
            ];
            let mut scan = table.scan(0, &keys, Visibility::IncludingUncommitted);
            while page.len() < limit {
                let Some(hint) = scan.forward().map(|row| Hint { tid: row.tid, due_at: row.int8(1), pid: row.int8(2) })
                else {
                    break;
                };
                if (hint.due_at, hint.pid) > from || from.1 == i64::MIN {
                    page.push((hint, scan.in_progress()));
                }
            }
        }
        let Some((last, _)) = page.last() else { break };
        from = (last.due_at, last.pid);
        lowest = lowest.min(page[0].0.due_at);
        let short = page.len() < limit;
        limit = 64;
        let read = page.len();
        for (n, (hint, in_progress)) in page.into_iter().enumerate() {
            let others_wait = n + 1 < read || !short;
            if !visit(&DueHint { hint, in_progress, others_wait, is_oldest, visited_until: now })? {
                enough = true;
                break;
            }
            is_oldest = false;
        }
        if short {
            break;
        }
    }
    scan.end(lowest);
    Ok(())
}

/// Returns the rows that tell the group to check for messages at or before the time `since`.
pub fn due_since(tables: &Tables, gid: i64, since: i64) -> Vec<Hint> {
    let table = tables.ready().borrow();
    let keys = [eq(1, Value::Int8(gid)), cmp(2, Compare::LessOrEqual, Value::Time(since))];
    let mut scan = table.scan(0, &keys, Visibility::CommittedNow);
    std::iter::from_fn(|| scan.forward().map(|row| Hint { tid: row.tid, due_at: row.int8(1), pid: row.int8(2) }))
        .collect()
}

/// Returns the first group with a key of at least `gid` that may have messages to read, now or later, so that the
/// caller can skip the others. Returns `i64::MAX` if no group with a key of at least `gid` has a partition to check for
/// messages. `candidates` is the number of groups that the caller would otherwise check for messages one by one.
///
/// The index scan can be slow while an old snapshot keeps VACUUM from removing deleted rows. If two scans in a row take
/// too long, this function skips no groups for some time, so the caller must check each one for messages.
pub fn next_group(tables: &Tables, gid: i64, candidates: usize) -> i64 {
    let begun = clock::now();
    let (ask_each_until, was_slow) = NEXT_GROUP.get();
    if begun < ask_each_until {
        return gid;
    }
    let table = tables.ready().borrow();
    let key = cmp(1, Compare::GreaterOrEqual, Value::Int8(gid));
    let found = table.scan(0, &[key], Visibility::IncludingUncommitted).forward().map_or(i64::MAX, |row| row.int8(0));
    let took = clock::now() - begun;
    let is_slow = took > SLOW_SCAN.max(candidates as i64 * LOOKUP_TIME);
    let pause = if is_slow && was_slow { took * 20 } else { 0 };
    NEXT_GROUP.set((begun + pause, is_slow));
    found
}

/// Returns the earliest time at which the group should check a partition for messages. Returns `None` if the group has
/// no partition to check, now or later.
///
/// If two index scans in a row take too long, this function temporarily searches only the next second
/// ([`SHORT_RANGE`]). If a search of only the next second finds nothing, returns the end of that second.
pub fn earliest_of_all(tables: &Tables, gid: i64) -> Option<i64> {
    let begun = clock::now();
    if begun < SHORT_RANGE_UNTIL.with_borrow(|f| f.get(&gid).copied().unwrap_or_default()) {
        let upto = begun + SHORT_RANGE;
        return earliest(tables, gid, upto).or(Some(upto));
    }
    let found = earliest(tables, gid, i64::MAX);
    let ended = clock::now();
    SHORT_RANGE_UNTIL.with_borrow_mut(|f| {
        if ended - begun <= SLOW_SCAN {
            f.remove(&gid);
        } else if let Some(until) = f.get_mut(&gid) {
            *until = ended + (ended - begun) * 20;
        } else {
            // Do not react to a single slow scan, because the operating system may only have suspended this process.
            f.insert(gid, ended);
        }
    });
    found
}

/// Returns the first time in `(after, upto]` at which the group should check a partition for messages, if there is one.
pub fn earliest_after(tables: &Tables, gid: i64, after: i64, upto: i64) -> Option<i64> {
    let table = tables.ready().borrow();
    let keys = [
        eq(1, Value::Int8(gid)),
        cmp(2, Compare::Greater, Value::Time(after)),
        cmp(2, Compare::LessOrEqual, Value::Time(upto)),
    ];
    table.scan(0, &keys, Visibility::CommittedNow).forward().map(|row| row.int8(1))
}

/// Returns the earliest time at which the group should check a partition for messages. Returns `None` if the group has
/// no partition to check up to the time `upto`.
///
/// Ending the scan at the time `upto` avoids reading deleted rows, which pile up while an old snapshot blocks VACUUM.
pub fn earliest(tables: &Tables, gid: i64, upto: i64) -> Option<i64> {
    let hint_scan = HintScan::begin(gid);
    let mut lowest = hint_scan.started - MAX_WRITE_DELAY;
    let mut found = None;
    {
        let table = tables.ready().borrow();
        let keys = [
            eq(1, Value::Int8(gid)),
            cmp(2, Compare::GreaterOrEqual, Value::Time(hint_scan.from)),
            cmp(2, Compare::LessOrEqual, Value::Time(upto)),
        ];
        let mut scan = table.scan(0, &keys, Visibility::IncludingUncommitted);
        while let Some(due_at) = scan.forward().map(|row| row.int8(1)) {
            lowest = lowest.min(due_at);
            // Ignore rows that another transaction has not committed yet, because that transaction wakes the waiting
            // consumers when it commits.
            if !matches!(scan.in_progress(), Some(InProgress::Insert(_))) {
                found = Some(due_at);
                break;
            }
        }
    }
    hint_scan.end(lowest);
    found
}
