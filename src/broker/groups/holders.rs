//! The one list of the groups for which `completedRetentionSeconds` waits. Retention obeys it, its report names it, and
//! [`super::idle`] watches it.
//!
//! | holder | keeps | with `groupIdleSeconds` |
//! | --- | --- | --- |
//! | a reader of the partition | what it has not settled, and the message that blocks its key | it is dropped |
//! | a group that pops other partitions by name | all since its start | its hold lapses |
//! | a group that has popped the queue's namespace or task, but is absent from the queue | all since then | its hold lapses |
//! | an absent group that has waited for the queue | all since then | it is forgotten |
//!
//! A hold that has **lapsed** keeps a message only for the idle time.
//! The group keeps its positions, and holds again from its next pop.

use crate::broker::groups::{activity, start};
use crate::broker::position::Consumer;
use crate::broker::position::progress::Readers;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::Subscription;
use crate::tables::groups::{early_loss, first_wait, group_activity};
use crate::tables::queues::queue::Queue;
use crate::tables::settle::passed_message;
use crate::tables::storage::partition::Partition;
use crate::tables::storage::segment::Head;
use queen_core::types::{GroupNo, Micros, Offset, Timestamp};

/// What one group keeps in a partition: the messages behind the offset `settled` that are dated at or after `since`.
pub struct Hold<'a> {
    pub name: &'a str,
    /// `None` if the group is absent from the queue.
    pub gid: Option<GroupNo>,
    pub settled: Offset,
    pub since: Timestamp,
}

impl Hold<'_> {
    pub fn keeps(&self, segment: &Head) -> bool {
        segment.end > self.settled && segment.created_at >= self.since
    }
}

/// The groups that hold a queue's messages without reading their partition, each with the time from which it does.
pub struct Holders<'a> {
    tables: &'a Tables,
    queue: &'a Queue,
    by_name: Vec<(&'a Subscription, Timestamp)>,
    absent: Vec<(String, Timestamp)>,
}

impl<'a> Holders<'a> {
    pub fn of(tables: &'a Tables, queue: &'a Queue, groups: &'a [Subscription]) -> Self {
        let mut holders = Self { tables, queue, by_name: Vec::new(), absent: Vec::new() };
        let limit = idle_limit(queue).filter(|_| !queue.setup.keeps_unused_holds).unwrap_or(Timestamp::MIN);
        for group in groups.iter().filter(|group| !group.registered) {
            let has_lapsed =
                may_lapse(queue, group) && group_activity::last(tables, group.gid).is_some_and(|at| at <= limit);
            holders.by_name.push((group, if has_lapsed { limit } else { Timestamp::MIN }));
        }
        for (name, since) in absent_groups(tables, queue) {
            // Any further pop of the namespace would have created the group here, but a wait would not.
            let is_waiting = first_wait::find(tables, queue.tenant, &queue.name, &name).is_some();
            holders.absent.push((name, if is_waiting { since } else { since.max(limit) }));
        }
        holders
    }

    /// Returns all holds on a partition, or `None` if nobody is sure to read it, so that no message counts as settled.
    pub fn in_partition<'h>(&'h self, partition: &'h Partition, readers: &Readers<'h>) -> Option<Vec<Hold<'h>>> {
        let of_group = |&(group, since): &(&'h Subscription, Timestamp)| {
            let consumer = Consumer { tables: self.tables, queue: self.queue, partition, group };
            // A redacted dead letter is replayed from its message, a rebuild needs the place, and a late failure its message.
            let held =
                consumer.held_place().into_iter().chain(passed_message::first_awaited(self.tables, consumer.ids()));
            let settled = held.fold(consumer.settled_upto(), |settled, place| settled.min(place - 1));
            Hold { name: &group.name, gid: Some(group.gid), settled, since }
        };
        let is_reader = |gid| readers.all.iter().any(|reader| reader.group.gid == gid);
        let reading = readers.all.iter().map(|reader| of_group(&(reader.group, Timestamp::MIN)));
        let by_name = self.by_name.iter().filter(|(group, _)| !is_reader(group.gid)).map(of_group);
        let absent = self.absent.iter().map(|(name, since)| Hold {
            name,
            gid: None,
            settled: Offset::BEFORE_FIRST,
            since: *since,
        });
        readers.is_certain.then(|| reading.chain(by_name).chain(absent).collect())
    }
}

/// Returns the groups that have asked for the queue, but do not exist in it, each with the time from which messages are for it.
pub fn absent_groups(tables: &Tables, queue: &Queue) -> Vec<(String, Timestamp)> {
    let with_start = |group: String| start::asked_since(tables, queue, &group).map(|since| (group, since));
    early_loss::absent_groups(queue).into_iter().filter_map(with_start).collect()
}

/// Returns the time after which a group must have been active, if the queue has `groupIdleSeconds`.
pub(super) fn idle_limit(queue: &Queue) -> Option<Timestamp> {
    let seconds = i64::from(queue.options.group_idle_seconds);
    (seconds > 0).then(|| clock::now() - Micros::from_seconds(seconds) - activity::max_lag(queue))
}

/// Returns whether the group holds partitions that it does not read, and only while it is active.
pub(super) fn may_lapse(queue: &Queue, group: &Subscription) -> bool {
    !group.registered && !group.paused && !queue.setup.keeps_unused_holds
}
