//! Leads from an id that a push has returned to the message that does the job now: through duplicates, replaced timers,
//! replays and repairs. Every call that takes the id of a job follows [`Job::successor`].

use super::lookout::Lookout;
use crate::broker::rights;
use crate::error::Result;
use crate::pg::process::interrupts;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::substitute::Substitutes;
use crate::tables::groups::subscription::{self, QUEUE_MODE};
use crate::tables::outcomes::message_fate::{self, Event};
use crate::tables::produce::job_alias;
use crate::tables::queues::queue;
use crate::tables::storage::segment;
use queen_core::types::{MessageId, PartitionNo, TenantId};

#[derive(Clone)]
pub struct Job {
    pub tenant: TenantId,
    pub queue: String,
    pub message_id: MessageId,
    /// `None` if the caller has named none, or if the queue of a replay lacks that group.
    pub group: Option<String>,
}

/// Where the id of a replayed message leads if its group has since been moved past it, or has begun behind it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum AfterSkip {
    Stay,
    FollowReplay,
}

impl Job {
    pub fn new(tenant: TenantId, queue: &str, message_id: MessageId, group: Option<&str>) -> Self {
        Self { tenant, queue: queue.to_owned(), message_id, group: group.map(str::to_owned) }
    }

    /// Returns the named group, or else all groups of the queue.
    pub fn groups(&self, tables: &Tables) -> Result<Vec<String>> {
        let (None, Some(queue)) = (&self.group, queue::find(tables, self.tenant, &self.queue)?) else {
            return Ok(self.group.iter().cloned().collect());
        };
        Ok(subscription::one_per_name(tables, queue.qid).into_iter().map(|group| group.name).collect())
    }

    /// Returns the named group, the queue's only one, or else the default group.
    pub fn one_group(&self, tables: &Tables) -> Result<String> {
        Ok(<[String; 1]>::try_from(self.groups(tables)?).map_or_else(|_| QUEUE_MODE.to_owned(), |[only]| only))
    }

    /// Returns the id of the replay that the group has got in the message's place. The audit log has it only for the group that has failed.
    fn substitute(&self, tables: &Tables) -> Result<Option<MessageId>> {
        let Some(queue) = queue::find(tables, self.tenant, &self.queue)? else { return Ok(None) };
        let name = self.one_group(tables)?;
        if !subscription::find(tables, queue.qid, &name)
            .is_some_and(|ref group| Substitutes { tables, group, pid: PartitionNo::NONE }.may_exist())
        {
            return Ok(None);
        }
        let found = Lookout::new(tables, queue).visit(self.message_id, Some(&name), |partition, place, readers, _| {
            let Some(replay) = readers.first().and_then(|reader| place.substitute(reader)) else { return Ok(None) };
            let Some(stored) = segment::holding(tables, partition.pid, replay.offset) else { return Ok(None) };
            Ok(Some(stored.frame(replay.offset)?.as_frame().id))
        });
        Ok(found?.flatten())
    }

    /// Returns the message that has taken over from this one, which is missing or settled. `asked` is the caller's group.
    pub fn successor(&self, tables: &Tables, asked: Option<&str>, after_skip: AfterSkip) -> Result<Option<Job>> {
        let (tenant, group) = (self.tenant, self.group.as_deref());
        if let Some(alias) = job_alias::find(tables, tenant, self.message_id).filter(|alias| alias.queue == self.queue)
        {
            return Ok(Some(Job { message_id: alias.leads_to, ..self.clone() }));
        }
        if let Some(message_id) = self.substitute(tables)? {
            return Ok(Some(Job { message_id, ..self.clone() }));
        }
        let Some(Event::Replayed { to_queue, as_message }) =
            message_fate::last_event(tenant, &self.queue, group, self.message_id)
        else {
            return Ok(None);
        };
        // After a seek, the message itself may have ended in another way. A flow keeps its death if a new group only begins behind it.
        if let Some(queue) = queue::find(tables, tenant, &self.queue)?
            && let Some(outcome) =
                Lookout::new(tables, queue).stage(self.message_id, group)?.and_then(|stage| stage.outcome())
            && !outcome.is_death()
            && (after_skip == AfterSkip::Stay || outcome.shows_handling())
        {
            return Ok(None);
        }
        let there = queue::find(tables, tenant, &to_queue)?;
        let exists =
            |name: &&str| there.as_ref().is_some_and(|queue| subscription::find(tables, queue.qid, name).is_some());
        Ok(Some(Job::new(
            tenant,
            &to_queue,
            as_message,
            if to_queue == self.queue { group } else { asked.filter(exists) },
        )))
    }
}

/// Calls `visit` for a job, and for each successor while `may_go_on` accepts the answer. Returns the last answer. The step to a
/// successor comes after the visit, so a job that moves on meanwhile is not missed.
pub fn resolve<T>(
    tables: &Tables,
    asked: &Job,
    after_skip: AfterSkip,
    mut visit: impl FnMut(&Job) -> Result<T>,
    may_go_on: impl Fn(&T) -> bool,
) -> Result<T> {
    let mut job = asked.clone();
    loop {
        rights::require_by_id("message", rights::READ, &job.queue, job.group.as_deref())?;
        let answer = visit(&job)?;
        match may_go_on(&answer)
            .then(|| job.successor(tables, asked.group.as_deref(), after_skip))
            .transpose()?
            .flatten()
        {
            Some(successor) => job = successor,
            None => return Ok(answer),
        }
        interrupts::check();
    }
}
