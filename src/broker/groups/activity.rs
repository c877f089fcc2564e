//! Records that a group's consumers are alive: in shared memory for the status, and in queues with the option
//! `groupIdleSeconds` also in a table. See [`super::idle`].

use crate::pg::commit::transaction;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::pg::shared::consumer_times;
use crate::tables::common::newest_row::NewestRowCache;
use crate::tables::groups::group_activity;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::queues::queue::Queue;
use queen_core::types::{GroupNo, Micros, QueueNo, Timestamp};

thread_local! {
    /// The activity of each group that [`note_all`] has last seen.
    static SEEN: NewestRowCache<GroupNo, Timestamp> = const { NewestRowCache::new() };
}

/// Returns how far the stored activity may lag behind: a tenth of the idle time.
pub fn max_lag(queue: &Queue) -> Micros {
    Micros::from_seconds(queue.options.group_idle_seconds.into()) / 10
}

/// Records that the group is active now. Returns the stored time, or `None` if the queue keeps idle groups.
pub fn note(tables: &Tables, queue: &Queue, gid: GroupNo) -> Option<Timestamp> {
    consumer_times::set(gid);
    if max_lag(queue) == Micros::ZERO || !transaction::may_write() {
        return None;
    }
    let now = clock::now();
    group_activity::last(tables, gid).filter(|&at| now - at < max_lag(queue)).or_else(|| {
        group_activity::insert(tables, gid, now);
        Some(now)
    })
}

/// Records that the group is active until this transaction ends.
pub fn note_use(tables: &Tables, queue: &Queue, gid: GroupNo) {
    if note(tables, queue, gid).is_some() {
        group_activity::mark_in_use(gid);
    }
}

/// Like [`note`] for a pop from many queues, which cannot afford a lookup in each.
pub fn note_all(tables: &Tables, groups: &[(Queue, Subscription)]) {
    groups.iter().for_each(|(_, group)| consumer_times::set(group.gid));
    for (queue, Subscription { gid, .. }) in groups.iter().filter(|(queue, _)| max_lag(queue) > Micros::ZERO) {
        if SEEN.with(|seen| seen.get(*gid)).is_none_or(|at| clock::now() - at >= max_lag(queue))
            && let Some(at) = note(tables, queue, *gid)
        {
            SEEN.with(|seen| seen.set(*gid, at));
        }
    }
}

/// Like [`note`] for a group that may not exist.
pub fn note_by_name(tables: &Tables, queue: &Queue, name: &str) {
    if max_lag(queue) > Micros::ZERO
        && let Some(group) = subscription::find(tables, queue.qid, name)
    {
        note(tables, queue, group.gid);
    }
}

/// Deletes what is known about the groups of a queue, so that their idle time starts anew.
pub fn forget_queue(tables: &Tables, qid: QueueNo) {
    for group in subscription::of_queue(tables, qid) {
        group_activity::remove(tables, group.gid, 0);
    }
}
