//! Drops consumer groups that have not been [active](activity) for `groupIdleSeconds`, although messages waited.

use crate::broker::groups::drop::{Remains, drop_locked};
use crate::broker::groups::{activity, start};
use crate::broker::outcomes::watch;
use crate::broker::position::progress::{GroupProgress, StoredRange};
use crate::broker::storage::delivery_hints::due_at;
use crate::error::Result;
use crate::pg::commit::advisory_lock::{Resource, lock, unlock};
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::pg::values::row::IfLocked;
use crate::tables::queue::Queue;
use crate::tables::subscription::{self, QUEUE_MODE, Subscription};
use crate::tables::{dlq_event, first_wait, group_activity, partition};

/// Drops the idle groups of a queue. Skips groups that other transactions use or have locked.
pub fn drop_idle(tables: &Tables, queue: &Queue) -> Result<()> {
    let seconds = queue.options.group_idle_seconds;
    if seconds == 0 {
        return Ok(());
    }
    let since = clock::now() - i64::from(seconds) * 1_000_000 - activity::max_lag(queue);
    first_wait::remove_idle(tables, queue.tenant, &queue.name, since);
    for group in subscription::of_queue(tables, queue.qid) {
        let gid = group.gid;
        group_activity::remove(tables, gid, 1);
        let last = group_activity::last(tables, gid);
        if group.paused || group.name == QUEUE_MODE || last.is_some_and(|at| at > since) {
            continue;
        }
        // If nothing is known about the group, for example after a restore, its idle time starts now.
        let idle_since = if last.is_some() { waiting_since(tables, queue, &group)? } else { None };
        if idle_since.is_none_or(|at| at > since) || !lock(Resource::GroupInUse(gid), IfLocked::Skip) {
            // This also saves the next rounds from reading all partitions again.
            group_activity::insert(tables, gid, idle_since.filter(|&at| at > since).unwrap_or_else(clock::now));
            continue;
        }
        let is_locked = subscription::try_lock_group(queue.qid, &group.name);
        let is_still_idle = |group: &Subscription| !group.paused && group_activity::last(tables, gid) == last;
        if is_locked && let Some(group) = subscription::by_gid(tables, gid).filter(is_still_idle) {
            let detail = serde_json::json!({
                "consumerGroup": group.name, "subscriptionDeleted": true, "idleSeconds": seconds,
            });
            dlq_event::note_own(queue.tenant, "group_dropped", &queue.name, &detail);
            first_wait::remove(tables, queue.tenant, Some(&queue.name), Some(&group.name));
            group_activity::remove(tables, gid, 0);
            let groups = [group];
            watch::before_group_drop(tables, std::slice::from_ref(queue), &groups, IfLocked::Skip);
            drop_locked(tables, &groups, Remains::Nothing);
            start::forget_queue(tables, queue, &groups[0].name)?;
        }
        unlock(Resource::GroupInUse(gid));
    }
    Ok(())
}

/// Returns since when messages have waited for the group, or `None` if none waits or the group has a lease.
fn waiting_since(tables: &Tables, queue: &Queue, group: &Subscription) -> Result<Option<i64>> {
    let (now, mut earliest) = (clock::now(), None);
    for partition in partition::all(tables, queue.qid) {
        let mut stored = StoredRange::read(tables, partition.pid);
        let Some(progress) = GroupProgress::read(tables, queue, group, &partition, &stored, now)? else { continue };
        if progress.processing > 0 {
            return Ok(None);
        }
        if progress.pending > 0 {
            let due = stored.stored_at(tables, progress.first_pending).map(|at| due_at(queue, at));
            earliest = earliest.into_iter().chain(due.filter(|&at| at <= now)).min();
        }
    }
    Ok(earliest)
}
