//! Lists partitions of a queue with the progress of a consumer group.

use crate::broker::inspect::idle::{self, ANY_TIME, Candidates};
use crate::broker::position;
use crate::broker::position::progress::{GroupProgress, SlowestGroup, StoredRange};
use crate::broker::storage::survey::Survey;
use crate::error::Result;
use crate::pg::process::{clock, interrupts};
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition::{self, Partition};
use queen_core::types::{PartitionId, Timestamp};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

const PAGE: usize = 256;
/// Maximum number of a consumer group's cursors (one per partition) to read in order to list the partitions that the
/// group has popped from. For a group with more than `MAX_CURSORS` cursors, [`PartitionList`] scans all partitions of
/// the queue.
const MAX_CURSORS: usize = 10_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Sort {
    Name,
    LastWrite,
    /// The partition with the oldest unprocessed message comes first. Sorting by lag omits partitions whose messages
    /// are all processed.
    Lag,
}

/// One partition in the result of a [`PartitionList`].
pub struct ListedPartition<'a> {
    pub partition: &'a Partition,
    pub stored: &'a StoredRange,
    pub progress: &'a GroupProgress,
    pub oldest_message_at: Option<Timestamp>,
    pub oldest_unsettled_at: Option<Timestamp>,
}

pub struct PartitionList<'t> {
    tables: &'t Tables,
    queue: &'t Queue,
    /// The consumer group that the caller names, or all groups of the queue if the caller names none.
    groups: Vec<Subscription>,
    /// Whether the list is restricted to the partitions that one consumer group reads.
    is_of_group: bool,
    now: Timestamp,
}

