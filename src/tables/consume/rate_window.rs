//! Stores the recent pops of groups with a rate limit. [`queen_core::rate_limit`] has the rule.
//!
//! A pop builds on the group's newest row, even an uncommitted one, and so waits for no transaction. The row also says
//! where the undeleted ones begin, so that no scan passes the dead rows that an old snapshot keeps.

use crate::error::Result;
use crate::pg::process::clock;
use crate::pg::rows::index_scan::{Compare, Scan, Visibility, cmp, eq};
use crate::pg::rows::table::{Table, Tables};
use crate::pg::values::column::Column;
use crate::pg::values::datum::Value;
use crate::pg::values::row::{Row, Tid};
use crate::tables::groups::subscription;
use crate::tables::queues::queue;
use queen_core::rate_limit::{CountedPop, Limited, RateLimit};
use queen_core::types::{GroupNo, QueueNo, Timestamp};

const GID: Column<GroupNo> = Column::at(0);
const TOTAL: Column<i64> = Column::at(1);
const MESSAGES: Column<i64> = Column::at(2);
const AT: Column<Timestamp> = Column::at(3);
const EXPIRED: Column<i64> = Column::at(4);

/// Maximum number of old rows that a pop deletes. It adds one, so they still dwindle.
const MAX_DELETED: usize = 8;

/// A group's window, as its newest row describes it.
pub struct Window {
    gid: GroupNo,
    limit: RateLimit,
    /// The number of the last delivery.
    total: i64,
    /// The deliveries up to this number have left the window.
    expired: i64,
}

fn from_row(row: &Row<'_>) -> CountedPop {
    CountedPop { before: row.get(TOTAL) - row.get(MESSAGES), total: row.get(TOTAL), at: row.get(AT) }
}

impl Window {
    pub fn read(tables: &Tables, gid: GroupNo, limit: RateLimit) -> Window {
        let table = tables.rate_window().borrow();
        let mut scan = table.scan(0, &[eq(1, gid)], Visibility::IncludingUncommitted);
        // Numbers begin at the clock, which is above those of any deleted rows.
        let first = clock::now().raw();
        let (total, expired) = scan.backward().map_or((first, first), |row| (row.get(TOTAL), row.get(EXPIRED)));
        Window { gid, limit, total, expired }
    }

    fn above<'t>(&self, table: &'t Table, number: i64) -> Scan<'t> {
        let keys = [eq(1, self.gid), cmp(2, Compare::Greater, Value::Int8(number))];
        table.scan(0, &keys, Visibility::IncludingUncommitted)
    }

    /// Returns how many of `wanted` messages the group may get now.
    pub fn room(&self, tables: &Tables, wanted: i64) -> std::result::Result<i64, Limited> {
        let table = tables.rate_window().borrow();
        let room_with = |refunded: i64| {
            let limit = RateLimit { messages: self.limit.messages + refunded, ..self.limit };
            let mut scan = self.above(&table, self.expired.max(self.total - limit.messages));
            let pops = std::iter::from_fn(|| scan.forward().map(|row| from_row(&row)));
            limit.room(self.total, wanted.min(self.limit.messages), pops, clock::now())
        };
        let room = room_with(0);
        match if room == Ok(wanted) { 0 } else { self.refunded(&table) } {
            0 => room,
            refunded => room_with(refunded),
        }
    }

    /// Returns how many deliveries in the window are [refunded](refund).
    fn refunded(&self, table: &Table) -> i64 {
        let now = clock::now();
        let since = cmp(2, Compare::Greater, Value::Int8((now - self.limit.period).raw()));
        let keys = [eq(1, self.gid.negated()), since, cmp(2, Compare::LessOrEqual, Value::Int8(now.raw()))];
        let mut scan = table.scan(0, &keys, Visibility::LatestSnapshot);
        std::iter::from_fn(|| scan.forward().map(|row| row.get(MESSAGES))).sum()
    }

    /// Counts a pop. The caller has kept the group's other pops out since it read the window.
    pub fn add(self, tables: &Tables, messages: i64) {
        let (table, now) = (tables.rate_window().borrow(), clock::now());
        let (mut expired, mut old) = (self.total, Vec::new());
        {
            let mut scan = self.above(&table, self.expired);
            while let Some((tid, pop)) = scan.forward().map(|row| (row.tid, from_row(&row))) {
                if old.len() == MAX_DELETED || self.limit.counts(pop.at, now) {
                    expired = pop.before;
                    break;
                }
                old.push(scan.in_progress().is_none().then_some(tid));
            }
        }
        let [total, messages, expired] = [self.total + messages, messages, expired].map(Value::Int8);
        table.insert(&[self.gid.into(), total, messages, Value::Time(now), expired]);
        old.into_iter().flatten().for_each(|tid| _ = table.delete_unless_locked(tid));
    }
}

