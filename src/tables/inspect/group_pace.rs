//! Remembers how many messages a group had settled, because a completion leaves no time. Only housekeeping writes it.

use crate::pg::calls::spi;
use crate::pg::process::clock;
use queen_core::jobs::stall::{Pace, STALL_TIME};
use queen_core::types::GroupNo;

const TASK: &str = "watching the pace of groups";

pub fn record(gid: GroupNo, settled: i64) {
    let statement = "INSERT INTO queen.group_pace AS p VALUES ($1, $2, $3, $3) ON CONFLICT (gid) DO UPDATE \
        SET settled = $2, seen_at = $3, first_seen_at = CASE p.settled WHEN $2 THEN least(p.first_seen_at, $3) ELSE $3 END, \
            ended_after = CASE p.settled WHEN $2 THEN p.ended_after ELSE p.seen_at END";
    spi::execute(TASK, statement, &[spi::int8(gid), settled.into(), spi::time(clock::now())]);
}

pub fn find(gid: GroupNo) -> Option<Pace> {
    let statement = "SELECT settled, first_seen_at, ended_after FROM queen.group_pace WHERE gid = $1 AND seen_at > $2";
    spi::select(TASK, statement, &[spi::int8(gid), spi::time(clock::now() - STALL_TIME)], |row| {
        let (settled, first_seen_at) =
            (row[1].value()?.unwrap_or_default(), spi::read_time(&row[2])?.unwrap_or_default());
        Ok(Pace { settled, first_seen_at, ended_after: spi::read_time(&row[3])? })
    })
    .pop()
}

pub fn remove_old() {
    let times = [clock::now() - STALL_TIME, clock::now()].map(spi::time);
    spi::execute(TASK, "DELETE FROM queen.group_pace WHERE seen_at NOT BETWEEN $1 AND $2", &times);
}
