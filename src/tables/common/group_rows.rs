//! Walks and deletes the rows that belong to a group, in the tables whose first column and first index begin with `gid`.
//! Nothing here waits for a lock.

use crate::pg::process::interrupts;
use crate::pg::rows::index_scan::{Compare, Key, Visibility, cmp, eq};
use crate::pg::rows::table::{Table, Tables};
use crate::pg::values::column::Column;
use crate::pg::values::datum::Bigint;
use crate::tables::common::hint_target::Target;
use queen_core::types::{GroupNo, PartitionNo, Timestamp};
use serde::{Deserialize, Serialize};
use std::cell::Ref;

const GID: Column<GroupNo> = Column::at(0);
const PID: Column<PartitionNo> = Column::at(1);
const HINT_DUE_AT: Column<Timestamp> = Column::at(1);
const HINT_PID: Column<PartitionNo> = Column::at(2);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum GroupRows {
    Hints,
    Cursors,
    ParallelCursors,
    Deliveries,
    StartOffsets,
    Outcomes,
    JobValues,
    IgnoredEvents,
}

/// A place in an index that is ordered by time and partition. Most tables ignore the time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Place {
    pub time: Timestamp,
    pub pid: PartitionNo,
}

impl Place {
    pub const START: Place = Place::before(Timestamp::MIN);

    /// The place before the first partition with this time.
    pub const fn before(time: Timestamp) -> Place {
        Place { time, pid: PartitionNo::NONE }
    }

    /// Returns `None` at the hint of a sweep or a review, whose `pid` names no partition.
    pub fn partition(self) -> Option<PartitionNo> {
        Target::from_stored(self.pid).partition()
    }

    /// Returns the next place in the index `index`, which has the columns `owner`, `time` and `pid`.
    pub(in crate::tables) fn next_in(
        self,
        table: &Table,
        index: usize,
        owner: impl Bigint,
        (time, pid): (Column<Timestamp>, Column<PartitionNo>),
    ) -> Option<Place> {
        let first = |keys: &[Key<'_>]| {
            let mut scan = table.scan(index, keys, Visibility::CommittedNow);
            scan.forward().map(|row| Place { time: row.get(time), pid: row.get(pid) })
        };
        let owner = eq(1, owner);
        first(&[owner, eq(2, self.time), cmp(3, Compare::Greater, self.pid)])
            .or_else(|| first(&[owner, cmp(2, Compare::Greater, self.time)]))
    }
}

impl Default for Place {
    fn default() -> Self {
        Self::START
    }
}

impl GroupRows {
    pub const ALL: [Self; 8] = [
        Self::Hints,
        Self::Cursors,
        Self::ParallelCursors,
        Self::Deliveries,
        Self::StartOffsets,
        Self::Outcomes,
        Self::JobValues,
        Self::IgnoredEvents,
    ];

    fn table(self, tables: &Tables) -> Ref<'_, Table> {
        match self {
            Self::Hints => tables.ready(),
            Self::Cursors => tables.cursor(),
            Self::ParallelCursors => tables.parallel_cursor(),
            Self::Deliveries => tables.delivery(),
            Self::StartOffsets => tables.start_offset(),
            Self::Outcomes => tables.outcome(),
            Self::JobValues => tables.job_value(),
            Self::IgnoredEvents => tables.ignored_event(),
        }
        .borrow()
    }

    /// Returns the first group from `gid` on that has rows. It may not exist any more.
    pub fn first_group_from(self, tables: &Tables, gid: GroupNo) -> Option<GroupNo> {
        let keys = [cmp(1, Compare::GreaterOrEqual, gid)];
        self.table(tables).scan(0, &keys, Visibility::CommittedNow).forward().map(|row| row.get(GID))
    }

    /// Returns the next place at which the group has rows.
    pub fn next(self, tables: &Tables, gid: GroupNo, after: Place) -> Option<Place> {
        let table = self.table(tables);
        if self == Self::Hints {
            return after.next_in(&table, 0, gid, (HINT_DUE_AT, HINT_PID));
        }
        let keys = [eq(1, gid), cmp(2, Compare::Greater, after.pid)];
        table.scan(0, &keys, Visibility::CommittedNow).forward().map(|row| Place { pid: row.get(PID), ..after })
    }

    /// Returns the last place at which the group has rows.
    pub fn last(self, tables: &Tables, gid: GroupNo) -> Option<Place> {
        self.table(tables).scan(0, &[eq(1, gid)], Visibility::CommittedNow).backward().map(|row| match self {
            Self::Hints => Place { time: row.get(HINT_DUE_AT), pid: row.get(HINT_PID) },
            _ => Place { pid: row.get(PID), ..Place::START },
        })
    }

    /// Returns the target of each of the group's rows, or `None` if there are more than `limit`.
    pub fn few_targets(self, tables: &Tables, gid: GroupNo, limit: usize) -> Option<Vec<Target>> {
        let table = self.table(tables);
        let column = if self == Self::Hints { HINT_PID } else { PID };
        let mut scan = table.scan(0, &[eq(1, gid)], Visibility::LatestSnapshot);
        let pids = std::iter::from_fn(|| scan.forward().map(|row| row.get(column)));
        let targets: Vec<Target> = pids.map(Target::from_stored).take(limit + 1).collect();
        (targets.len() <= limit).then_some(targets)
    }

    /// Returns the number of deleted rows.
    pub fn delete_at(self, tables: &Tables, gid: GroupNo, place: Place) -> i64 {
        let (group, pid) = (eq(1, gid), place.pid);
        match self {
            Self::Hints => self.delete(tables, &[group, eq(2, place.time), eq(3, pid)], i64::MAX),
            _ => self.delete(tables, &[group, eq(2, pid)], i64::MAX),
        }
    }

    /// Deletes at most `limit` rows, and returns their number.
    pub fn delete_of_group(self, tables: &Tables, gid: GroupNo, limit: i64) -> i64 {
        self.delete(tables, &[eq(1, gid)], limit)
    }

    fn delete(self, tables: &Tables, keys: &[Key<'_>], limit: i64) -> i64 {
        let table = self.table(tables);
        let mut scan = table.scan(0, keys, Visibility::CommittedNow);
        let mut deleted = 0;
        while deleted < limit
            && let Some(tid) = scan.forward().map(|row| row.tid)
        {
            deleted += i64::from(table.delete_unless_locked(tid));
            interrupts::check();
        }
        deleted
    }
}
