//! Moves a group past the replays for other groups, in the ordered partitions that have nothing else for it. A pop must not be
//! empty while a message is due, so after a large replay, it would visit them all, and lose that work at each timeout.

use crate::broker::consume::choose_partitions::MAX_NEEDLESS_HINTS;
use crate::broker::position::Consumer;
use crate::broker::storage::delivery_hints;
use crate::pg::process::clock;
use crate::pg::rows::index_scan::Visibility;
use crate::pg::rows::reserve;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::group_replay;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::position::cursor::{self, Cursor};
use crate::tables::queues::queue::Queue;
use crate::tables::storage::delivery_hint::{self, Hint};
use crate::tables::storage::{partition, segment};
use queen_core::types::{Steady, Timestamp};
use std::convert::Infallible;

/// After so many hints that must stay, the rest waits for the next round, because the group's pops find messages first.
const MAX_KEPT_HINTS: usize = 100;

/// Returns `false` if it has stopped at `until`.
pub fn pass(tables: &Tables, queue: &Queue, until: Steady) -> bool {
    !group_replay::may_be_in(tables, queue.qid)
        || reserve::is_disk_low()
        || subscription::one_per_name(tables, queue.qid).iter().all(|group| pass_for_group(tables, queue, group, until))
}

fn pass_for_group(tables: &Tables, queue: &Queue, group: &Subscription, until: Steady) -> bool {
    let now = clock::now();
    if delivery_hint::between(tables, group.gid, (Timestamp::MIN, now), None, MAX_NEEDLESS_HINTS).len()
        < MAX_NEEDLESS_HINTS
    {
        return true;
    }
    let mut kept = 0;
    let mut has_time = true;
    let Ok(()) = delivery_hint::each_due::<Infallible>(tables, group.gid, now, |due| {
        // The first hints may belong to a pop that will run into its timeout.
        if due.in_progress.is_none()
            && let Some(partition) = &due.hint.target.partition().and_then(|pid| partition::by_pid(tables, pid))
        {
            match pass_in(&Consumer { tables, queue, partition, group }, &due.hint) {
                true => has_time = clock::steady() < until,
                false => kept += 1,
            }
        }
        Ok(has_time && kept < MAX_KEPT_HINTS)
    });
    has_time
}

/// Returns whether it has removed the hint.
fn pass_in(consumer: &Consumer<'_>, hint: &Hint) -> bool {
    let (tables, pid) = (consumer.tables, consumer.partition.pid);
    let read_end = || segment::tail(tables, pid, Visibility::IncludingUncommitted).offset;
    let end = read_end();
    let has_work = |cursor: &Cursor| {
        cursor.hinted_at().is_some()
            || cursor.is_held_up()
            || consumer.foreign_replays().pass(cursor.committed, end) != end
    };
    let Some(mut cursor) = consumer.lock_ordered_unless(has_work) else { return false };
    cursor.skip_to(end);
    cursor::replace(tables, &cursor);
    // An append that has read the old cursor relies on this hint.
    read_end() == end && delivery_hints::remove_followed(tables, hint)
}
