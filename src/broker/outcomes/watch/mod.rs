//! Finds out how far [watched jobs](watched_job) are, and keeps their outcome when its evidence is deleted.

mod former;

use super::judge::{Judge, Place};
use crate::broker::position::progress::{Readers, State};
use crate::broker::position::{self, Consumer};
use crate::broker::storage::find_message;
use crate::error::Result;
use crate::pg::process::clock;
use crate::pg::process::memory_context::TemporaryContext;
use crate::pg::rows::table::Tables;
use crate::pg::values::row::IfLocked;
use crate::tables::flow_member;
use crate::tables::job_value::{self, Kind};
use crate::tables::kept_outcome::{self, KeptOutcome};
use crate::tables::partition::Partition;
use crate::tables::queue::{self, Queue};
use crate::tables::segment::{self, Stored};
use crate::tables::subscription::{self, Subscription};
use crate::tables::watched_job::{self, Watched};
use queen_core::jobs::outcome::Outcome;
use std::collections::{BTreeSet, HashMap};

/// Number of rows that are in memory at once.
const PAGE: usize = 1000;

/// How far a stored message is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    Ended(Outcome),
    Waiting,
    Running,
}

/// Looks at many messages of one queue, within a short time.
pub struct Lookout<'a> {
    tables: &'a Tables,
    queue: Queue,
    groups: Vec<Subscription>,
    judge: Judge,
    /// The segment of the last message, which mostly has the next one too.
    segment: Option<(Partition, HashMap<u128, Place>)>,
}

fn places(stored: &Stored) -> Result<HashMap<u128, Place>> {
    let parsed = stored.parse()?;
    let place = |i: usize| Place { offset: stored.base + i as i64, stored_at: stored.created_at };
    Ok((0..parsed.len()).filter_map(|i| Some((parsed.id(i)?, place(i)))).collect())
}

impl<'a> Lookout<'a> {
    pub fn new(tables: &'a Tables, queue: Queue) -> Self {
        let groups = subscription::of_queue(tables, queue.qid);
        Lookout { tables, queue, groups, judge: Judge::default(), segment: None }
    }

    /// Returns `None` unless the queue has watched jobs, or members that a flow keeps.
    pub fn if_needed(tables: &'a Tables, queue: &Queue) -> Option<Self> {
        let first = watched_job::of_queue(tables, queue.tenant, &queue.name, 0..=u128::MAX, 1);
        let listed = || flow_member::of_queue(tables, queue.tenant, &queue.name, 0..=u128::MAX, 1);
        (!first.is_empty() || !listed().is_empty()).then(|| Lookout::new(tables, queue.clone()))
    }

    /// Returns `None` if the queue does not have the message. Without `group`, all groups count that read it.
    pub fn fate(&mut self, message_id: u128, group: Option<&str>) -> Result<Option<Fate>> {
        self.visit(message_id, group, |_, place, readers, judge| {
            let (mut unfinished, mut worst) = (None, None);
            for reader in readers {
                match reader.delivery_state_of(place.offset) {
                    State::Settled => worst = worst.max(Some(judge.ending(reader, place)?.rank())),
                    State::Unsettled(delivery) if delivery.is_leased(clock::now()) => unfinished = Some(Fate::Running),
                    State::Unsettled(_) | State::Unreceived => unfinished = unfinished.or(Some(Fate::Waiting)),
                }
            }
            Ok(unfinished.or(worst.map(|(_, outcome)| Fate::Ended(outcome))).unwrap_or(Fate::Waiting))
        })
    }