impl<'t> PartitionList<'t> {
    /// Creates a list that shows the progress of a consumer group in each partition, or the progress of the slowest
    /// group if `group` is `None`.
    pub fn new(tables: &'t Tables, queue: &'t Queue, group: Option<&str>) -> PartitionList<'t> {
        let groups = match group {
            Some(group) => subscription::find(tables, queue.qid, group).into_iter().collect(),
            None => subscription::one_per_name(tables, queue.qid),
        };
        PartitionList { tables, queue, groups, is_of_group: group.is_some(), now: clock::now() }
    }

    /// Calls `visit` with at most `max_rows` partitions whose names begin with `prefix`. When sorting by name, lists
    /// only partitions whose names sort after the argument `after`.
    pub fn each(
        &self,
        sort: Sort,
        prefix: &str,
        after: &str,
        max_rows: usize,
        mut visit: impl FnMut(&ListedPartition<'_>),
    ) -> Result<()> {
        if max_rows == 0 || self.is_of_group && self.groups.is_empty() {
            return Ok(());
        }
        if sort == Sort::Name {
            self.by_name(prefix, after, max_rows, &mut visit)
        } else {
            self.first(sort, prefix, max_rows, &mut visit)
        }
    }

    /// Calls `visit` with the partitions that have these ids.
    pub fn these(&self, ids: &[PartitionId], mut visit: impl FnMut(&ListedPartition<'_>)) -> Result<()> {
        let found = ids.iter().filter_map(|&id| partition::by_id(self.tables, id));
        for partition in found.filter(|partition| partition.qid == self.queue.qid) {
            self.visit(&partition, &mut visit)?;
        }
        Ok(())
    }

    fn by_name(
        &self,
        prefix: &str,
        after: &str,
        max_rows: usize,
        visit: &mut dyn FnMut(&ListedPartition<'_>),
    ) -> Result<()> {
        let mut listed = 0;
        if let Some(partitions) = self.popped_by_name(after) {
            for partition in partitions.iter().filter(|partition| partition.name.starts_with(prefix)) {
                if listed == max_rows {
                    break;
                }
                listed += usize::from(self.visit(partition, visit)?);
            }
            return Ok(());
        }
        // Look up the partition whose name equals `prefix` separately, because `partition::by_name` excludes the name
        // at which it starts.
        let mut page = Vec::new();
        if after < prefix {
            page.extend(partition::find(self.tables, self.queue.qid, prefix));
        }
        let mut after = after.max(prefix).to_owned();
        loop {
            for partition in &page {
                if !partition.name.starts_with(prefix) {
                    return Ok(());
                }
                listed += usize::from(self.visit(partition, visit)?);
                if listed == max_rows {
                    return Ok(());
                }
            }
            page = partition::by_name(self.tables, self.queue.qid, &after, PAGE.min(max_rows));
            let Some(last) = page.last() else { return Ok(()) };
            after.clone_from(&last.name);
        }
    }

    /// Returns the partitions that the group has popped from, and whose names sort after the argument `after`. Returns
    /// `None` instead of a list if the group reads all partitions of the queue, or has read more than [`MAX_CURSORS`]
    /// partitions.
    fn popped_by_name(&self, after: &str) -> Option<Vec<Partition>> {
        let [group] = self.groups.as_slice() else { return None };
        if !self.is_of_group || group.registered {
            return None;
        }
        let pids = position::partitions_of(self.tables, group.gid, MAX_CURSORS)?;
        let mut partitions: Vec<Partition> =
            pids.into_iter().filter_map(|pid| partition::by_pid(self.tables, pid)).collect();
        partitions.retain(|partition| partition.name.as_str() > after);
        partitions.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        Some(partitions)
    }

    /// Sorts the partitions whose names begin with `prefix`, and calls `visit` with the first `max_rows` of them.
    fn first(
        &self,
        sort: Sort,
        prefix: &str,
        max_rows: usize,
        visit: &mut dyn FnMut(&ListedPartition<'_>),
    ) -> Result<()> {
        // Of the partitions read so far, this heap keeps the first `max_rows` in the requested sort order. The
        // partition that sorts last is at the top of the heap, and is removed when the heap is full.
        let mut first = BinaryHeap::new();
        let survey = self.survey(sort, prefix, max_rows);
        for partition in survey.active() {
            interrupts::check();
            if !partition.name.starts_with(prefix) {
                continue;
            }
            let mut stored = StoredRange::read(self.tables, partition.pid);
            let key = match sort {
                Sort::Lag => match self.progress(&partition, &stored)? {
                    Some(progress) => stored.oldest_unsettled_at(self.tables, &progress).map(SortKey::OldestUnsettled),
                    None => None,
                },
                _ => Some(SortKey::LastWrite(Reverse(stored.last_write_at))),
            };
            if let Some(key) = key {
                first.push((key, partition.pid));
                if first.len() > max_rows {
                    first.pop();
                }
            }
        }
        for (_, pid) in first.into_sorted_vec() {
            if let Some(partition) = partition::by_pid(self.tables, pid) {
                self.visit(&partition, visit)?;
            }
        }
        Ok(())
    }

    /// Returns a survey that leaves out none of the partitions that [`Self::first`] lists.
    fn survey(&self, sort: Sort, prefix: &str, max: usize) -> Survey<'t> {
        let (tables, qid) = (self.tables, self.queue.qid);
        let mut survey = match sort {
            Sort::Lag => idle::survey_work(tables, qid, &self.groups),
            _ => Survey::of(tables, qid),
        };
        let candidates = Candidates { tables, survey: &survey, qid, prefix, max };
        let listed = match sort {
            Sort::Lag if self.is_of_group || idle::are_read_by(&self.groups) => Vec::new(),
            Sort::Lag => candidates.oldest(ANY_TIME, |summary| summary.pid),
            _ => candidates.last_written(),
        };
        survey.also_visit(listed);
        survey
    }

    /// Returns the progress in a partition of the slowest consumer group in `self.groups`. Returns `None` if the list
    /// is restricted to one group, and that group does not read the partition.
    fn progress(&self, partition: &Partition, stored: &StoredRange) -> Result<Option<GroupProgress>> {
        let mut slowest = SlowestGroup::default();
        for group in &self.groups {
            match GroupProgress::read(self.tables, self.queue, group, partition, stored, self.now)? {
                Some(progress) => slowest.consider(group, progress),
                None if self.is_of_group => return Ok(None),
                None => {}
            }
        }
        Ok(Some(slowest.progress(stored)))
    }

    /// Calls `visit` with the details of one partition. Skips the partition and returns `false` if the list of
    /// partitions is restricted to a consumer group that does not read the partition.
    fn visit(&self, partition: &Partition, visit: &mut dyn FnMut(&ListedPartition<'_>)) -> Result<bool> {
        let mut stored = StoredRange::read(self.tables, partition.pid);
        let Some(progress) = self.progress(partition, &stored)? else { return Ok(false) };
        let oldest_unsettled_at = stored.oldest_unsettled_at(self.tables, &progress);
        let first = stored.first;
        let oldest_message_at = if first <= stored.last { stored.stored_at(self.tables, first) } else { None };
        visit(&ListedPartition {
            partition,
            stored: &stored,
            progress: &progress,
            oldest_message_at,
            oldest_unsettled_at,
        });
        Ok(true)
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SortKey {
    OldestUnsettled(Timestamp),
    LastWrite(Reverse<Option<Timestamp>>),
}
