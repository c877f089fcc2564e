//! Stores which transactions have dropped a duplicate of a message that is unique until it starts. Its consumer must see
//! their changes. A row says so by its writer alone.

use crate::pg::calls::spi;
use crate::pg::commit::statement_snapshot::StatementSnapshot;
use crate::pg::rows::index_scan::{Compare, Key, Visibility, cmp, eq};
use crate::pg::rows::table::Tables;
use crate::pg::values::column::Column;
use crate::pg::values::datum::Value;
use queen_core::types::{Offset, PartitionNo};

const AT_OFFSET: Column<Offset> = Column::at(1);

const DROPPED: Value<'_> = Value::Bool(false);
const WANTED: Value<'_> = Value::Bool(true);

fn keys(pid: PartitionNo, offset: Offset, kind: Value<'static>) -> [Key<'static>; 3] {
    [eq(1, pid), eq(2, offset), eq(3, kind)]
}

pub fn insert(tables: &Tables, pid: PartitionNo, offset: Offset) {
    tables.duplicate_commit().borrow().insert(&[pid.into(), offset.into(), DROPPED]);
}

/// Returns the first offset in `first..=last` with a duplicate that the caller does not see.
pub fn first_unseen(
    tables: &Tables,
    pid: PartitionNo,
    first: Offset,
    last: Offset,
    caller: StatementSnapshot,
) -> Option<Offset> {
    let table = tables.duplicate_commit().borrow();
    let keys = [eq(1, pid), cmp(2, Compare::GreaterOrEqual, first), cmp(2, Compare::LessOrEqual, last), eq(3, DROPPED)];
    let mut scan = table.scan(0, &keys, Visibility::CommittedNow);
    let mut rows = std::iter::from_fn(|| scan.forward().map(|row| (row.get(AT_OFFSET), row.origin)));
    rows.find(|&(_, origin)| !caller.sees(origin)).map(|(offset, _)| offset)
}

/// Makes the message count as started. A steady stream of duplicates would otherwise keep every pop from taking it.
pub fn want(tables: &Tables, pid: PartitionNo, offset: Offset) {
    tables.duplicate_commit().borrow().insert(&[pid.into(), offset.into(), WANTED]);
}

pub fn is_wanted(tables: &Tables, pid: PartitionNo, offset: Offset) -> bool {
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
