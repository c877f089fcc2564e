//! Chooses the partitions that a list of messages may have to read, and puts them in the order of their newest match.

use super::MessageFilter;
use crate::broker::inspect::idle_partitions;
use crate::broker::inspect::status::{MessageStatus, decides_status};
use crate::broker::storage::survey::Survey;
use crate::error::Result;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::partition;
use queen_core::types::{PartitionNo, QueueNo, TenantId, Timestamp};
use std::collections::HashMap;

pub struct ListedQueue {
    pub queue: Queue,
    pub groups: Vec<Subscription>,
}

pub struct Candidates<'t> {
    tables: &'t Tables,
    filter: &'t MessageFilter<'t>,
    /// By qid.
    pub queues: HashMap<QueueNo, ListedQueue>,
    /// Time and pid of the first segment to list, of each partition for which no summary tells that. Ascending.
    visited: Vec<(Timestamp, PartitionNo)>,
    /// Of the queues whose idle partitions can have matches.
    surveys: Vec<Survey<'t>>,
}

impl<'t> Candidates<'t> {
    pub fn find(tables: &'t Tables, tenant: TenantId, filter: &'t MessageFilter<'t>) -> Result<Self> {
        let queues = match filter.queue {
            Some(name) => queue::find(tables, tenant, name)?.into_iter().collect(),
            None => queue::of_tenant(tables, tenant)?,
        };
        let mut pids_by_queue: HashMap<QueueNo, Vec<PartitionNo>> = HashMap::new();
        for partition in filter.partition_ids.iter().flatten().filter_map(|&id| partition::by_id(tables, id)) {
            if filter.partition.is_none_or(|name| partition.name == name) {
                pids_by_queue.entry(partition.qid).or_default().push(partition.pid);
            }
        }
        let mut candidates = Self { tables, filter, queues: HashMap::new(), visited: Vec::new(), surveys: Vec::new() };
        for queue in queues {
            let selected = pids_by_queue.remove(&queue.qid);
            if filter.partition_ids.is_some() && selected.is_none() {
                continue;
            }
            let groups = subscription::one_per_name(tables, queue.qid);
            match (selected, filter.partition) {
                (Some(pids), _) => candidates.visit(pids),
                (None, Some(name)) => candidates.visit(partition::find(tables, queue.qid, name).map(|one| one.pid)),
                (None, None) => candidates.add_queue(queue.qid, &groups),
            }
            candidates.queues.insert(queue.qid, ListedQueue { queue, groups });
        }
        candidates.visited.sort_unstable();
        Ok(candidates)
    }

    /// Returns time and pid of each partition's first segment to list, in descending order.
    pub fn newest_first(&self) -> impl Iterator<Item = (Timestamp, PartitionNo)> {
        let mut visited = self.visited.iter().rev().copied().peekable();
        let mut idle = idle_partitions::newest_first(&self.surveys, self.filter.upper_bound())
            .take_while(|summary| summary.newest_at >= self.filter.from)
            .map(|summary| (summary.newest_at, summary.pid))
            .peekable();
        std::iter::from_fn(move || if idle.peek() > visited.peek() { idle.next() } else { visited.next() })
    }

    fn visit(&mut self, pids: impl IntoIterator<Item = PartitionNo>) {
        for pid in pids {
            let segment = self.filter.last_segment(self.tables, pid, Timestamp::MAX);
            self.visited.extend(segment.map(|segment| (segment.created_at, pid)));
        }
    }

    fn add_queue(&mut self, qid: QueueNo, groups: &[Subscription]) {
        let mut survey = Survey::of(self.tables, qid);
        let needs_idle = survey.has_summaries() && !self.try_narrow_by_status(&mut survey, qid, groups);
        self.visit(survey.active().map(|partition| partition.pid));
        if needs_idle {
            // A partition that was last written above the bound can have older messages below it.
            self.visit(survey.idle_spanning(self.filter.upper_bound()));
            self.surveys.push(survey);
        }
    }

    /// Makes the survey visit each partition that can have the wanted status. Returns `false` if any idle one can.
    fn try_narrow_by_status(&self, survey: &mut Survey<'_>, qid: QueueNo, groups: &[Subscription]) -> bool {
        let tables = self.tables;
        match self.filter.status {
            None => return false,
            Some(MessageStatus::Completed) => return groups.is_empty(),
            Some(MessageStatus::Processing) => groups.iter().for_each(|group| survey.also_visit_unsettled(group)),
            Some(MessageStatus::Pending) => {
                // No hint leads to the backlog of a group that pops only by name, or that is being created.
                let has_hints = |group: &Subscription| {
                    group.registered && subscription::by_gid(tables, group.gid).is_some_and(|stored| stored.registered)
                };
                let decides = decides_status(groups);
                let deciding = || groups.iter().filter(|group| decides(group));
                if groups.is_empty() || !deciding().all(has_hints) {
                    return false;
                }
                deciding().for_each(|group| survey.also_visit_unsettled(group));
            }
            Some(MessageStatus::DeadLetter) => {
                // These are of all queues, so give up where visiting this queue's partitions is cheaper.
                let mut ids = dead_letter::partition_ids(tables);
                let affordable = ids.by_ref().take(survey.idle_totals().partitions as usize);
                let partitions = affordable.filter_map(|id| partition::by_id(tables, id));
                let pids: Vec<PartitionNo> = partitions.filter(|one| one.qid == qid).map(|one| one.pid).collect();
                if ids.next().is_some() {
                    return false;
                }
                survey.also_visit(pids);
            }
        }
        true
    }
}
