//! What a group gets and lacks that a subscriber creates.

use super::history::{self, History};
use super::the_group;
use crate::error::{ErrorKind, Result, error};
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::groups::{event_type, subscription};
use crate::tables::queues::queue::Queue;
use queen_core::events::{StartAt, Subscriber};
use std::collections::BTreeSet;

/// Services whose first starts lie within so many microseconds of the first event belong to one deployment.
const FIRST_DEPLOYMENT: i64 = 3_600_000_000;

/// A line for the subscriber's log.
pub enum Line {
    Info(String),
    Warning(String),
}

/// Ask before the group exists. Fails for a rebuild that refuses its gap.
pub fn of_subscriber(tables: &Tables, queue: &Queue, group: &str, subscriber: &Subscriber) -> Result<Option<Line>> {
    let History { stored, deleted } = History::of(tables, queue.qid);
    let subject = the_group(&queue.name, group);
    let mut facts = format!("{subject} is new, and starts with {stored} stored event(s)");
    if deleted > 0 {
        facts += &format!("; it lacks {deleted} that retention or erase has deleted");
    }
    let is_rebuild = subscriber.rebuild_of.is_some();
    Ok(Some(match subscriber.start {
        _ if stored + deleted == 0 => return Ok(None),
        Some(StartAt::Now) => Line::Info(format!("{subject} is new, and starts after {stored} stored event(s)")),
        None if is_rebuild && deleted > 0 => {
            let warning = format!(
                "{subject} cannot be a complete rebuild: retention or erase has deleted {deleted} event(s), and {stored} \
                 are stored. If those are enough, as after a new snapshot, set the subscriber's option start to \"oldest\""
            );
            if subscriber.refuse_gap {
                return Err(error(ErrorKind::InvalidOption, warning));
            }
            Line::Warning(warning)
        }
        None if !is_rebuild && looks_renamed(tables, queue, subscriber) => Line::Warning(format!(
            "{facts}. Another group has the same types: if this is its new name, the events are handled a second time, \
             even with once, so stop this subscriber and keep the old name. For a new service, set the option start"
        )),
        Some(StartAt::Oldest) | None => Line::Info(facts),
    }))
}

fn looks_renamed(tables: &Tables, queue: &Queue, subscriber: &Subscriber) -> bool {
    let types: BTreeSet<String> = subscriber.types().cloned().collect();
    subscription::of_queue(tables, queue.qid).iter().any(|other| event_type::of_group(tables, other.gid) == types)
        && history::has_message_before(tables, queue.qid, clock::now() - FIRST_DEPLOYMENT)
}
