//! Drops consumer groups, on request or because they have not popped for a long time.

use crate::broker::consume::delivery_hints;
use crate::broker::position::progress::ReceivedMessages;
use crate::error::Result;
use crate::pg::index_scan::Visibility;
use crate::pg::row::IfLocked;
use crate::pg::table::Tables;
use crate::pg::{clock, transaction};
use crate::tables::cursor::{self, Cursor, LockedCursor};
use crate::tables::delivery_hint::Hint;
use crate::tables::queue::{self, Queue};
use crate::tables::subscription::{self, QUEUE_MODE, Subscription};
use crate::tables::{delivery, delivery_hint, dlq_event, parallel_cursor, segment};

/// The part of a consumer group that is kept when the group is dropped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Remains {
    Nothing,
    /// The subscription is kept, so that the group reads the queue again from where it first started.
    Subscription,
}

/// Drops the groups with this name in all queues, or only in one queue.
pub fn drop_group(
    tables: &Tables,
    tenant: u128,
    group_name: &str,
    only_queue: Option<&str>,
    remains: Remains,
) -> Result<i64> {
    let mut groups = Vec::new();
    for queue in queue::of_tenant(tables, tenant)? {
        let is_other = only_queue.is_some_and(|name| name != queue.name);
        // Skip queues in which the group does not exist, without locking anything there.
        if is_other || subscription::find(tables, queue.qid, group_name).is_none() {
            continue;
        }
        subscription::lock_group(queue.qid, group_name);
        let Some(group) = subscription::find(tables, queue.qid, group_name) else { continue };
        let detail = serde_json::json!({
            "consumerGroup": group_name, "subscriptionDeleted": remains == Remains::Nothing,
        });
        dlq_event::note("group_dropped", None, Some(&queue.name), &detail);
        groups.push(group);
    }
    Ok(drop_locked(tables, &groups, remains))
}

/// Deletes the cursors, leases and other delivery state of `groups`, which have the same name but belong to different
/// queues. The caller has called [`subscription::lock_group`] for each group.
fn drop_locked(tables: &Tables, groups: &[Subscription], remains: Remains) -> i64 {
    // To avoid deadlocks with acknowledgments, lock the rows of the table `cursor` before those of `parallel_cursor`.
    let removed = remove_cursors(tables, groups) + remove_parallel_cursors(tables, groups);
    for group in groups {
        delivery_hints::remove_of_group(group.gid);
        // Wake the dropped group's waiting consumers, so that they pop again and thereby recreate the group.
        transaction::wake_consumers(group.qid);
        if remains == Remains::Nothing {
            subscription::remove(tables, group);
        } else if group.registered {
            delivery_hints::sweep_for_restarted_group(tables, group.gid);
        }
        transaction::require_durable();
    }
    removed
}

/// Deletes the cursors of these consumer groups, and returns their number. Locks a group's cursor before deleting it,
/// because another transaction may be updating it. Repeats until the groups have no cursor left, because concurrent
/// pops may create new ones.
fn remove_cursors(tables: &Tables, groups: &[Subscription]) -> i64 {
    let mut removed = 0;
    loop {
        let mut cursors: Vec<(i64, i64)> = Vec::new();
        for group in groups {
            cursors.extend(cursor::of_group(tables, group.gid).into_iter().map(|pid| (pid, group.gid)));
        }
        if cursors.is_empty() {
            return removed;
        }
        cursors.sort_unstable();
        for (pid, gid) in cursors {
            match cursor::lock_newest(tables, gid, pid, IfLocked::Wait) {
                LockedCursor::Held(cursor) => {
                    cursor::remove(tables, &cursor);
                    removed += 1;
                }
                LockedCursor::Missing => cursor::cancel_creation(gid, pid),
                LockedCursor::Busy => {}
            }
        }
    }
}

/// Deletes the progress and leases of `groups` in partitions that are consumed in parallel, and returns the number of
/// deleted cursors. To avoid deadlocks, locks the groups' cursors in order of group name and numeric partition id.
pub fn remove_parallel_cursors(tables: &Tables, groups: &[Subscription]) -> i64 {
    let mut cursors = Vec::new();
    for group in groups {
        cursors
            .extend(parallel_cursor::of_group(tables, group.gid).into_iter().map(|pid| (&group.name, pid, group.gid)));
    }
    cursors.sort_unstable();
    for &(_, pid, gid) in &cursors {
        parallel_cursor::lock_alone(tables, gid, pid);
        delivery::remove_all(tables, gid, pid);
        parallel_cursor::remove(tables, gid, pid);
    }
    cursors.len() as i64
}

