//! What a group repeats, skips or lacks when a seek, a drop or an erasure changes its position.

use super::history::History;
use super::{marks, the_group};
use crate::broker::groups::seek::{Target, committed_after, visit_affected};
use crate::broker::position::progress::StoredRange;
use crate::broker::position::{Consumer, blocked};
use crate::broker::storage::survey::Survey;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::{self, BEGINNING, Subscription};
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition::Partition;

/// The predicted effect of a seek.
#[derive(Default)]
pub struct Effect {
    /// Number of partitions in which it would change which messages the group gets.
    pub partitions: i64,
    /// Number of messages that the group is done with, but would get again.
    pub again: i64,
    /// Number of messages that the group still has to process, but would skip.
    pub skipped: i64,
    /// How many of `again` are older than the group's marks.
    forgotten: i64,
    /// At least so many messages behind the target are deleted.
    deleted: i64,
    pub warnings: Vec<String>,
}

impl Effect {
    /// To get messages again is the purpose of a seek back, so that alone causes no warning.
    fn describe(&self, subject: &str) -> Vec<String> {
        let Effect { skipped, forgotten, deleted, .. } = *self;
        let warnings = [
            (skipped > 0).then(|| format!("{subject} skips {skipped} message(s) that it has not handled")),
            (forgotten > 0).then(|| marks::warning(subject, forgotten)),
            (deleted > 0).then(|| {
                format!("{subject} cannot go back that far: retention or erase has deleted at least {deleted} of the messages")
            }),
        ];
        warnings.into_iter().flatten().collect()
    }
}

/// Returns what a seek with the same arguments would do.
pub fn preview(tables: &Tables, queue: &Queue, group_name: &str, only: Option<&Partition>, target: Target) -> Effect {
    let group = subscription::find(tables, queue.qid, group_name);
    let mut effect = Effect::default();
    let marks_since = match target {
        Target::Time(time) => Some(marks::kept_since(tables, queue, group_name)).filter(|&since| time < since),
        Target::End => None,
    };
    let mut add = |partition: &Partition| {
        let stored = &StoredRange::read(tables, partition.pid);
        let upto = committed_after(tables, partition.pid, target, stored);
        let mut ahead = stored.last - upto;
        let old_upto =
            marks_since.map_or(upto, |since| committed_after(tables, partition.pid, Target::Time(since), stored));
        let mut old = old_upto - upto;
        let unsettled = match &group {
            Some(group) => {
                let consumer = Consumer { tables, queue, partition, group };
                let (progress, foreign) = (consumer.progress(clock::now()), consumer.foreign_replays());
                ahead -= foreign.count(upto + 1..=stored.last);
                if old > 0 {
                    old -= foreign.count(upto + 1..=old_upto);
                }
                // An unfinished replay comes in its place if that lies ahead, and otherwise at its own offset.
                let replay = progress.ordered.as_ref().and_then(|cursor| {
                    cursor.replay_at.map(|offset| if cursor.committed > upto { cursor.committed } else { offset })
                });
                ahead += i64::from(replay.is_some_and(|offset| offset > upto && foreign.contains(offset)));
                let received = progress.unsettled.iter().map(|delivery| (delivery.first, delivery.last));
                received
                    .chain([(progress.upto + 1, stored.last)])
                    .flat_map(|(first, last)| foreign.cut_out(first, last))
                    .chain(replay.map(|offset| (offset, offset)))
                    .collect()
            }
            None => vec![(stored.first, stored.last)],
        };
        let count = |from: i64, to: i64| {
            unsettled.iter().map(|&(first, last)| (last.min(to) - first.max(from) + 1).max(0)).sum::<i64>()
        };
        let (again, skipped) = (ahead - count(upto + 1, stored.last), count(stored.first, upto));
        effect.partitions += i64::from(again + skipped > 0);
        effect.again += again;
        effect.skipped += skipped;
        effect.forgotten += (old - count(upto + 1, old_upto)).max(0);
        // Deleted messages leave no times, so only the partition's age tells that they were behind the target.
        if matches!(target, Target::Time(time) if time <= partition.created_at) {
            effect.deleted += stored.first;
        }
    };
    if let Some(partition) = only {
        add(partition);
    } else {
        let mut survey = Survey::of(tables, queue.qid);
        visit_affected(&mut survey, group.as_ref(), target);
        survey.active().for_each(|partition| add(&partition));
        if group.is_none() {
            let idle = survey.idle_totals();
            effect.partitions += idle.partitions_with_messages;
            effect.skipped += idle.messages;
        } else if matches!(target, Target::Time(BEGINNING)) {
            effect.deleted = History::of(tables, queue.qid).deleted;
        }
    }
    if group.is_some() {
        effect.warnings = effect.describe(&the_group(&queue.name, group_name));
    }
    effect
}

/// A group that the seek creates has nothing to lose or to repeat.
pub fn of_seek(tables: &Tables, queue: &Queue, group: &str, only: Option<&Partition>, target: Target) -> Vec<String> {
    let exists = subscription::find(tables, queue.qid, group).is_some();
    if exists { preview(tables, queue, group, only, target).warnings } else { Vec::new() }
}

/// Returns a warning if a dropped group leaves work behind.
pub fn of_drop(tables: &Tables, queue: &Queue, group: &Subscription) -> Option<String> {
    let unhandled = preview(tables, queue, &group.name, None, Target::End).skipped;
    let blocked = match blocked::count_keys(tables, group.gid) {
        0 if unhandled == 0 => return None,
        0 => String::new(),
        keys => format!(", and the dead letters of {keys} blocked key(s)"),
    };
    Some(format!(
        "{} abandons {unhandled} message(s) that it has not handled{blocked}",
        the_group(&queue.name, &group.name)
    ))
}

/// Returns a warning if an erasure takes `unhandled` messages from a group.
pub fn of_erasure(queue: &Queue, group: &Subscription, unhandled: i64) -> Option<String> {
    (unhandled > 0).then(|| {
        format!(
            "{} loses {unhandled} message(s) that it has not handled; if one of them asks it to delete data, that data stays",
            the_group(&queue.name, &group.name)
        )
    })
}
