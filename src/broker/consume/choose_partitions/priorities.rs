//! Lets a pop read the partition `__URGENT__` first, and `__LOW__` last.
//!
//! It finds both by name, because their delivery hints may stand anywhere in line, or be part of a sweep. The hints are
//! still written, for `wait`. So a pop also removes those that it has made needless, or they would pile up.

use super::{PassedOver, Search};
use crate::broker::consume::claim::{FoundBy, Revisit};
use crate::broker::consume::next_delivery;
use crate::broker::position::Consumer;
use crate::broker::storage::delivery_hints;
use crate::error::{ErrorKind, Result};
use crate::pg::commit::advisory_lock::{Guard, Resource};
use crate::pg::values::row::IfLocked;
use crate::tables::consume::reserved_partitions::{self, Reserved};
use crate::tables::groups::subscription::Subscription;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::{delivery_hint, partition};
use queen_core::types::PartitionNo;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Priority {
    Urgent,
    Normal,
    Low,
}

impl Priority {
    pub const ALL: &[Priority] = &[Priority::Urgent, Priority::Normal, Priority::Low];
}

impl Search<'_> {
    /// Claims messages of these priorities, one priority after the other.
    pub(super) fn by_priority(&mut self, queue: &Queue, group: &Subscription, priorities: &[Priority]) -> Result<()> {
        let Some(reserved) = reserved_partitions::of_queue(self.tables, queue.qid) else {
            let is_wanted = priorities.contains(&Priority::Normal);
            return if is_wanted { self.follow_hints(queue, group, &mut PassedOver::default()) } else { Ok(()) };
        };
        // Each lease must begin with the urgent messages, so this scan of the hints serves no further lease.
        self.request.spare_leases = 0;
        // Room that an acknowledgment makes during this pop is left to the next, which begins with the urgent messages.
        let shared = group.options(queue).concurrency_limits().shared;
        let _turn = (shared > 0 && !self.request.auto_ack).then(|| {
            let turn = Guard::exclusive(Resource::Concurrency(group.gid), IfLocked::Wait);
            self.request.parallel_room = self.request.room(self.tables, group.gid, None, shared).unwrap_or(0);
            turn
        });
        let popped = priorities.iter().try_for_each(|priority| match priority {
            _ if self.is_complete() => Ok(()),
            _ if self.request.budget.events.as_ref().is_some_and(|selection| selection.has_missed_some()) => Ok(()),
            Priority::Urgent => self.of_reserved(queue, group, reserved.urgent, *priority),
            Priority::Normal => self.of_normal(queue, group, reserved),
            Priority::Low => self.of_reserved(queue, group, reserved.low, *priority),
        });
        self.request.parallel_room = i64::MAX;
        popped
    }

    fn of_normal(&mut self, queue: &Queue, group: &Subscription, reserved: Reserved) -> Result<()> {
        let tables = self.tables;
        // The hints of an urgent partition without messages are followed like any others, which removes them.
        let urgent = reserved.urgent.filter(|&pid| self.found.iter().any(|batch| batch.partition.pid == pid));
        let low =
            reserved.low.filter(|&pid| partition::by_pid(tables, pid).is_some() || partition::is_known(tables, pid));
        let mut passed = PassedOver { pids: [urgent, low], hints: Vec::new() };
        self.follow_hints(queue, group, &mut passed)?;
        passed.hints.retain(|hint| low.is_some_and(|low| hint.target == low.into()));
        delivery_hints::put_last(tables, group.gid, &passed.hints);
        Ok(())
    }

    fn of_reserved(
        &mut self,
        queue: &Queue,
        group: &Subscription,
        pid: Option<PartitionNo>,
        priority: Priority,
    ) -> Result<()> {
        let tables = self.tables;
        let Some(partition) = &pid.and_then(|pid| partition::by_pid(tables, pid)) else { return Ok(()) };
        let consumer = &Consumer { tables, queue, partition, group };
        // A claim in vain would lock an ordered cursor, and so hide the next urgent message until this transaction ends.
        let is_due = next_delivery::is_due(consumer);
        if !is_due && priority == Priority::Urgent {
            return Ok(());
        }
        // Read before the claim, whose result says nothing about later hints.
        let due = delivery_hint::recent_of_partition(tables, group.gid, partition.pid);
        let hints: Vec<_> = due.iter().map(|due| due.hint).collect();
        match is_due.then(|| self.claim(consumer, FoundBy::Name)) {
            Some(Ok((true, Revisit::Never))) => {
                hints.iter().for_each(|hint| _ = delivery_hints::remove_followed(tables, hint));
            }
            Some(Ok((true, _))) => delivery_hints::put_last(tables, group.gid, &hints),
            // Following a hint reports damage, and only once a minute.
            Some(Err(e)) if !matches!(e.kind, ErrorKind::CorruptSegment | ErrorKind::UnsupportedSegment) => {
                return Err(e);
            }
            _ if priority == Priority::Urgent => {}
            _ => {
                for due in &due {
                    if self.follow_hint(queue, group, partition.pid, due, &mut 0)?.is_some() {
                        break;
                    }
                }
            }
        }
        Ok(())
    }
}
