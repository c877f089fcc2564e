//! Reads and locks the newest state of a dead letter without SQL, so that keys are blocked alike at every isolation level.

use crate::pg::rows::index_scan::{Visibility, eq};
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::pg::values::row::{IfLocked, Lock, Origin, Row, Strength};
use crate::tables::dead_letters::dead_letter_record::Record;
use queen_core::segment::transaction_hash;

const BY_MESSAGE: usize = 0;
const BY_ID: usize = 1;

/// A dead letter, with its group and the position of its message.
pub struct Address {
    pub id: u128,
    pub qid: i64,
    pub partition_id: u128,
    pub group: String,
    pub offset: i64,
}

impl Address {
    pub fn of(record: &Record) -> Self {
        let Record { id, qid, partition_id, offset, .. } = *record;
        Self { id, qid, partition_id, group: record.group.clone(), offset }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// Pending or approved.
    Open,
    Replayed,
    Discarded,
}

pub struct State {
    pub address: Address,
    pub status: Status,
    pub origin: Origin,
}

fn from_row(row: &Row<'_>) -> State {
    let group = row.text(6).to_owned();
    let address = Address { id: row.uuid(0), qid: row.int8(2), partition_id: row.uuid(5), group, offset: row.int8(7) };
    let status = match row.text(29) {
        "replayed" => Status::Replayed,
        "discarded" => Status::Discarded,
        _ => Status::Open,
    };
    State { address, status, origin: row.origin }
}

pub fn find(tables: &Tables, id: u128) -> Option<State> {
    let table = tables.dead_letter_record().borrow();
    table.scan(BY_ID, &[eq(1, Value::Uuid(id))], Visibility::LatestSnapshot).forward().map(|row| from_row(&row))
}

pub fn is_open(tables: &Tables, id: u128) -> bool {
    find(tables, id).is_some_and(|state| state.status == Status::Open)
}

/// Returns whether a partition has an open dead letter, or too many others to read in every round of housekeeping.
pub fn may_have_open(tables: &Tables, partition_id: u128) -> bool {
    const MAX_CLOSED: usize = 100;
    let table = tables.dead_letter_record().borrow();
    let mut scan = table.scan(BY_MESSAGE, &[eq(1, Value::Uuid(partition_id))], Visibility::LatestSnapshot);
    let statuses = std::iter::from_fn(|| scan.forward().map(|row| from_row(&row).status));
    statuses.enumerate().any(|(closed, status)| status == Status::Open || closed == MAX_CLOSED)
}

/// Returns whether another open transaction has updated or deleted the dead letter.
pub fn is_changing(tables: &Tables, id: u128) -> bool {
    let table = tables.dead_letter_record().borrow();
    let mut scan = table.scan(BY_ID, &[eq(1, Value::Uuid(id))], Visibility::IncludingUncommitted);
    scan.forward().is_some() && scan.in_progress().is_some()
}

/// Locks the stored dead letter of the same message and group. Returns `None` if it is gone, or has changed meanwhile.
pub fn lock_earlier(tables: &Tables, record: &Record) -> Option<State> {
    let table = tables.dead_letter_record().borrow();
    let keys = [
        eq(1, Value::Uuid(record.partition_id)),
        eq(2, Value::Int8(transaction_hash(&record.transaction_id) as i64)),
        eq(3, Value::Int8(record.offset)),
        eq(4, Value::Text(&record.group)),
    ];
    let (tid, state) =
        table.scan(BY_MESSAGE, &keys, Visibility::LatestSnapshot).forward().map(|row| (row.tid, from_row(&row)))?;
    (table.lock(tid, Strength::Change, IfLocked::Wait) == Lock::Held).then_some(state)
}
