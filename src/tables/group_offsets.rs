//! Deletes from `outcome` and `job_value`, whose rows both belong to an offset of a group, and end with its message.

use crate::pg::calls::spi;
use crate::pg::rows::index_scan::{Compare, Key, Visibility, cmp, eq};
use crate::pg::rows::table::{Table, Tables};
use crate::pg::values::datum::Value;
use crate::pg::values::row::{IfLocked, Lock, Strength};
use crate::tables::job_value;
use std::ops::RangeInclusive;

pub(super) fn delete(table: &Table, gid: i64, pid: i64, offsets: RangeInclusive<i64>) {
    let from = cmp(3, Compare::GreaterOrEqual, Value::Int8(*offsets.start()));
    let upto = cmp(3, Compare::LessOrEqual, Value::Int8(*offsets.end()));
    delete_matching(table, &[eq(1, Value::Int8(gid)), eq(2, Value::Int8(pid)), from, upto]);
}

/// A row that is locked is being deleted by another transaction.
pub(super) fn delete_matching(table: &Table, keys: &[Key<'_>]) {
    let mut scan = table.scan(0, keys, Visibility::CommittedNow);
    while let Some(tid) = scan.forward().map(|row| row.tid) {
        table.delete_unless_locked(tid);
        pgrx::check_for_interrupts!();
    }
}

/// Deletes the rows with `keys`, because the group gets their messages again. Waits for an open transaction of
/// retention that has deleted some of them, since its rollback would bring them back with the messages. It does not
/// wait for a progress: the consumer that replaces one would then wait for the caller, to acknowledge.
///
/// The result of an exactly-once handler stays, because that handler will be skipped.
fn forget(tables: &Tables, keys: &[Key<'_>]) {
    let results = [keys, &[eq(4, Value::Bool(true))]].concat();
    for (table, keys) in [(tables.outcome(), keys), (tables.job_value(), &results)] {
        let table = table.borrow();
        let mut scan = table.scan(0, keys, Visibility::CommittedNow);
        while let Some((tid, stays)) = scan.forward().map(|row| (row.tid, job_value::outlasts_seek(&table, &row))) {
            if !stays
                && !table.delete_unless_locked(tid)
                && table.lock(tid, Strength::Change, IfLocked::Wait) == Lock::Held
            {
                table.delete(tid);
            }
            pgrx::check_for_interrupts!();
        }
    }
    let progress = [keys, &[eq(4, Value::Bool(false))]].concat();
    delete_matching(&tables.job_value().borrow(), &progress);
    delete_matching(&tables.refused_job().borrow(), keys);
}

pub(super) fn forget_after(tables: &Tables, gid: i64, pid: i64, offset: i64) {
    let from = cmp(3, Compare::GreaterOrEqual, Value::Int8(offset + 1));
    forget(tables, &[eq(1, Value::Int8(gid)), eq(2, Value::Int8(pid)), from]);
}

pub fn forget_of_group(tables: &Tables, gid: i64) {
    forget(tables, &[eq(1, Value::Int8(gid))]);
}

pub fn delete_range(tables: &Tables, gid: i64, pid: i64, offsets: RangeInclusive<i64>) {
    delete(&tables.outcome().borrow(), gid, pid, offsets.clone());
    delete(&tables.job_value().borrow(), gid, pid, offsets);
}

pub fn delete_of_group(tables: &Tables, gid: i64) {
    for table in [tables.outcome(), tables.job_value()] {
        delete_matching(&table.borrow(), &[eq(1, Value::Int8(gid))]);
    }
}

/// Deletes the rows that were committed after their message or their group was deleted. Reads one row for each group and
/// partition.
pub fn remove_orphans(tables: &Tables) {
    for table in ["outcome", "job_value"] {
        let statement = format!(
            "WITH RECURSIVE place AS ( \
                 (SELECT gid, pid, at_offset FROM queen.{table} ORDER BY 1, 2, 3 LIMIT 1) UNION ALL \
                 SELECT n.* FROM place p, LATERAL (SELECT gid, pid, at_offset FROM queen.{table} \
                     WHERE (gid, pid, at_offset) > (p.gid, p.pid, $1) ORDER BY 1, 2, 3 LIMIT 1) n) \
             SELECT p.gid, p.pid, d.upto FROM place p, LATERAL (SELECT CASE \
                     WHEN (SELECT s.gid FROM queen.subscription s WHERE s.gid = p.gid) IS NULL \
                       OR p.pid > 0 AND (SELECT t.pid FROM queen.partition t WHERE t.pid = p.pid) IS NULL THEN $1 \
                     ELSE (SELECT max(t.upto) FROM queen.trimmed t WHERE t.pid = p.pid) END OFFSET 0) d (upto) \
              WHERE p.at_offset <= d.upto"
        );
        let places = spi::select("looking for unused outcomes", &statement, &[i64::MAX.into()], |row| {
            let number = |column: usize| row[column].value::<i64>().map(Option::unwrap_or_default);
            Ok((number(1)?, number(2)?, number(3)?))
        });
        places.into_iter().for_each(|(gid, pid, upto)| delete_range(tables, gid, pid, 0..=upto));
    }
}
