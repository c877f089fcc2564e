//! Remembers which messages keep coming back, because their positions do not tell since when. Only housekeeping writes it.

use crate::pg::calls::spi;
use crate::pg::values::datum::Bigint;
use pgrx::spi::SpiHeapTupleDataEntry;
use pgrx::spi::{SpiHeapTupleData, SpiResult};
use queen_core::jobs::stall::{Streak, Turn};
use queen_core::types::{GroupNo, Offset, PartitionNo, Timestamp};
use std::collections::BTreeMap;

const TASK: &str = "watching messages that come back";
const COLUMNS: &str = r#"gid, pid, "offset", turn_at, deliveries, changes, first_seen_at, seen_at"#;

/// The streaks of a group, by partition and offset.
pub type Streaks = BTreeMap<(PartitionNo, Offset), Streak>;

fn read(row: &SpiHeapTupleData<'_>) -> SpiResult<(GroupNo, (PartitionNo, Offset), Streak)> {
    fn number<T: Bigint + Default>(entry: &SpiHeapTupleDataEntry<'_>) -> SpiResult<T> {
        spi::read_int8(entry).map(Option::unwrap_or_default)
    }
    let time = |n: usize| spi::read_time(&row[n]).map(Option::unwrap_or_default);
    let turn = Turn { at: time(4)?, deliveries: row[5].value()?.unwrap_or_default() };
    let streak =
        Streak { turn, changes: row[6].value()?.unwrap_or_default(), first_seen_at: time(7)?, seen_at: time(8)? };
    Ok((number(&row[1])?, (number(&row[2])?, number(&row[3])?), streak))
}

fn by_group(rows: Vec<(GroupNo, (PartitionNo, Offset), Streak)>) -> BTreeMap<GroupNo, Streaks> {
    let mut groups: BTreeMap<GroupNo, Streaks> = BTreeMap::new();
    for (gid, place, streak) in rows {
        groups.entry(gid).or_default().insert(place, streak);
    }
    groups
}

/// Returns the streaks that began before `time`, by group.
pub fn begun_before(time: Timestamp) -> BTreeMap<GroupNo, Streaks> {
    let statement = format!("SELECT {COLUMNS} FROM queen.retry_streak WHERE first_seen_at < $1");
    by_group(spi::select(TASK, &statement, &[spi::time(time)], read))
}

/// Deletes all streaks, and returns them by group.
pub fn take_all() -> BTreeMap<GroupNo, Streaks> {
    by_group(spi::query(TASK, &format!("DELETE FROM queen.retry_streak RETURNING {COLUMNS}"), &[], read))
}

pub fn insert(gid: GroupNo, streaks: &Streaks) {
    if streaks.is_empty() {
        return;
    }
    let statement = format!(
        "INSERT INTO queen.retry_streak ({COLUMNS}) \
         SELECT $1, s.pid, s.place, e.epoch + s.turn * e.unit, s.deliveries, s.changes, e.epoch + s.first * e.unit, e.epoch + s.last * e.unit \
           FROM unnest($2, $3, $4, $5, $6, $7, $8) s(pid, place, turn, deliveries, changes, first, last), \
                (VALUES ($9, interval '1 microsecond')) e(epoch, unit)"
    );
    let column = |value: fn(&Streak) -> i64| streaks.values().map(value).collect::<Vec<i64>>().into();
    let (pids, offsets): (Vec<PartitionNo>, Vec<Offset>) = streaks.keys().copied().unzip();
    let arguments = [
        spi::int8(gid),
        spi::int8s(&pids),
        spi::int8s(&offsets),
        column(|streak| streak.turn.at.raw()),
        column(|streak| streak.turn.deliveries.into()),
        column(|streak| streak.changes.into()),
        column(|streak| streak.first_seen_at.raw()),
        column(|streak| streak.seen_at.raw()),
        spi::time(Timestamp::START),
    ];
    spi::execute(TASK, &statement, &arguments);
}