/// Lets one delivery of a pop not count.
pub fn refund(tables: &Tables, gid: GroupNo, limit: RateLimit, popped_at: Timestamp) {
    let (table, at) = (tables.rate_window().borrow(), limit.time_of_refund(popped_at));
    let (gid, total): (Value<'_>, _) = (gid.negated().into(), Value::Int8(at.raw()));
    let mut scan = table.scan(0, &[eq(1, gid), eq(2, total)], Visibility::CommittedNow);
    let earlier: Vec<_> = std::iter::from_fn(|| scan.backward().map(|row| (row.tid, row.get(MESSAGES)))).collect();
    let merged: i64 =
        earlier.into_iter().filter_map(|(tid, messages)| table.delete_unless_locked(tid).then_some(messages)).sum();
    table.insert_next_state(&[gid, total, Value::Int8(merged + 1), Value::Time(at), Value::Int8(0)]);
}

/// Deletes the group's rows.
pub fn remove(tables: &Tables, gid: GroupNo) {
    remove_outside(tables, gid, None);
    remove_outside(tables, gid.negated(), None);
}

/// Deletes the rows of the queue's groups.
pub fn remove_of_queue(tables: &Tables, qid: QueueNo) {
    subscription::of_queue(tables, qid).iter().for_each(|group| remove(tables, group.gid));
}

/// Deletes the rows that `limit` does not need. It needs the newest, at which scans stop.
fn remove_outside(tables: &Tables, gid: GroupNo, limit: Option<RateLimit>) {
    let (table, now) = (tables.rate_window().borrow(), clock::now());
    let old: Vec<Tid> = {
        let mut scan = table.scan(0, &[eq(1, gid)], Visibility::CommittedNow);
        let rows = std::iter::from_fn(|| scan.backward().map(|row| (row.tid, from_row(&row).at)));
        let is_old = |at| limit.is_none_or(|limit| !limit.counts(at, now));
        rows.skip(usize::from(limit.is_some())).filter(|&(_, at)| is_old(at)).map(|(tid, _)| tid).collect()
    };
    old.into_iter().for_each(|tid| _ = table.delete_unless_locked(tid));
}

/// Deletes what pops have left: the rows of idle groups, and those that were uncommitted when their time came.
pub fn remove_unused(tables: &Tables) {
    let next = |after: GroupNo| {
        let keys = [cmp(1, Compare::Greater, after)];
        tables.rate_window().borrow().find(0, &keys, |row| row.get(GID))
    };
    let mut after = GroupNo::MIN;
    while let Some(gid) = next(after) {
        // A queue with damaged options keeps its rows.
        if let Ok(limit) = limit_of(tables, gid.max(gid.negated())) {
            remove_outside(tables, gid, limit);
        }
        after = gid;
    }
}

fn limit_of(tables: &Tables, gid: GroupNo) -> Result<Option<RateLimit>> {
    let Some(group) = subscription::by_gid(tables, gid) else { return Ok(None) };
    Ok(queue::by_qid(tables, group.qid)?.and_then(|queue| group.options(&queue).rate()))
}