/// Drops the groups of a queue that have waiting messages, but have not popped for `groupIdleSeconds`. Skips groups
/// that other transactions have locked.
pub fn drop_idle(tables: &Tables, queue: &Queue) {
    let seconds = queue.options.group_idle_seconds;
    if seconds == 0 {
        return;
    }
    let since = clock::now() - i64::from(seconds) * 1_000_000;
    for group in subscription::of_queue(tables, queue.qid) {
        if group.paused || group.name == QUEUE_MODE || !has_waiting_messages(tables, &group, since) {
            continue;
        }
        if !subscription::try_lock_group(queue.qid, &group.name) || has_popped(tables, &group, since) {
            continue;
        }
        let Some(group) = subscription::by_gid(tables, group.gid).filter(|group| !group.paused) else { continue };
        let detail = serde_json::json!({
            "consumerGroup": group.name, "subscriptionDeleted": true, "idleSeconds": seconds,
        });
        dlq_event::note_own(queue.tenant, "group_dropped", &queue.name, &detail);
        drop_locked(tables, &[group], Remains::Nothing);
    }
}

/// Returns whether messages have been waiting for the group since the time `since`. The result may be outdated, because
/// this function reads the group's cursors without locking them.
fn has_waiting_messages(tables: &Tables, group: &Subscription, since: i64) -> bool {
    if group.registered {
        // A group is idle if it has a long overdue delivery hint (a row that tells it to pop), because pops replace
        // hints that are a second old. A partition that is consumed in parallel can have a delivery hint but no waiting
        // messages, so also check that a message has really waited since the time `since`.
        return delivery_hint::due_since(tables, group.gid, since).into_iter().any(|Hint { pid, .. }| {
            let Some(newest) = parallel_cursor::newest(tables, group.gid, pid) else { return true };
            let next = newest.received.upto.max(segment::trimmed(tables, pid)) + 1;
            segment::at_or_before(tables, pid, next).is_some_and(|head| head.end >= next && head.created_at <= since)
                || delivery::earliest(tables, group.gid, pid).is_some_and(|due_at| due_at <= since)
        });
    }
    cursor::of_group(tables, group.gid).into_iter().any(|pid| {
        cursor::newest(tables, group.gid, pid).filter(|cursor| is_behind(tables, cursor)).is_some_and(|cursor| {
            if cursor.hinted_at().is_none() {
                note_waiting_messages(tables, group, pid);
            }
            cursor.hinted_at().is_some_and(|time| time <= since)
        })
    })
}

fn is_behind(tables: &Tables, cursor: &Cursor) -> bool {
    segment::tail(tables, cursor.pid, Visibility::CommittedNow).offset > cursor.committed
}

/// Stores the current time in the group's cursor, so that [`drop_idle`] can tell how long messages have been waiting.
/// The time at which maintenance first found messages waiting for a group ("idle since") is stored in the cursor's
/// column `not_before`, because every pop and acknowledgment clears this column. Only groups that always pop by
/// partition name need an "idle since" timestamp, because for other groups the table `ready` shows how long messages
/// have waited.
fn note_waiting_messages(tables: &Tables, group: &Subscription, pid: i64) {
    match cursor::lock_newest(tables, group.gid, pid, IfLocked::Skip) {
        LockedCursor::Held(mut cursor) if cursor.hinted_at().is_none() => {
            cursor.not_before = Some(clock::now());
            cursor::replace(tables, &cursor);
            // Wake the waiting pops of this group at commit, because they find no messages in the partition while this
            // transaction locks the group's cursor.
            transaction::wake_consumers(group.qid);
        }
        LockedCursor::Held(_) | LockedCursor::Busy => {}
        LockedCursor::Missing => cursor::cancel_creation(group.gid, pid),
    }
}

/// Returns whether the group may have popped by partition name since the time `since`. Locks the group's cursors.
fn has_popped(tables: &Tables, group: &Subscription, since: i64) -> bool {
    let has_popped_in_parallel = |pid| {
        // A group that consumes a partition in parallel and always pops by partition name is never dropped as idle,
        // because no row records when it last popped from that partition.
        !group.registered
            || ReceivedMessages::read(tables, group.gid, pid).is_some_and(|received| {
                received.unsettled.iter().any(|delivery| delivery.due_at > since)
                    || segment::at_or_before(tables, pid, received.upto).is_some_and(|head| head.created_at > since)
            })
    };
    if parallel_cursor::of_group(tables, group.gid).into_iter().any(has_popped_in_parallel) {
        return true;
    }
    cursor::of_group(tables, group.gid).into_iter().any(|pid| {
        match cursor::lock_newest(tables, group.gid, pid, IfLocked::Skip) {
            LockedCursor::Busy => true,
            LockedCursor::Missing => {
                cursor::cancel_creation(group.gid, pid);
                false
            }
            LockedCursor::Held(cursor) => match cursor.hinted_at() {
                Some(time) => time > since,
                // The group's cursor has no "idle since" timestamp, so a pop or acknowledgment may have just cleared
                // it, and the group must not be dropped as idle.
                None if !group.registered && is_behind(tables, &cursor) => true,
                None => {
                    segment::at_or_before(tables, pid, cursor.committed).is_some_and(|head| head.created_at > since)
                }
            },
        }
    })
}
