//! Searches all partitions for a transaction id or message id, the likeliest ones first, until a deadline.

use crate::broker::inspect::idle_partitions::{self, LATEST};
use crate::broker::storage::find_message;
use crate::broker::storage::survey::Survey;
use crate::error::Result;
use crate::pg::rows::table::Tables;
use crate::tables::storage::partition::{self, Partition};
use crate::tables::storage::transaction_id;
use queen_core::id::{self, PartitionTag};
use queen_core::segment::transaction_hash;
use queen_core::types::{MessageId, Offset, PartitionId, PartitionNo, QueueNo, Timestamp};
use std::collections::BTreeSet;
use std::time::Instant;

/// Reading a page of the index of transaction ids takes about as long as searching this many partitions.
const PARTITIONS_PER_INDEX_PAGE: i64 = 2;

pub struct IdSearch<'a> {
    pub tables: &'a Tables,
    pub qids: BTreeSet<QueueNo>,
    /// A message matches if it has one of these.
    pub ids: &'a [&'a str],
    pub max_rows: usize,
    pub deadline: Instant,
}

/// The newest matches so far.
#[derive(Default)]
pub struct Matches {
    /// Time, partition id and offset.
    newest: BTreeSet<(Timestamp, PartitionId, Offset)>,
    pub has_timed_out: bool,
}

impl Matches {
    /// Returns partition ids and offsets, newest first.
    pub fn addresses(&self) -> Vec<(PartitionId, Offset)> {
        self.newest.iter().rev().map(|&(_, partition_id, offset)| (partition_id, offset)).collect()
    }
}

impl IdSearch<'_> {
    pub fn run(&self) -> Result<Matches> {
        let mut matches = Matches::default();
        // Go on after a match, because a handler may have passed the message's id on as a transaction id.
        self.search_by_tag(&mut matches)?;
        let mut surveys = Vec::new();
        for &qid in &self.qids {
            let survey = Survey::of(self.tables, qid);
            self.search_active(qid, &survey, &mut matches)?;
            if matches.has_timed_out {
                return Ok(matches);
            }
            if survey.has_summaries() {
                surveys.push(survey);
            }
        }
        if self.prefers_index(&surveys) {
            self.search_index(&mut matches)?;
        } else {
            self.search_idle(&surveys, &mut matches)?;
        }
        Ok(matches)
    }

    fn message_ids(&self) -> impl Iterator<Item = MessageId> {
        self.ids.iter().filter_map(|text| id::parse_canonical(text)).filter(|&id| id::unix_micros(id).is_some())
    }

    fn search_by_tag(&self, matches: &mut Matches) -> Result<()> {
        for message_id in self.message_ids().filter(|&id| PartitionTag::of(id).is_some()) {
            for &qid in &self.qids {
                if self.has_time(matches)
                    && let Some((partition, _)) = find_message::in_queue(self.tables, qid, message_id)?
                {
                    self.search_partition(&partition, matches)?;
                }
            }
        }
        Ok(())
    }

    /// Begins with the newest partitions, because after a restore all are active, and the time may not suffice.
    fn search_active(&self, qid: QueueNo, survey: &Survey<'_>, matches: &mut Matches) -> Result<()> {
        let mut searched_from = PartitionNo::MAX;
        while let Some(partition) =
            partition::before(self.tables, qid, searched_from).filter(|partition| survey.is_active(partition.pid))
        {
            if !self.has_time(matches) {
                return Ok(());
            }
            self.search_partition(&partition, matches)?;
            searched_from = partition.pid;
        }
        for partition in survey.active().take_while(|partition| partition.pid < searched_from) {
            if !self.has_time(matches) {
                break;
            }
            self.search_partition(&partition, matches)?;
        }
        Ok(())
    }

    /// Returns whether the index of transaction ids leads to all remaining matches, and faster than the partitions do.
    fn prefers_index(&self, surveys: &[Survey<'_>]) -> bool {
        let idle: i64 = surveys.iter().map(|survey| survey.idle_totals().partitions_with_messages).sum();
        idle > 0
            && self.message_ids().all(|id| PartitionTag::of(id).is_some())
            && transaction_id::index_pages() * PARTITIONS_PER_INDEX_PAGE <= idle
    }

    fn search_index(&self, matches: &mut Matches) -> Result<()> {
        let hashes: Vec<u64> = self.ids.iter().map(|id| transaction_hash(id)).collect();
        for pids in transaction_id::partitions_with(self.tables, &hashes) {
            if !self.has_time(matches) {
                break;
            }
            for pid in pids.into_iter().rev() {
                if self.has_time(matches) {
                    self.search_pid(pid, matches)?;
                }
            }
        }
        Ok(())
    }

    fn search_idle(&self, surveys: &[Survey<'_>], matches: &mut Matches) -> Result<()> {
        for summary in idle_partitions::newest_first(surveys, LATEST) {
            let has_enough_newer = matches.newest.len() == self.max_rows
                && matches.newest.first().is_none_or(|&(oldest, ..)| oldest > summary.newest_at);
            if has_enough_newer || !self.has_time(matches) {
                break;
            }
            self.search_pid(summary.pid, matches)?;
        }
        Ok(())
    }

    fn search_pid(&self, pid: PartitionNo, matches: &mut Matches) -> Result<()> {
        match partition::by_pid(self.tables, pid) {
            Some(partition) if self.qids.contains(&partition.qid) => self.search_partition(&partition, matches),
            _ => Ok(()),
        }
    }

    fn search_partition(&self, partition: &Partition, matches: &mut Matches) -> Result<()> {
        for id in self.ids {
            for found in find_message::find_by_any_id(self.tables, partition.pid, id)? {
                matches.newest.insert((found.created_at, partition.id, found.offset));
                if matches.newest.len() > self.max_rows {
                    matches.newest.pop_first();
                }
            }
        }
        Ok(())
    }

    /// Call it only if work is left, because it notes a timeout in `matches`.
    fn has_time(&self, matches: &mut Matches) -> bool {
        matches.has_timed_out = Instant::now() >= self.deadline;
        !matches.has_timed_out
    }
}
