//! What a group gets and lacks that a subscriber or a worker creates.

use super::history::{self, History};
use super::{moves, the_group};
use crate::broker::groups::seek::Target;
use crate::error::{ErrorKind, Result, error};
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::group_replay;
use crate::tables::groups::{event_type, subscription};
use crate::tables::queues::queue::Queue;
use queen_core::events::{StartAt, Subscriber};
use queen_core::names::cut;
use queen_core::types::Micros;
use std::collections::BTreeSet;

/// Services whose first starts lie within this time of the first event belong to one deployment.
const FIRST_DEPLOYMENT: Micros = Micros::from_hours(1);

/// A line for the log of that process.
pub enum Line {
    Info(String),
    Warning(String),
}

/// Returns a warning if a group that exists before its first subscriber does not stand at that subscriber's `start`.
pub fn of_prepared(tables: &Tables, queue: &Queue, group: &str, start: StartAt) -> Option<String> {
    let seek = |target| moves::preview(tables, queue, group, None, target);
    let (verb, events) = match start {
        StartAt::Now => ("gets", seek(Target::End).skipped),
        StartAt::Oldest => ("is past", seek(Target::Time(subscription::BEGINNING)).again),
    };
    (events > 0).then(|| {
        format!(
            "{} existed before its first subscriber, so the option start does not apply: it {verb} {events} stored \
             event(s). Only queen.seek moves an existing group",
            the_group(&queue.name, group)
        )
    })
}

/// Ask before the group exists. Fails for a rebuild that refuses its gap.
pub fn of_subscriber(tables: &Tables, queue: &Queue, group: &str, subscriber: &Subscriber) -> Result<Option<Line>> {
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
        Some(StartAt::Now) => Line::Info(format!("{subject} is new, and starts after {stored} stored event(s)")),
        None if is_rebuild && deleted > 0 => {
            let warning = format!(
                "{subject} cannot be a complete rebuild: retention has deleted {deleted} event(s), and {stored} \
                 are stored. If those are enough, as after a new snapshot, set the subscriber's option start to \"oldest\" \
                 (libraries from 0.6 on)"
            );
            if subscriber.refuse_gap {
                return Err(error(ErrorKind::InvalidOption, warning));
            }
            Line::Warning(warning)
        }
        None if !is_rebuild && looks_renamed(tables, queue, subscriber) => Line::Warning(format!(
            "{facts}. Another group has the same types: if this is its new name, the events are handled a second time, \
             even with once, so stop this subscriber, drop the new group, and keep the old name. \
             For a new service, set the option start (libraries from 0.6 on)"
        )),
        Some(StartAt::Oldest) | None => Line::Info(facts),
    }))
}

/// Says nothing if the group exists, or if no other group is past a stored job.
pub fn of_worker(tables: &Tables, queue: &Queue, group: &str) -> Option<Line> {
    let others = subscription::one_per_name(tables, queue.qid);
    if others.is_empty() || others.iter().any(|other| other.name == group) {
        return None;
    }
    let stored = History::of(tables, queue.qid).stored;
    // Subscribers and workers do not replace each other.
    let mut candidates = others.iter().filter(|other| !other.has_options_with(|own| own.is_of_subscriber()));
    let (other, finished) = candidates.find_map(|other| {
        let finished = stored - moves::preview(tables, queue, &other.name, None, Target::End).skipped;
        (finished > 0).then(|| (cut(&other.name, 64), finished))
    })?;
    let line = format!(
        "{} is new, and starts with {stored} stored job(s), of which the group \"{other}\" is done with {finished}. If this \
         is its new name, those run a second time, even with once, so stop this worker, drop the new group, and keep \
         the old name",
        the_group(&queue.name, group)
    );
    Some(if is_established(tables, queue) { Line::Warning(line) } else { Line::Info(line) })
}

fn is_established(tables: &Tables, queue: &Queue) -> bool {
    history::has_message_before(tables, queue.qid, clock::now() - FIRST_DEPLOYMENT)
}

fn looks_renamed(tables: &Tables, queue: &Queue, subscriber: &Subscriber) -> bool {
    let types: BTreeSet<String> = subscriber.types().cloned().collect();
    subscription::of_queue(tables, queue.qid).iter().any(|other| event_type::of_group(tables, other.gid) == types)
        && is_established(tables, queue)
}
