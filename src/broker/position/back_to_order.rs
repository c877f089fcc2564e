//! Makes a parallel partition ordered again. It first *drains*: it gives no new message until all earlier ones are settled.

use super::Consumer;
use super::ordered::HeldCursor;
use super::parallel::HeldReceived;
use crate::pg::commit::advisory_lock::{Guard, Resource, lock};
use crate::pg::process::interrupts;
use crate::pg::rows::index_scan::Visibility;
use crate::pg::rows::table::Tables;
use crate::pg::values::row::IfLocked;
use crate::tables::groups::subscription::Subscription;
use crate::tables::position::{cursor, delivery, parallel_cursor};
use crate::tables::queues::queue::Queue;
use crate::tables::storage::{partition, segment};
use queen_core::types::PartitionNo;

/// Converts the position for a pop, if it is drained and has a new message. So a sweep writes nothing for an idle partition.
pub(super) fn convert_for_pop(consumer: &Consumer<'_>, held: &HeldReceived<'_>) -> bool {
    let tail = segment::tail(consumer.tables, consumer.partition.pid, Visibility::CommittedNow);
    tail.offset > held.received.upto && convert(consumer, held).is_some()
}

/// Converts those of the partitions that the group's options make ordered. Returns `false` at the first that is not drained.
/// The caller has called [`super::parallel::exclude_first_pops`].
pub fn convert_all(tables: &Tables, queue: &Queue, group: &Subscription, pids: Vec<PartitionNo>) -> bool {
    pids.into_iter().filter(|&pid| parallel_cursor::newest(tables, group.gid, pid).is_some()).all(|pid| {
        interrupts::check();
        let Some(partition) = &partition::by_pid(tables, pid) else { return !partition::is_known(tables, pid) };
        let consumer = &Consumer { tables, queue, partition, group };
        consumer.may_share()
            || HeldReceived::lock(consumer, IfLocked::Skip).and_then(|held| convert(consumer, &held)).is_some()
    })
}

/// Replaces the parallel cursor by an ordered one. Returns `None` if a message is unsettled, or if that would wait.
fn convert(consumer: &Consumer<'_>, held: &HeldReceived<'_>) -> Option<()> {
    let (tables, (gid, pid)) = (consumer.tables, consumer.ids());
    // Each uncommitted delivery comes from a range in `taken`, or replaces a committed one.
    if !held.received.taken.is_empty() || delivery::exists(tables, gid, pid) {
        return None;
    }
    let _not_dropped = Guard::shared(Resource::BackToOrder(gid), IfLocked::Skip)?;
    let ordered = HeldCursor::lock(consumer, IfLocked::Skip, |_| false)?;
    let rows = parallel_cursor::lock_committed(tables, gid, pid)?;
    // In this order, so that whoever sees the deletion also finds the ordered cursor.
    cursor::replace(tables, &ordered.cursor.restarted_after(held.received.upto));
    parallel_cursor::delete_locked(tables, &rows);
    Some(())
}

/// Keeps pops from converting until this transaction ends. A caller that visits the ordered positions, and then the parallel
/// ones, would miss one that is converted in between.
pub(super) fn forbid(groups: &[Subscription]) {
    for group in groups.iter().filter(|group| group.returns_to_order()) {
        lock(Resource::BackToOrder(group.gid), IfLocked::Wait);
    }
}
