//! Stores the entries of [`queen_core::events::roster`]. Writers skip locked rows, so they never wait for each other.

use crate::pg::calls::spi;
use crate::pg::process::clock;
use crate::pg::rows::index_scan::{Compare, Key, Visibility, cmp, eq};
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::pg::values::row::Tid;
use crate::tables::workers::worker_claim::KEPT_FOR;
use queen_core::events::Terms;
use queen_core::events::roster::{Entry, POP_RENEWAL, Start};
use queen_core::jobs::claims::Claim;
use std::collections::HashMap;
use std::rc::Rc;

/// The index on group, worker, application and `seen_at`.
const BY_OWNER: usize = 0;
/// The index on group and `seen_at`.
const BY_TIME: usize = 1;

fn rows(tables: &Tables, index: usize, keys: &[Key<'_>]) -> Vec<(Tid, Entry)> {
    let table = tables.subscriber_claim().borrow();
    let mut scan = table.scan(index, keys, Visibility::LatestSnapshot);
    let mut parsed = HashMap::new();
    let mut found = Vec::new();
    while let Some(row) = scan.forward() {
        let claim = Claim { version: row.int8(1), since: row.int8(2), seen_at: row.int8(3), is_stopped: row.bool(7) };
        let terms = parsed.entry(claim.version).or_insert_with(|| Terms::from_stored(row.text(10)).map(Rc::new));
        let Some(terms) = terms.clone() else { continue };
        let entry = Entry {
            worker: row.text(8).to_owned(),
            application: row.text(9).to_owned(),
            terms,
            claim,
            start: row.opt_int8(5).map(|at| Start { at, session: row.int4(6) }),
            heard_since: row.int8(4),
        };
        found.push((row.tid, entry));
    }
    found
}

/// Returns the group's entries whose last sign of life is after `time`.
pub fn seen_after(tables: &Tables, gid: i64, time: i64) -> Vec<Entry> {
    let keys = [eq(1, Value::Int8(gid)), cmp(2, Compare::Greater, Value::Time(time))];
    rows(tables, BY_TIME, &keys).into_iter().map(|(_, entry)| entry).collect()
}

/// Returns whether the application's claim to a version holds, or `None` if a pop must renew its entry.
pub fn is_claimed(tables: &Tables, gid: i64, application: &str, version: i64) -> Option<bool> {
    let now = clock::now();
    let keys = [
        eq(1, Value::Int8(gid)),
        eq(2, Value::Text("")),
        eq(3, Value::Text(application)),
        cmp(4, Compare::Greater, Value::Time(now - POP_RENEWAL)),
        cmp(4, Compare::LessOrEqual, Value::Time(now)),
    ];
    let table = tables.subscriber_claim().borrow();
    let mut scan = table.scan(BY_OWNER, &keys, Visibility::CommittedNow);
    while let Some(row) = scan.backward() {
        if row.int8(1) == version {
            return Some(!row.bool(7));
        }
    }
    None
}

pub fn replace(tables: &Tables, gid: i64, entry: &Entry) {
    let (worker, anonymous) = entry.identity();
    let mut keys = vec![eq(1, Value::Int8(gid)), eq(2, Value::Text(worker))];
    keys.extend(anonymous.map(|(application, _)| eq(3, Value::Text(application))));
    let stored = rows(tables, BY_OWNER, &keys);
    let table = tables.subscriber_claim().borrow();
    for (tid, _) in stored.iter().filter(|(_, older)| older.identity() == entry.identity()) {
        table.delete_unless_locked(*tid);
    }
    table.insert_next_state(&[
        Value::Int8(gid),
        Value::Int8(entry.claim.version),
        Value::Time(entry.claim.since),
        Value::Time(entry.claim.seen_at),
        Value::Time(entry.heard_since),
        Value::opt_time(entry.start.map(|start| start.at)),
        entry.start.map_or(Value::Null, |start| Value::Int4(start.session)),
        Value::Bool(entry.claim.is_stopped),
        Value::Text(&entry.worker),
        Value::Text(&entry.application),
        Value::Text(&entry.terms.to_stored()),
    ]);
}

pub fn remove_old() {
    let statement = "DELETE FROM queen.subscriber_claim WHERE ctid = ANY (ARRAY( \
         SELECT ctid FROM queen.subscriber_claim WHERE seen_at < $1 FOR UPDATE SKIP LOCKED))";
    spi::execute("deleting old claims of subscribers", statement, &[spi::time(clock::now() - KEPT_FOR)]);
}
