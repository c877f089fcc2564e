//! Moves consumer groups to another position in a queue.

use crate::broker::consume::delivery_hints;
use crate::broker::groups::subscribe;
use crate::broker::inspect::depth::each_partition;
use crate::broker::position::progress::start_of;
use crate::broker::position::progress::{ReceivedMessages, StoredRange};
use crate::error::Result;
use crate::pg::row::IfLocked;
use crate::pg::table::Tables;
use crate::pg::timestamp::iso;
use crate::pg::{clock, transaction};
use crate::tables::cursor::{self, Cursor, LockedCursor};
use crate::tables::partition::{self, Partition};
use crate::tables::queue::{self, Queue};
use crate::tables::subscription::{self, NewSubscription, Start, Subscription};
use crate::tables::{delivery, dlq_event, parallel_cursor, segment};
use queen_core::ack::DeliveryCounts;

/// Number of partitions that one query reads.
const PAGE: usize = 256;

#[derive(Clone, Copy)]
pub enum Target {
    End,
    Time(i64),
}

/// Moves a consumer group to another position in all partitions of the queue, or in one if the argument `only` is set.
/// In each affected partition, ends the group's leases, and resets its counts of delivery attempts and failures.
/// Creates the group if it does not exist. To avoid deadlocks, locks the group's cursors in the order of the
/// partitions' primary keys, but leaves partitions that consumers process in parallel until last.
///
/// Returns the number of partitions in which the group was moved.
pub fn seek(tables: &Tables, queue: &Queue, group_name: &str, only: Option<&Partition>, target: Target) -> i64 {
    let start = match target {
        Target::End => Start::New,
        Target::Time(i64::MIN) => Start::All,
        Target::Time(time) => Start::At(time),
    };
    let new = NewSubscription { registered: only.is_none(), start, conflation: false };
    let group = subscribe::for_seek(tables, queue, group_name, new);
    let pids = only.map_or_else(|| committed_partitions(tables, queue, &group), |partition| vec![partition.pid]);
    move_cursors(tables, &group, &pids, target);
    let moved = pids.len() as i64;
    let to = match target {
        Target::End => "end".to_owned(),
        Target::Time(time) => time_text(time),
    };
    let partition = only.map(|partition| partition.name.as_str());
    let detail =
        serde_json::json!({"consumerGroup": group_name, "to": to, "partition": partition, "partitions": moved});
    dlq_event::note("group_repositioned", None, Some(&queue.name), &detail);
    transaction::require_durable();
    transaction::wake_consumers(queue.qid);
    moved
}

/// Returns the sorted primary keys of the queue's partitions whose creation has committed. For each partition that an
/// open transaction is creating, adds a delivery hint, which tells the group's pops to look for messages in it.
fn committed_partitions(tables: &Tables, queue: &Queue, group: &Subscription) -> Vec<i64> {
    let (mut pids, mut after) = (Vec::new(), 0);
    loop {
        let page = partition::after_with_uncommitted(tables, queue.qid, after, PAGE);
        let Some((last, _)) = page.last() else { return pids };
        after = last.pid;
        for (partition, uncommitted) in &page {
            if !uncommitted {
                pids.push(partition.pid);
            } else if group.registered {
                delivery_hints::add_for_new_partition(tables, group.gid, partition.pid);
            }
        }
    }
}

/// The predicted effect of a [`seek`].
#[derive(Default)]
pub struct Effect {
    /// Number of partitions in which [`seek`] would change which messages the group gets.
    pub partitions: i64,
    /// Number of messages that the group is done with, but would get again after [`seek`].
    pub again: i64,
    /// Number of messages that the group still has to process, but would skip after [`seek`].
    pub skipped: i64,
}

/// Returns what a call of [`seek`] with the same arguments would do.
pub fn preview(
    tables: &Tables,
    queue: &Queue,
    group_name: &str,
    only: Option<&Partition>,
    target: Target,
) -> Result<Effect> {
    let group = subscription::find(tables, queue.qid, group_name);
    let mut effect = Effect::default();
    let mut add = |partition: &Partition, stored: &StoredRange| {
        let upto = committed_after(tables, partition.pid, target, stored);
        let unsettled = match &group {
            Some(group) => unsettled(tables, group, partition, stored)?,
            None => vec![(stored.first, stored.last)],
        };
        let count = |from: i64, to: i64| {
            unsettled.iter().map(|&(first, last)| (last.min(to) - first.max(from) + 1).max(0)).sum::<i64>()
        };
        let (again, skipped) = (stored.last - upto - count(upto + 1, stored.last), count(stored.first, upto));
        effect.partitions += i64::from(again + skipped > 0);
        effect.again += again;
        effect.skipped += skipped;
        Ok(())
    };
    match only {
        Some(partition) => add(partition, &StoredRange::read(tables, partition.pid))?,
        None => each_partition(tables, queue, |partition, stored| add(partition, stored))?,
    }
    Ok(effect)
}

