//! What a group gets and lacks that a subscriber or a worker creates.

use super::history::{self, History};
use super::{moves, the_group};
use crate::broker::groups::target::Target;
use crate::broker::position::progress::StoredRange;
use crate::broker::position::{Consumer, Position};
use crate::broker::rights;
use crate::broker::storage::survey::Survey;
use crate::error::{ErrorKind, Result, error};
use crate::pg::process::{clock, interrupts};
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::group_replay;
use crate::tables::groups::event_type;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::outcomes::outcome;
use crate::tables::queues::queue::Queue;
use queen_core::events::Subscriber;
use queen_core::jobs::job_queue::{Settings, StartAt};
use queen_core::jobs::outcome::Outcome;
use queen_core::names::cut;
use queen_core::types::{Micros, PartitionNo};
use std::collections::BTreeSet;

/// Services whose first starts lie within this time of the first event belong to one deployment.
const FIRST_DEPLOYMENT: Micros = Micros::from_hours(1);

/// Fails if a group that exists before its first subscriber does not stand at that subscriber's `start`.
pub fn of_prepared(tables: &Tables, queue: &Queue, group: &str, subscriber: &Subscriber) -> Result<()> {
    let seek = |target| moves::preview(tables, queue, group, None, target);
    let (verb, events) = match subscriber.start {
        Some(StartAt::Now) => ("gets", seek(Target::End).skipped),
        Some(StartAt::Oldest) => ("is past", seek(Target::Time(subscription::BEGINNING)).again),
        None => return Ok(()),
    };
    if events == 0 {
        return Ok(());
    }
    let problem = format!(
        "{} existed before its first subscriber, so the option start does not apply: it {verb} {events} stored \
         event(s). Remove that option to continue where the group is. To move the group, call queen.seek first",
        the_group(&queue.name, group)
    );
    Err(error(ErrorKind::InvalidOption, problem))
}

/// Returns a line for the subscriber's log. Ask before the group exists.
/// Without `start`, refuses an incomplete rebuild, and a group that seems renamed.
pub fn of_subscriber(tables: &Tables, queue: &Queue, group: &str, subscriber: &Subscriber) -> Result<Option<String>> {
    let History { stored, deleted } = History::of(tables, queue.qid);
    let stored = (stored - group_replay::count_for_others(tables, queue.qid, group)).max(0);
    let subject = the_group(&queue.name, group);
    let mut facts = format!("{subject} is new, and starts with {stored} stored event(s)");
    if deleted > 0 {
        facts += &format!("; it lacks {deleted} that retention has deleted");
    }
    let is_rebuild = subscriber.rebuild_of.is_some();
    Ok(Some(match subscriber.start {
        _ if stored + deleted == 0 => return Ok(None),
        Some(StartAt::Now) => format!("{subject} is new, and starts after {stored} stored event(s)"),
        None if is_rebuild && deleted > 0 => {
            let problem = format!(
                "{subject} cannot be a complete rebuild: retention has deleted {deleted} event(s), and {stored} \
                 are stored. If those are enough, as after a new snapshot, set the subscriber's option start to \"oldest\""
            );
            return Err(error(ErrorKind::InvalidOption, problem));
        }
        None if !is_rebuild && looks_renamed(tables, queue, subscriber) => {
            let problem = format!(
                "{subject} is new, and would start with {stored} stored event(s). Another group has the same types: if this \
                 is its new name, keep the old name, or the events are handled a second time, even with once. For a new \
                 service, set the subscriber's option start to \"oldest\" or \"now\""
            );
            return Err(error(ErrorKind::InvalidOption, problem));
        }
        Some(StartAt::Oldest) | None => facts,
    }))
}

fn looks_renamed(tables: &Tables, queue: &Queue, subscriber: &Subscriber) -> bool {
    let types: BTreeSet<String> = subscriber.types().cloned().collect();
    subscription::of_queue(tables, queue.qid).iter().any(|other| event_type::of_group(tables, other.gid) == types)
        && history::has_message_before(tables, queue.qid, clock::now() - FIRST_DEPLOYMENT)
}

