//! Counts blocked keys through the views that list them.

use crate::pg::calls::spi::{self, uuid};
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter_filter::OPEN;
use crate::tables::dead_letters::dead_letter_record::Record;
use crate::tables::dead_letters::dlq_tally::Kind;
use crate::tables::groups::subscription;
use crate::tables::storage::delivery_hint;
use queen_core::types::GroupNo;

/// The condition that the open dead letter `r` blocks its key.
pub(in crate::tables) const IS_BLOCKING: &str =
    "EXISTS (SELECT FROM queen.blocking_dead_letter b WHERE b.id = r.id OFFSET 0)";

/// Returns whether a dead letter blocks its key. Lists ask this for each row, so most groups need no statement.
pub fn is_blocked_by(record: &Record) -> bool {
    let statement = "SELECT WHERE queen.dlq_blocks_key($1)";
    OPEN.contains(&record.status.as_str())
        && subscription::find(&Tables::default(), record.qid, &record.group)
            .is_some_and(|group| group.may_have_blocked_keys())
        && !spi::select("reading blocked keys", statement, &[uuid(record.id).into()], |_| Ok(())).is_empty()
}

/// Counts the blocking ones among these kinds of dead letters.
pub fn count_dead_letters(kinds: &[Kind]) -> i64 {
    let statement = format!(
        "SELECT count(*) FROM unnest($1::uuid[], $2::text[]) k (kind, status) CROSS JOIN LATERAL ( \
            SELECT id FROM queen.dead_letter_record WHERE kind = k.kind AND status = k.status OFFSET 0) r WHERE {IS_BLOCKING}"
    );
    let (ids, statuses): (Vec<_>, Vec<_>) = kinds.iter().map(|one| (uuid(one.kind), one.status.clone())).unzip();
    let count = spi::select("counting dead letters", &statement, &[ids.into(), statuses.into()], |row| row[1].value());
    count.first().copied().flatten().unwrap_or(0)
}

/// Every ordered worker keeps asking this, so the usual answer needs no statement.
pub fn count(tables: &Tables, gid: GroupNo) -> i64 {
    if delivery_hint::blocked_partitions(tables, gid).is_empty() {
        return 0;
    }
    let statement = "SELECT count(*) FROM queen.blocked_key WHERE gid = $1";
    spi::select("counting blocked keys", statement, &[spi::int8(gid)], |row| row[1].value())
        .pop()
        .flatten()
        .unwrap_or(0)
}