/// Returns the first and the last offset of each range of messages that the group still has to process.
fn unsettled(
    tables: &Tables,
    group: &Subscription,
    partition: &Partition,
    stored: &StoredRange,
) -> Result<Vec<(i64, i64)>> {
    if let Some(received) = ReceivedMessages::read(tables, group.gid, partition.pid) {
        let mut ranges = vec![(received.upto + 1, stored.last)];
        ranges.extend(received.unsettled.iter().map(|delivery| (delivery.first, delivery.last)));
        return Ok(ranges);
    }
    let committed = match cursor::newest(tables, group.gid, partition.pid) {
        Some(cursor) => cursor.committed,
        None => start_of(tables, group, partition)?,
    };
    Ok(vec![(committed + 1, stored.last)])
}

/// Returns the offset after which the group continues to read if [`seek`] moves it to `target`.
fn committed_after(tables: &Tables, pid: i64, target: Target, stored: &StoredRange) -> i64 {
    let (trimmed, end) = (stored.first - 1, stored.last);
    match target {
        Target::End => end,
        Target::Time(time) => segment::first_since(tables, pid, time).map_or(end, |base| base - 1).max(trimmed),
    }
}

fn move_cursors(tables: &Tables, group: &Subscription, pids: &[i64], target: Target) {
    let mut parallel = Vec::new();
    for &pid in pids {
        // Lock the group's cursor first, because a concurrent pop may be switching the partition from ordered to
        // parallel consumption.
        let locked = cursor::lock_newest(tables, group.gid, pid, IfLocked::Wait);
        if parallel_cursor::newest(tables, group.gid, pid).is_some() {
            if let LockedCursor::Missing = locked {
                cursor::cancel_creation(group.gid, pid);
            }
            parallel.push(pid);
        } else if let LockedCursor::Held(cursor) = locked {
            move_ordered(tables, group, &cursor, target);
        } else {
            move_ordered(tables, group, &Cursor::initial(group.gid, pid, -1), target);
        }
    }
    for pid in parallel {
        move_parallel(tables, group, pid, target);
    }
}

fn move_parallel(tables: &Tables, group: &Subscription, pid: i64, target: Target) {
    parallel_cursor::lock_alone(tables, group.gid, pid);
    if parallel_cursor::newest(tables, group.gid, pid).is_none() {
        // The group's first parallel pop was rolled back, perhaps together with the option that allowed it.
        return move_cursors(tables, group, &[pid], target);
    }
    delivery::remove_all(tables, group.gid, pid);
    let stored = StoredRange::read(tables, pid);
    let committed = committed_after(tables, pid, target, &stored);
    parallel_cursor::replace_all(tables, group.gid, pid, committed);
    if group.registered && stored.last > committed {
        delivery_hints::add_for_returned(tables, group.gid, pid, clock::now());
    }
}

fn move_ordered(tables: &Tables, group: &Subscription, before: &Cursor, target: Target) {
    let mut after = before.clone();
    after.committed = committed_after(tables, before.pid, target, &StoredRange::read(tables, before.pid));
    after.lease = None;
    after.retries = 0;
    after.failing_since = None;
    after.not_before = None;
    after.deliveries = DeliveryCounts::default();
    cursor::replace(tables, &after);
    if group.registered {
        delivery_hints::move_to_cursor(tables, before.hinted_at(), &after);
    }
}

/// Calls [`set_start`] for the group in every queue of the tenant. Returns the number of queues to which the group is
/// subscribed.
pub fn set_start_in_all_queues(tables: &Tables, tenant: u128, group_name: &str, start_at: i64) -> Result<i64> {
    let mut changed = 0;
    for queue in queue::of_tenant(tables, tenant)? {
        // Skip queues to which the group is not subscribed, because changing the time from which the group gets
        // messages takes a lock for each queue.
        if subscription::find(tables, queue.qid, group_name).is_some() {
            changed += i64::from(set_start(tables, &queue, group_name, start_at));
        }
    }
    Ok(changed)
}

/// Sets a group's start position in a queue, which applies to the partitions that the group has not read yet.
fn set_start(tables: &Tables, queue: &Queue, group_name: &str, start_at: i64) -> bool {
    subscription::lock_group(queue.qid, group_name);
    let Some(group) = subscription::find(tables, queue.qid, group_name) else { return false };
    if !subscription::set_start(tables, group.gid, start_at) {
        return false;
    }
    if group.registered {
        delivery_hints::sweep_for_new_start(tables, group.gid);
    }
    let detail = serde_json::json!({"consumerGroup": group_name, "startAt": time_text(start_at)});
    dlq_event::note("subscription_changed", None, Some(&queue.name), &detail);
    transaction::require_durable();
    transaction::wake_consumers(queue.qid);
    true
}

fn time_text(time: i64) -> String {
    match time {
        i64::MIN => "-infinity".to_owned(),
        i64::MAX => "infinity".to_owned(),
        time => iso(time),
    }
}
