//! Saves the lookups for neighbouring partitions in which a group has caught up.

use super::{GroupProgress, StoredRange};
use crate::broker::position::Consumer;
use crate::error::Result;
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::Subscription;
use crate::tables::position::cursor;
use crate::tables::storage::partition::Partition;
use std::collections::HashMap;

/// Below this number of partitions, a scan of their cursors saves nothing.
const FEWEST: usize = 8;

/// The offsets of a group's ordered cursors that have no lease and no pause, by partition.
#[derive(Default)]
pub struct RestingCursors(HashMap<i64, i64>);

impl RestingCursors {
    /// `partitions` are in the order of their keys.
    pub fn read(tables: &Tables, group: &Subscription, partitions: &[Partition]) -> Self {
        let mut offsets = HashMap::new();
        if partitions.len() >= FEWEST {
            let pids = partitions[0].pid..=partitions[partitions.len() - 1].pid;
            cursor::each_between(tables, group.gid, pids, |cursor| match cursor.hinted_at() {
                None => _ = offsets.insert(cursor.pid, cursor.committed),
                Some(_) => _ = offsets.remove(&cursor.pid),
            });
        }
        Self(offsets)
    }

    /// Returns what [`GroupProgress::read`] does.
    pub fn progress(&self, consumer: &Consumer<'_>, stored: &StoredRange, now: i64) -> Result<Option<GroupProgress>> {
        if !consumer.may_share() && self.0.get(&stored.pid) == Some(&stored.last) {
            let mut caught_up = GroupProgress::after(stored.last, stored);
            caught_up.due.is_ordered = true;
            return Ok(Some(caught_up));
        }
        let Consumer { tables, queue, partition, group } = *consumer;
        GroupProgress::read(tables, queue, group, partition, stored, now)
    }
}