    /// Calls `visit` with a message's place, and the groups that count for [`Self::fate`].
    pub fn visit<T>(
        &mut self,
        message_id: u128,
        group: Option<&str>,
        visit: impl FnOnce(&Partition, Place, &[Consumer<'_>], &mut Judge) -> Result<T>,
    ) -> Result<Option<T>> {
        let (tables, queue) = (self.tables, &self.queue);
        if !self.segment.as_ref().is_some_and(|(_, places)| places.contains_key(&message_id))
            && let Some((partition, offset)) = find_message::in_queue(tables, queue.qid, message_id)?
            && let Some(stored) = segment::holding(tables, partition.pid, offset)
        {
            self.segment = Some((partition, places(&stored)?));
        }
        let Some((partition, places)) = &self.segment else { return Ok(None) };
        let Some(&place) = places.get(&message_id) else { return Ok(None) };
        let mut judge = std::mem::take(&mut self.judge);
        let answer = self.with_readers(partition, group, |readers| visit(partition, place, readers, &mut judge));
        self.judge = judge;
        answer.map(Some)
    }

    pub fn with_readers<T>(
        &self,
        partition: &Partition,
        group: Option<&str>,
        visit: impl FnOnce(&[Consumer<'_>]) -> T,
    ) -> T {
        let (tables, queue) = (self.tables, &self.queue);
        match &group.map(|name| subscription::find(tables, queue.qid, name)) {
            Some(named) => visit(named.as_ref().map(|group| Consumer { tables, queue, partition, group }).as_slice()),
            None => {
                let readers = Readers::of(tables, queue, partition, &self.groups);
                visit(if readers.is_certain { &readers.all } else { &[] })
            }
        }
    }

    /// Stores the outcomes of the watched jobs in the segment that retention deletes next. Returns `false` if another
    /// transaction has locked one of them, so that the segment must stay for now.
    pub fn before_deletion(&mut self, partition: &Partition, base: i64, if_unfinished: Outcome) -> bool {
        let tables = self.tables;
        let Some(Ok(places)) = segment::holding(tables, partition.pid, base).as_ref().map(places) else { return true };
        let mut ids: Vec<u128> = places.keys().copied().collect();
        ids.sort_unstable();
        self.segment = Some((partition.clone(), places));
        let of_run = |run: &[u128]| {
            watched_job::of_queue(tables, self.queue.tenant, &self.queue.name, run[0]..=run[run.len() - 1], usize::MAX)
        };
        let jobs: Vec<_> =
            ids.chunk_by(|a, b| a + 1 == *b).flat_map(of_run).filter(|(_, job)| job.outcome.is_none()).collect();
        if !jobs.iter().all(|&(tid, _)| watched_job::try_lock(tables, tid)) {
            return false;
        }
        for (tid, job) in jobs {
            let outcome = self.outcome(&job).or(Some(if_unfinished));
            watched_job::update(tables, tid, &Watched { outcome, ..job });
        }
        let (tenant, queue) = (self.queue.tenant, &self.queue.name);
        let of_run =
            |run: &[u128]| flow_member::of_queue(tables, tenant, queue, run[0]..=run[run.len() - 1], usize::MAX);
        let listed: BTreeSet<u128> =
            ids.chunk_by(|a, b| a + 1 == *b).flat_map(of_run).map(|(_, one)| one.message_id).collect();
        listed.into_iter().for_each(|message_id| self.keep_results(message_id, if_unfinished));
        true
    }

    fn keep_results(&mut self, message_id: u128, if_unfinished: Outcome) {
        // A damaged message has nothing to keep.
        _ = self.visit(message_id, None, |partition, place, readers, judge| {
            for reader in readers {
                let is_settled = matches!(reader.delivery_state_of(place.offset), State::Settled);
                let ending = if is_settled { judge.ending(reader, place)? } else { if_unfinished.into() };
                let result =
                    job_value::find(reader.tables, reader.ids(), place.offset, Kind::Result).filter(|_| is_settled);
                let kept = KeptOutcome { group: reader.group.name.clone(), ending, result, is_former: false };
                kept_outcome::insert(reader.tables, reader.queue, &partition.name, message_id, kept);
            }
            Ok(())
        });
    }

    fn outcome(&mut self, job: &Watched) -> Option<Outcome> {
        match self.fate(job.message_id, job.group.as_deref()) {
            Ok(Some(Fate::Ended(outcome))) => Some(outcome),
            _ => None,
        }
    }
}

/// The lookouts for jobs of several queues of a tenant.
pub struct Lookouts<'a> {
    pub tables: &'a Tables,
    by_name: HashMap<String, Option<Lookout<'a>>>,
}

impl<'a> Lookouts<'a> {
    pub fn new(tables: &'a Tables) -> Self {
        Lookouts { tables, by_name: HashMap::new() }
    }

    pub fn of(&mut self, tenant: u128, name: &str) -> Result<Option<&mut Lookout<'a>>> {
        if !self.by_name.contains_key(name) {
            let lookout = queue::find(self.tables, tenant, name)?.map(|queue| Lookout::new(self.tables, queue));
            self.by_name.insert(name.to_owned(), lookout);
        }
        Ok(self.by_name.get_mut(name).and_then(Option::as_mut))
    }

    /// A damaged job waits, and stops no other.
    pub fn fate(&mut self, job: &Watched) -> Option<Fate> {
        let fate = self
            .of(job.tenant, &job.queue)
            .transpose()?
            .and_then(|lookout| lookout.fate(job.message_id, job.group.as_deref()));
        fate.unwrap_or(Some(Fate::Waiting))
    }

    /// Like [`Lookout::visit`]. Returns `None` for a damaged job, too.
    pub fn visit<T>(
        &mut self,
        job: &Watched,
        visit: impl FnOnce(&Partition, Place, &[Consumer<'_>]) -> Option<T>,
    ) -> Option<T> {
        let lookout = self.of(job.tenant, &job.queue).ok()??;
        lookout
            .visit(job.message_id, job.group.as_deref(), |partition, place, readers, _| {
                Ok(visit(partition, place, readers))
            })
            .ok()??
    }
}

/// Stores the outcomes of the members of flows that have ended, before a group is moved. A job whose acknowledgment is
/// still open either stays completed, or is delivered again. A schedule's run that is repeated gets its new outcome.
pub fn before_seek(queue: &Queue, group: &str) {
    keep(queue, |job| job.watcher != watched_job::SCHEDULES, None, IfLocked::Wait);
    former::keep_endings(queue, &[group]);
}

/// Like [`before_seek`], for all watched jobs, before `groups` of the `queues` are dropped. Waits for their open acknowledgments.
/// `if_locked` is for the jobs whose outcome another transaction is storing.
pub fn before_group_drop(tables: &Tables, queues: &[Queue], groups: &[Subscription], if_locked: IfLocked) {
    if queues.iter().any(|queue| Lookout::if_needed(tables, queue).is_some()) {
        position::lock_all(tables, groups);
        for queue in queues {
            keep(queue, |_| true, None, if_locked);
            let names = groups.iter().filter(|group| group.qid == queue.qid).map(|group| &*group.name);
            former::keep_endings(queue, &Vec::from_iter(names));
        }
    }
}

/// Like [`before_group_drop`], for a whole queue. A missing message would not tell that a duplicate was cancelled.
pub fn before_queue_drop(tables: &Tables, queue: &Queue) {
    if let Some(lookout) = Lookout::if_needed(tables, queue) {
        position::lock_all(tables, &lookout.groups);
        keep(queue, |_| true, Some(Outcome::Cancelled), IfLocked::Wait);
        former::keep_endings(queue, &Vec::from_iter(lookout.groups.iter().map(|group| &*group.name)));
    }
}

/// Like [`before_seek`], for all watched jobs.
pub fn before_erasure(queue: &Queue) {
    keep(queue, |_| true, None, IfLocked::Wait);
}

fn keep(queue: &Queue, is_wanted: fn(&Watched) -> bool, if_unfinished: Option<Outcome>, if_locked: IfLocked) {
    let (mut from, memory) = (Some(0), TemporaryContext::new());
    while let Some(first) = from {
        from = memory.run(|| {
            let tables = Tables::default();
            let page = watched_job::of_queue(&tables, queue.tenant, &queue.name, first..=u128::MAX, PAGE);
            let next = page.last()?.1.message_id.checked_add(1);
            let mut lookout = Lookout::new(&tables, queue.clone());
            for (tid, job) in page.into_iter().filter(|(_, job)| job.outcome.is_none() && is_wanted(job)) {
                let outcome = match lookout.fate(job.message_id, job.group.as_deref()) {
                    Ok(Some(Fate::Ended(outcome))) => Some(outcome),
                    Ok(Some(_)) if job.is_duplicate => if_unfinished,
                    _ => None,
                };
                if outcome.is_some() && (matches!(if_locked, IfLocked::Wait) || watched_job::try_lock(&tables, tid)) {
                    watched_job::update(&tables, tid, &Watched { outcome, ..job });
                }
            }
            next
        });
        pgrx::check_for_interrupts!();
    }
}