/// Fails if the worker has no `start`, its group is missing, and another group has run a stored job. A caller that has
/// turned `refuseGap` off gets a warning instead.
pub fn of_worker(tables: &Tables, queue: &Queue, group: &str, settings: &Settings) -> Result<Option<String>> {
    let others = subscription::one_per_name(tables, queue.qid);
    if settings.start.is_some() || others.is_empty() || others.iter().any(|other| other.name == group) {
        return Ok(None);
    }
    let stored = History::of(tables, queue.qid).stored;
    // Subscribers and workers do not replace each other.
    let mut candidates = others.iter().filter(|other| !other.has_options_with(|own| own.is_of_subscriber()));
    let Some((other, finished)) = candidates.find_map(|other| {
        let finished = stored - moves::preview(tables, queue, &other.name, None, Target::End).skipped;
        (finished > 0 && has_run_a_job(tables, queue, other)).then_some((&other.name, finished))
    }) else {
        return Ok(None);
    };
    let other = match rights::may_know_group(&queue.name, other) {
        true => format!("the group \"{}\"", cut(other, 64)),
        false => "a group of another service".to_owned(),
    };
    let problem = format!(
        "{} is new, and would start with {stored} stored job(s), of which {other} is done with {finished}. If this is its \
         new name, keep the old name, or those run a second time, even with once. For a second service, set the worker's \
         option start to \"oldest\" to run all stored jobs, or to \"now\" to skip them",
        the_group(&queue.name, group)
    );
    if settings.refuse_gap == Some(false) { Ok(Some(problem)) } else { Err(error(ErrorKind::InvalidOption, problem)) }
}

/// Like [`of_worker`], for a worker whose first pop would create its group, which then begins with the oldest job.
pub fn of_undeclared_worker(tables: &Tables, queue: &Queue, group: &str, settings: &Settings) -> Result<()> {
    if settings.start == Some(StartAt::Now)
        && subscription::find(tables, queue.qid, group).is_none()
        && History::of(tables, queue.qid).stored > 0
    {
        let problem = format!(
            "{} is new, and can only start \"now\" if the worker may set up its queue. Declare the worker once with a login \
             that has the permission declare, or the role queen_admin",
            the_group(&queue.name, group)
        );
        return Err(error(ErrorKind::InvalidOption, problem));
    }
    if settings.refuse_gap == Some(true) {
        of_worker(tables, queue, group, settings)?;
    }
    Ok(())
}

/// A group is also past the jobs that it began behind, or that a seek or a cancel has taken from it.
fn has_run_a_job(tables: &Tables, queue: &Queue, group: &Subscription) -> bool {
    let mut survey = Survey::of(tables, queue.qid);
    survey.also_visit_after(PartitionNo::NONE);
    survey.active().any(|partition| has_run_a_job_in(&Consumer { tables, queue, partition: &partition, group }))
}

fn has_run_a_job_in(consumer: &Consumer<'_>) -> bool {
    interrupts::check();
    if matches!(consumer.position(), Position::Unread) {
        return false;
    }
    let (tables, (gid, pid)) = (consumer.tables, consumer.ids());
    let (stored, progress) = (StoredRange::read(tables, pid), consumer.progress(clock::now()));
    let mut offset = progress.upto.min(stored.last);
    while offset >= stored.first {
        interrupts::check();
        let unsettled = progress.unsettled.iter().find(|range| range.contains(offset));
        offset = match (unsettled, outcome::holding(tables, gid, pid, offset)) {
            (Some(range), _) => range.first - 1,
            (None, Some((first, ending))) if ending.outcome != Outcome::Dead => first - 1,
            // A completion leaves no row.
            (None, _) => return true,
        };
    }
    false
}
