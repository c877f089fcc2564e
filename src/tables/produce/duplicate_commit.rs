//! Stores which transactions have dropped a duplicate of a message that is unique until it starts. Its consumer must see
//! their changes. A row says so by its writer alone.

use crate::pg::calls::spi;
use crate::pg::commit::statement_snapshot::StatementSnapshot;
use crate::pg::rows::index_scan::{Compare, Key, Visibility, cmp, eq};
use crate::pg::rows::table::Tables;
use crate::pg::values::column::Column;
use crate::pg::values::datum::Value;
use queen_core::types::PartitionNo;

const AT_OFFSET: Column<i64> = Column::at(1);

const DROPPED: Value<'_> = Value::Bool(false);
const WANTED: Value<'_> = Value::Bool(true);

fn keys(pid: PartitionNo, offset: i64, kind: Value<'static>) -> [Key<'static>; 3] {
    [eq(1, pid), eq(2, Value::Int8(offset)), eq(3, kind)]
}

pub fn insert(tables: &Tables, pid: PartitionNo, offset: i64) {
    tables.duplicate_commit().borrow().insert(&[pid.into(), Value::Int8(offset), DROPPED]);
}

/// Returns the first offset in `first..=last` with a duplicate that the caller does not see.
pub fn first_unseen(
    tables: &Tables,
    pid: PartitionNo,
    first: i64,
    last: i64,
    caller: StatementSnapshot,
) -> Option<i64> {
    let table = tables.duplicate_commit().borrow();
    let keys = [
        eq(1, pid),
        cmp(2, Compare::GreaterOrEqual, Value::Int8(first)),
        cmp(2, Compare::LessOrEqual, Value::Int8(last)),
        eq(3, DROPPED),
    ];
    let mut scan = table.scan(0, &keys, Visibility::CommittedNow);
    let mut rows = std::iter::from_fn(|| scan.forward().map(|row| (row.get(AT_OFFSET), row.origin)));
    rows.find(|&(_, origin)| !caller.sees(origin)).map(|(offset, _)| offset)
}

/// Makes the message count as started. A steady stream of duplicates would otherwise keep every pop from taking it.
pub fn want(tables: &Tables, pid: PartitionNo, offset: i64) {
    tables.duplicate_commit().borrow().insert(&[pid.into(), Value::Int8(offset), WANTED]);
}

pub fn is_wanted(tables: &Tables, pid: PartitionNo, offset: i64) -> bool {
    let table = tables.duplicate_commit().borrow();
    table.scan(0, &keys(pid, offset, WANTED), Visibility::IncludingUncommitted).forward().is_some()
}

/// Deletes the rows whose writers every snapshot sees.
pub fn remove_seen() {
    let statement = "DELETE FROM queen.duplicate_commit WHERE ctid = ANY (ARRAY(SELECT ctid FROM queen.duplicate_commit \
        WHERE age(xmin) > (SELECT max(age(backend_xmin)) FROM pg_stat_activity WHERE datname = current_database()) \
        FOR UPDATE SKIP LOCKED))";
    spi::execute("forgetting old duplicates", statement, &[]);
}
