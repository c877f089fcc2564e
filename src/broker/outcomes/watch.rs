//! Stores the outcomes of [watched jobs](watched_job) before retention, a seek or a drop deletes their evidence.
//! Wakes their flows, because these calls can end a job during its retry pause.

use super::kept;
use super::lookout::{Lookout, places, rest_of_pause};
use crate::broker::position;
use crate::pg::process::interrupts;
use crate::pg::process::memory_context::TemporaryContext;
use crate::pg::rows::table::Tables;
use crate::pg::values::row::IfLocked;
use crate::tables::flows::watched_job::{self, Watched};
use crate::tables::flows::{flow_member, flow_wait};
use crate::tables::groups::subscription::Subscription;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition::Partition;
use crate::tables::storage::segment;
use queen_core::jobs::lifecycle::{Loss, Stage};
use queen_core::jobs::outcome::Outcome;
use queen_core::types::{MessageId, Micros, Offset};
use std::collections::BTreeSet;

/// Number of rows that are in memory at once.
const PAGE: usize = 1000;

impl<'a> Lookout<'a> {
    /// Returns `None` unless the queue has watched jobs, or members that a flow keeps.
    pub fn if_needed(tables: &'a Tables, queue: &Queue) -> Option<Self> {
        (watched_job::any_in(tables, queue.tenant, &queue.name)
            || flow_member::any_in(tables, queue.tenant, &queue.name))
        .then(|| Lookout::new(tables, queue.clone()))
    }

    /// Stores the outcomes of the watched jobs in the segment that retention deletes next. Returns `false` if another
    /// transaction has locked one of them, so that the segment must stay for now.
    pub fn before_deletion(&mut self, partition: &Partition, base: Offset, if_unfinished: Outcome) -> bool {
        let tables = self.tables;
        let Some(Ok(places)) = segment::holding(tables, partition.pid, base).as_ref().map(places) else { return true };
        let mut ids: Vec<MessageId> = places.keys().copied().collect();
        ids.sort_unstable();
        self.segment = Some((partition.clone(), places));
        let of_run = |run: &[MessageId]| {
            watched_job::of_queue(tables, self.queue.tenant, &self.queue.name, run[0]..=run[run.len() - 1], usize::MAX)
        };
        let jobs: Vec<_> =
            ids.chunk_by(|a, b| a.next() == *b).flat_map(of_run).filter(|(_, job)| job.outcome.is_none()).collect();
        if !jobs.iter().all(|&(tid, _)| watched_job::try_lock(tables, tid)) {
            return false;
        }
        flow_wait::wake_each(tables, jobs.iter().map(|(_, job)| job.watcher));
        for (tid, job) in jobs {
            let stage = self.stage(job.message_id, job.group.as_deref()).ok().flatten();
            let outcome = stage.and_then(|stage| stage.outcome()).or(Some(if_unfinished));
            watched_job::update(tables, tid, &Watched { outcome, ..job });
        }
        let (tenant, queue) = (self.queue.tenant, &self.queue.name);
        let of_run =
            |run: &[MessageId]| flow_member::of_queue(tables, tenant, queue, run[0]..=run[run.len() - 1], usize::MAX);
        let listed: BTreeSet<MessageId> =
            ids.chunk_by(|a, b| a.next() == *b).flat_map(of_run).map(|(_, one)| one.message_id).collect();
        listed.into_iter().for_each(|message_id| kept::before_deletion(self, message_id, if_unfinished));
        true
    }

    fn is_paused(&mut self, job: &Watched) -> bool {
        let rest = self.visit(job.message_id, job.group.as_deref(), |_, place, readers, _| {
            Ok(rest_of_pause(readers, place.offset))
        });
        matches!(rest, Ok(Some(rest)) if rest > Micros::ZERO)
    }
}

/// Stores the outcomes of the members of flows that have ended, before a group is moved. A job whose acknowledgment is
/// still open either stays completed, or is delivered again. A schedule's run that is repeated gets its new outcome.
pub fn before_seek(queue: &Queue, group: &str) {
    keep(queue, |job| job.watcher != watched_job::SCHEDULES, None, IfLocked::Wait);
    kept::before_seek(queue, group);
}

/// Like [`before_seek`], for all watched jobs, before `groups` of the `queues` are dropped. Waits for their open acknowledgments.
/// `if_locked` is for the jobs whose outcome another transaction is storing.
pub fn before_group_drop(tables: &Tables, queues: &[Queue], groups: &[Subscription], if_locked: IfLocked) {
    if queues.iter().any(|queue| Lookout::if_needed(tables, queue).is_some()) {
        position::lock_all(tables, groups);
        for queue in queues {
            keep(queue, |_| true, None, if_locked);
            for group in groups.iter().filter(|group| group.qid == queue.qid) {
                kept::before_drop(queue, &group.name, Loss::Position);
            }
        }
    }
}

/// Like [`before_group_drop`], for a whole queue. A missing message would not tell that a duplicate was cancelled.
pub fn before_queue_drop(tables: &Tables, queue: &Queue) {
    if let Some(lookout) = Lookout::if_needed(tables, queue) {
        position::lock_all(tables, &lookout.groups);
        keep(queue, |_| true, Some(Outcome::Cancelled), IfLocked::Wait);
        lookout.groups.iter().for_each(|group| kept::before_drop(queue, &group.name, Loss::Queue));
    }
}

/// Like [`before_seek`], for all watched jobs.
pub fn before_erasure(queue: &Queue) {
    keep(queue, |_| true, None, IfLocked::Wait);
}

fn keep(queue: &Queue, is_wanted: fn(&Watched) -> bool, if_unfinished: Option<Outcome>, if_locked: IfLocked) {
    let (mut from, memory) = (Some(MessageId::NIL), TemporaryContext::new());
    while let Some(first) = from {
        from = memory.run(|| {
            let tables = Tables::default();
            let page = watched_job::of_queue(&tables, queue.tenant, &queue.name, first..=MessageId::MAX, PAGE);
            let next = page.last()?.1.message_id.plus(1);
            let mut lookout = Lookout::new(&tables, queue.clone());
            let mut woken = Vec::new();
            for (tid, job) in page.into_iter().filter(|(_, job)| job.outcome.is_none() && is_wanted(job)) {
                let outcome = match lookout.stage(job.message_id, job.group.as_deref()) {
                    Ok(Some(Stage::Ended(ending))) => Some(ending.outcome),
                    Ok(Some(_)) if job.is_duplicate => if_unfinished,
                    _ => None,
                };
                if outcome.is_some() || lookout.is_paused(&job) {
                    woken.push(job.watcher);
                }
                if outcome.is_some() && (matches!(if_locked, IfLocked::Wait) || watched_job::try_lock(&tables, tid)) {
                    watched_job::update(&tables, tid, &Watched { outcome, ..job });
                }
            }
            flow_wait::wake_each(&tables, woken);
            next
        });
        interrupts::check();
    }
}
