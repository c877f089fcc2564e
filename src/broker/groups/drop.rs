//! Drops consumer groups, on request or because they have not popped for a long time.

use crate::broker::consume::delivery_hints;
use crate::broker::position;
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
    let removed = position::remove_all(tables, groups);
    for group in groups {
        delivery_hints::remove_of_group(group.gid);
        // Wake the dropped group's waiting consumers, so that they pop again and thereby recreate the group.
        transaction::wake_consumers(group.qid);
        if remains == Remains::Nothing {
            subscription::remove(tables, group);
        } else {
            delivery_hints::sweep(tables, group);
        }
        transaction::require_durable();
    }
    removed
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
    match cursor::lock_unless(tables, group.gid, pid, IfLocked::Skip, |_| false) {
        LockedCursor::Held(mut cursor) if cursor.hinted_at().is_none() => {
            cursor.not_before = Some(clock::now());
            cursor::replace(tables, &cursor);
            // Wake the waiting pops of this group at commit, because they find no messages in the partition while this
            // transaction locks the group's cursor.
            transaction::wake_consumers(group.qid);
        }
        _ => {}
    }
}

/// Returns whether the group may have popped by partition name since the time `since`. Locks the group's cursors.
fn has_popped(tables: &Tables, group: &Subscription, since: i64) -> bool {
    let has_popped_in_parallel = |pid| {
        // A group that consumes a partition in parallel and always pops by partition name is never dropped as idle,
        // because no row records when it last popped from that partition.
        !group.registered
            || parallel_cursor::committed(tables, group.gid, pid).is_some_and(|received| {
                received.may_get_back()
                    || delivery::first_due_after(tables, group.gid, pid, since).is_some()
                    || segment::at_or_before(tables, pid, received.upto).is_some_and(|head| head.created_at > since)
            })
    };
    if parallel_cursor::of_group(tables, group.gid).into_iter().any(has_popped_in_parallel) {
        return true;
    }
    cursor::of_group(tables, group.gid).into_iter().any(|pid| {
        match cursor::lock_unless(tables, group.gid, pid, IfLocked::Skip, |_| false) {
            LockedCursor::Busy => true,
            LockedCursor::Missing(_) => false,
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
