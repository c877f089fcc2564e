//! Gives `blockOnDeadLetter` its default, and applies an administrator's change to the keys of a group.

use crate::broker::position::blocked;
use crate::broker::storage::delivery_hints::{self, sweeps};
use crate::error::{ErrorKind, Result, error};
use crate::pg::commit::transaction;
use crate::pg::process::{interrupts, report};
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::Subscription;
use crate::tables::position::cursor;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::delivery_hint;
use queen_core::events::Subscriber;
use queen_core::names;
use queen_core::options::{GroupOptions, Parallel, QueueOptions};

/// Turns blocking on for a group's first subscriber. `before` is the group as it was, unless the subscriber has created it.
/// Returns a warning, once, if the group stays without blocking although a new one would have it.
pub(super) fn apply_default(
    queue: &Queue,
    before: Option<&Subscription>,
    own: &mut GroupOptions,
    subscriber: &Subscriber,
) -> Option<String> {
    let is_undecided = own.block_on_dead_letter.or(subscriber.block_on_dead_letter).is_none();
    let would_block = is_undecided && subscriber.is_ordered() && own.over(&queue.options).parallel != Parallel::All;
    if !would_block {
        return None;
    }
    let Some(group) = before.filter(|group| group.has_options_with(GroupOptions::is_of_subscriber)) else {
        own.declare_blocking(would_block);
        return None;
    };
    (group.options(queue).parallel == Parallel::All).then(|| {
        "the group has had no order, so a dead letter does not hold back the later events of its key; to choose, set the \
         subscriber's option block_on_dead_letter (blockOnDeadLetter)"
            .to_owned()
    })
}

/// `group` is locked, and has the options from before the change.
pub(super) fn apply(tables: &Tables, queue: &Queue, group: &Subscription, own: &GroupOptions) -> Result<()> {
    if own.block_on_dead_letter == Some(true) && group.conflation {
        let message = "option blockOnDeadLetter cannot be set for a group with conflation, which skips older messages";
        return Err(error(ErrorKind::InvalidOption, message).with_hint("Use a group without conflation."));
    }
    warn_of_new_gap(group, group.own_options().gap_in_blocking(&queue.options), own.gap_in_blocking(&queue.options));
    if own.frees_keys && group.may_have_blocked_keys() && !group.has_options_with(|before| before.frees_keys) {
        free_keys(tables, group);
    }
    Ok(())
}

/// Warns if a queue's new options keep a group from blocking.
pub fn check_queue_options(group: &Subscription, old: &QueueOptions, new: &QueueOptions) {
    if group.blocks_on_dead_letter() {
        let own = group.own_options();
        warn_of_new_gap(group, own.gap_in_blocking(old), own.gap_in_blocking(new));
    }
}

fn warn_of_new_gap(group: &Subscription, before: Option<&str>, after: Option<&str>) {
    if let Some(gap) = after.filter(|_| after != before) {
        report::warning!("group \"{}\": {gap}", names::cut(&group.name, 64));
    }
}

/// A key whose replay is on its way keeps its order.
fn free_keys(tables: &Tables, group: &Subscription) {
    let mut freed = 0;
    for pid in delivery_hint::blocked_partitions(tables, group.gid) {
        interrupts::check();
        if let Some(mut cursor) = blocked::lock_if_blocked(tables, group.gid, pid) {
            cursor.blocked_by = None;
            cursor::replace(tables, &cursor);
            delivery_hints::move_to_cursor(tables, group, None, &cursor);
            freed += 1;
        }
    }
    // Others go on blocking keys until this transaction commits. Pops free those.
    sweeps::review(tables, group);
    transaction::wake_consumers(group.qid);
    if freed > 0 {
        report::warning!("{freed} blocked key(s) go on; replays of their dead letters will come after newer messages");
    }
}
