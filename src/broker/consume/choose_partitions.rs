//! Chooses the partitions of a queue from which a pop claims messages. For a pop from several queues,
//! [`crate::broker::consume::matching_queues`] finds the queues.

use crate::broker::consume::claim::{Batch, Claim, ClaimRequest, FoundBy, claim};
use crate::broker::consume::delivery_hints;
use crate::broker::groups::subscribe;
use crate::error::{Error, ErrorKind, Result, error};
use crate::pg::advisory_lock::{Creation, lock, unlock};
use crate::pg::clock;
use crate::pg::index_scan::Visibility;
use crate::pg::row::IfLocked;
use crate::pg::table::Tables;
use crate::tables::delivery;
use crate::tables::delivery_hint::{self, DueHint, Hint};
use crate::tables::parallel_cursor::is_parallel;
use crate::tables::partition::{self, Partition};
use crate::tables::queue::{self, Queue};
use crate::tables::segment;
use crate::tables::subscription::{self, NewSubscription, QUEUE_MODE, Start, Subscription};
use queen_core::options::{Interface, Parallel};
use std::collections::HashMap;

/// Number of partitions per query when a pop checks all partitions of a queue.
const SWEEP_PAGE: usize = 256;

/// The outcome of a pop's attempt to read a partition.
enum Handled {
    /// The pop has leased the partition, or has postponed the partition's next delivery. One delivery hint (a row of
    /// the table `ready`) is enough to make later pops check the partition, so this pop deletes any further hints that
    /// lead it there.
    HasHint,
    /// The pop has delivered messages, and other consumers of the group may still pop from the partition. The pop keeps
    /// the partition's other delivery hints, because later pops may need them to find further messages.
    Delivered,
}

/// Logs a warning and lets the pop continue with other partitions if `e` reports damaged messages or an unsupported
/// storage format. Returns the error `e` unchanged if it is not about unreadable messages.
fn skip_damaged(queue: &Queue, partition: &Partition, e: Error) -> Result<()> {
    if !matches!(e.kind, ErrorKind::CorruptSegment | ErrorKind::UnsupportedSegment) {
        return Err(e);
    }
    let cut = |name| queen_core::names::cut(name, 64);
    let (queue, partition) = (cut(&queue.name), cut(&partition.name));
    pgrx::warning!("pops skip partition \"{partition}\" of queue \"{queue}\" for a minute: {}", e.message);
    Ok(())
}

pub struct Search<'a> {
    pub(super) tables: &'a Tables,
    request: ClaimRequest,
    pub(super) group: &'a str,
    /// The start position of the consumer group, if this pop creates the group.
    start: Start,
    /// Number of partitions from which the pop may still claim messages.
    partitions: usize,
    /// Whether the client asks to get only the newest message of each partition.
    conflation: Option<bool>,
    pub found: Vec<Batch>,
    /// Whether the group gets only each partition's newest message, or `None` until the pop has found the group.
    pub conflating: Option<bool>,
    /// Whether the client and the group's setting disagree on delivering only each partition's newest message.
    pub conflict: bool,
    /// Whether this pop has created the queue.
    pub has_created_queue: bool,
    /// The queue from which [`Search::any`] has popped.
    pub queue: Option<Queue>,
}

impl<'a> Search<'a> {
    /// Creates a pop that claims messages from at most `max_partitions` partitions. There is no limit if
    /// `max_partitions` is 0 or negative. Returns `InvalidArgument` if the client asks for only each partition's newest
    /// message (`conflation`), but names no group or sets `auto_ack`.
    pub fn new(
        tables: &'a Tables,
        group: &'a str,
        request: ClaimRequest,
        start: Start,
        max_partitions: i32,
        conflation: Option<bool>,
    ) -> Result<Search<'a>> {
        if conflation == Some(true) {
            if group == QUEUE_MODE {
                return Err(error(ErrorKind::InvalidArgument, "conflation requires a consumer group"));
            }
            if request.auto_ack {
                return Err(conflation_and_auto_ack());
            }
        }
        let partitions = usize::try_from(max_partitions).ok().filter(|&n| n > 0).unwrap_or(usize::MAX);
        let found = Vec::new();
        // `__QUEUE_MODE__`, the group of consumers that do not name a group, always starts with the oldest message.
        let start = if group == QUEUE_MODE { Start::All } else { start };
        Ok(Search {
            tables,
            request,
            group,
            start,
            partitions,
            conflation,
            found,
            conflating: None,
            conflict: false,
            has_created_queue: false,
            queue: None,
        })
    }
}

impl Search<'_> {
    pub(super) fn is_complete(&self) -> bool {
        let request = &self.request;
        request.messages <= 0 || request.bytes == 0 || request.is_full.get() || self.partitions == 0
    }

    /// Returns whether the group gets only the newest message of each partition. If the group does not exist yet, the
    /// pop's argument `conflation` decides.
    pub fn conflates(&self) -> bool {
        self.conflating.unwrap_or(self.asks_to_conflate())
    }

    /// Returns whether the pop has found or created its consumer group.
    pub fn has_group(&self) -> bool {
        self.conflating.is_some()
    }

    fn asks_to_conflate(&self) -> bool {
        self.conflation == Some(true)
    }

    pub(super) fn check_conflation(&mut self, group: &Subscription) -> Result<()> {
        if group.conflation && self.request.auto_ack {
            return Err(conflation_and_auto_ack());
        }
        self.conflating = Some(group.conflation || self.conflating == Some(true));
        self.conflict |= self.conflation.is_some_and(|asked| asked != group.conflation);
        Ok(())
    }

    /// Calls `pop` with a batch size that keeps the group within the queue's `concurrency` limit.
    fn within_limit(
        &mut self,
        queue: &Queue,
        group: &Subscription,
        pop: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        let limit = queue.options.concurrency_limits().group;
        // The queue option `concurrency` applies only to partitions consumed in parallel, and a group that gets only
        // each partition's newest message (`conflation`) never consumes a partition in parallel.
        if limit == 0 || group.conflation {
            return pop(self);
        }
        lock(Creation::Concurrency(group.gid), IfLocked::Wait);
        let free = delivery::at_work(self.tables, group.gid).free(limit, None).max(0);
        let too_many = (self.request.messages - free).max(0);
        self.request.messages -= too_many;
        let popped = if self.request.messages > 0 { pop(self) } else { Ok(()) };
        self.request.messages += too_many;
        unlock(Creation::Concurrency(group.gid));
        popped
    }

    /// Adds messages of one partition to the result of the pop.
    fn add(&mut self, batches: Vec<Batch>) {
        for batch in &batches {
            self.request.messages -= batch.last - batch.first + 1;
            self.request.bytes = self.request.bytes.saturating_sub(batch.bytes);
        }
        self.request.has_messages = true;
        self.partitions -= 1;
        self.found.extend(batches);
    }

    /// Pops from the partition that the client has named. Creates the group if it does not exist, but does not create
    /// the queue or the partition. Returns no messages while another transaction is creating the group.
    pub fn named(&mut self, tenant: u128, queue_name: &str, partition_name: &str) -> Result<()> {
        let Some(queue) = queue::find(self.tables, tenant, queue_name)? else { return Ok(()) };
        let new = self.new_group();
        let by_name = NewSubscription { registered: new.conflation, ..new };
        let Some(partition) = partition::find(self.tables, queue.qid, partition_name) else {
            if let Some(group) = subscription::find(self.tables, queue.qid, self.group) {
                return self.check_conflation(&group);
            }
            // A group that skips older messages would miss the partition's first ones if it were created only then.
            if new.start == Start::New && !new.conflation {
                subscribe::for_pop(self.tables, &queue, self.group, by_name, None);
            }
            return Ok(());
        };
        let Some(group) = subscribe::for_pop(self.tables, &queue, self.group, by_name, Some(&partition)) else {
            return Ok(());
        };
        self.check_conflation(&group)?;
        if group.paused {
            return Ok(());
        }
        delivery_hints::renew_for_active_group(self.tables, &queue, group.gid);
        self.within_limit(&queue, &group, |pop| {
            match claim(pop.tables, &queue, &partition, &group, &pop.request, FoundBy::NameOrSweep)? {
                Claim::Batch(batch) => pop.add(vec![*batch]),
                Claim::Parallel { batches, .. } => pop.add(batches),
                Claim::NotBefore(_) | Claim::Empty(_) | Claim::Busy => {}
            }
            Ok(())
        })
    }

    fn new_group(&self) -> NewSubscription {
        NewSubscription { registered: true, start: self.start, conflation: self.asks_to_conflate() }
    }

    /// Returns the group of a pop that names no partition, or `None` while another transaction is creating it.
    pub(super) fn registered(&self, queue: &Queue) -> Option<Subscription> {
        subscribe::for_pop(self.tables, queue, self.group, self.new_group(), None)
    }

    /// Pops from whichever partitions of a queue have messages for the consumer group. Creates the queue and the group
    /// if they do not exist. If another transaction is creating the queue or the group, returns no messages to avoid a
    /// long wait. A transaction that creates a queue or group wakes waiting pops when it commits.
    pub fn any(&mut self, tenant: u128, queue_name: &str, interface: Interface) -> Result<()> {
        let queue = match queue::find(self.tables, tenant, queue_name)? {
            Some(queue) => queue,
            None if !queue::try_lock_name(self.tables, tenant, queue_name) => return Ok(()),
            None => {
                self.has_created_queue = true;
                queue::find_or_create(self.tables, tenant, queue_name, interface)?
            }
        };
        self.of_queue(&queue)?;
        self.queue = Some(queue);
        Ok(())
    }

    fn of_queue(&mut self, queue: &Queue) -> Result<()> {
        let Some(group) = self.registered(queue) else { return Ok(()) };
        self.check_conflation(&group)?;
        self.of_group(queue, &group)
    }

    pub(super) fn of_group(&mut self, queue: &Queue, group: &Subscription) -> Result<()> {
        if group.paused {
            return Ok(());
        }
        self.within_limit(queue, group, |pop| pop.follow_hints(queue, group))
    }

    fn follow_hints(&mut self, queue: &Queue, group: &Subscription) -> Result<()> {
        let tables = self.tables;
        let mut handled: HashMap<i64, Handled> = HashMap::new();
        let mut skipped = 0;
        let limit = queue.options.concurrency_limits().partition;
        let (mut hints, mut at_work) = (0, None);
        delivery_hint::each_due(tables, group.gid, clock::now(), |due| {
            let hint = &due.hint;
            hints += 1;
            // Skip partitions in which the consumer group has reached its concurrency limit, because [`claim`] would
            // need one query per partition to detect that.
            if limit > 0 && hints > 1 {
                let at_work = at_work.get_or_insert_with(|| delivery::at_work(tables, group.gid));
                if at_work.free(limit, Some(hint.pid)) <= 0 {
                    return Ok(true);
                }
            }
            match hint.sweep_after() {
                Some(after) if due.in_progress.is_some() => self.sweep_beside_other(queue, group, after)?,
                Some(after) => self.sweep(queue, group, hint, after)?,
                None if due.in_progress.is_some() => {
                    if !handled.contains_key(&hint.pid) && self.claim_beside_other(queue, group, hint)? {
                        handled.insert(hint.pid, Handled::Delivered);
                    }
                }
                None => match handled.get(&hint.pid) {
                    // Delete this delivery hint, because another one already makes later pops check the same partition.
                    Some(Handled::HasHint) => delivery_hints::remove_followed(tables, hint),
                    Some(Handled::Delivered) => {}
                    None => {
                        if let Some(now) = self.follow_hint(queue, group, due, &mut skipped)? {
                            handled.insert(hint.pid, now);
                        }
                    }
                },
            }
            Ok(!self.is_complete())
        })
    }

    /// Claims messages of a partition while another transaction inserts or deletes the delivery hint that points pops
    /// to it. Does nothing unless the partition is consumed in parallel. Returns whether any messages were claimed.
    fn claim_beside_other(&mut self, queue: &Queue, group: &Subscription, hint: &Hint) -> Result<bool> {
        if queue.options.parallel == Parallel::None {
            return Ok(false);
        }
        let partition = partition::by_pid(self.tables, hint.pid).filter(|one| is_parallel(queue, one, group));
        let Some(partition) = partition else { return Ok(false) };
        match claim(self.tables, queue, &partition, group, &self.request, FoundBy::NameOrSweep) {
            Ok(Claim::Parallel { batches, .. }) => {
                self.add(batches);
                Ok(true)
            }
            Ok(_) => Ok(false),
            Err(e) => skip_damaged(queue, &partition, e).map(|()| false),
        }
    }

    /// Claims messages of the partition to which a delivery hint has pointed the pop. Returns `None` if the pop may try
    /// the partition again, because it has neither claimed messages nor postponed the partition's delivery hint. The
    /// argument `skipped` counts the leased partitions that the pop has passed over (see
    /// [`delivery_hints::if_leased`]).
    fn follow_hint(
        &mut self,
        queue: &Queue,
        group: &Subscription,
        due: &DueHint,
        skipped: &mut usize,
    ) -> Result<Option<Handled>> {
        let hint = &due.hint;
        let Some(partition) = partition::by_pid(self.tables, hint.pid) else {
            // If the partition's creation is not committed yet, keep the delivery hint that points later pops to it.
            if !partition::is_known(self.tables, hint.pid) {
                delivery_hints::remove_followed(self.tables, hint);
            }
            return Ok(None);
        };
        let found_by = FoundBy::Hint(due, delivery_hints::if_leased(hint, *skipped));
        match claim(self.tables, queue, &partition, group, &self.request, found_by) {
            Ok(Claim::Busy) => {
                *skipped += 1;
                Ok(None)
            }
            Ok(Claim::Empty(committed)) => {
                // If the partition has uncommitted messages, keep the delivery hint that points pops to it, because
                // their push may rely on this hint instead of writing its own.
                if !self.has_uncommitted_messages(&partition, committed) {
                    delivery_hints::remove_followed(self.tables, hint);
                }
                Ok(None)
            }
            Ok(Claim::NotBefore(time)) => {
                let postponed = delivery_hints::postpone(self.tables, group.gid, hint, time);
                Ok(postponed.then_some(Handled::HasHint))
            }
            Ok(Claim::Batch(batch)) => {
                let handled = if batch.lease.is_some() { Handled::HasHint } else { Handled::Delivered };
                self.add(vec![*batch]);
                Ok(Some(handled))
            }
            Ok(Claim::Parallel { batches, may_have_more }) => {
                if may_have_more {
                    delivery_hints::end_turn(self.tables, group.gid, hint);
                } else {
                    delivery_hints::remove_followed(self.tables, hint);
                }
                self.add(batches);
                Ok(Some(Handled::Delivered))
            }
            Err(e) => {
                skip_damaged(queue, &partition, e)?;
                let postponed = delivery_hints::postpone_damaged(self.tables, group.gid, hint);
                Ok(postponed.then_some(Handled::HasHint))
            }
        }
    }

    /// Claims messages from the queue's partitions one by one, beginning with the first partition id above `after`.
    /// Once the pop has enough messages, leaves the remaining partitions to the next pop.
    fn sweep(&mut self, queue: &Queue, group: &Subscription, hint: &Hint, mut after: i64) -> Result<()> {
        if !delivery_hints::take_sweep(self.tables, hint) {
            return Ok(());
        }
        loop {
            let page = partition::after_with_uncommitted(self.tables, queue.qid, after, SWEEP_PAGE);
            for (partition, uncommitted) in &page {
                if self.is_complete() {
                    delivery_hints::continue_sweep(self.tables, group.gid, after);
                    return Ok(());
                }
                after = partition.pid;
                if *uncommitted {
                    delivery_hints::add_for_new_partition(self.tables, group.gid, partition.pid);
                    continue;
                }
                if is_parallel(queue, partition, group) {
                    delivery_hints::add_for_received(self.tables, group.gid, partition.pid);
                }
                match claim(self.tables, queue, partition, group, &self.request, FoundBy::NameOrSweep) {
                    Ok(Claim::Batch(batch)) => self.add(vec![*batch]),
                    Ok(Claim::Parallel { batches, may_have_more }) => {
                        if may_have_more {
                            delivery_hints::add_for_busy_partition(self.tables, group.gid, partition.pid);
                        }
                        self.add(batches);
                    }
                    Ok(Claim::Busy) => delivery_hints::add_for_busy_partition(self.tables, group.gid, partition.pid),
                    Ok(Claim::NotBefore(time)) => {
                        delivery_hints::add_for_delay(self.tables, group.gid, partition.pid, time)
                    }
                    Ok(Claim::Empty(committed)) => {
                        if self.has_uncommitted_messages(partition, committed) {
                            delivery_hints::add_for_open_append(self.tables, group.gid, partition.pid);
                        }
                    }
                    Err(e) => {
                        skip_damaged(queue, partition, e)?;
                        delivery_hints::add_for_damaged(self.tables, group.gid, partition.pid);
                    }
                }
            }
            if page.len() < SWEEP_PAGE {
                return Ok(());
            }
        }
    }

    /// Returns whether an open transaction has appended messages to a partition in which the consumer group has
    /// finished all visible messages. The argument `committed` is the offset of the group's last finished message.
    fn has_uncommitted_messages(&self, partition: &Partition, committed: i64) -> bool {
        segment::tail(self.tables, partition.pid, Visibility::IncludingUncommitted).offset > committed
    }

    /// Claims messages from the queue's partitions one by one while a concurrent pop is still finding out which of them
    /// have messages ([`Search::sweep`]). Does not record which partitions still have messages, because a concurrent
    /// pop is already doing so.
    fn sweep_beside_other(&mut self, queue: &Queue, group: &Subscription, after: i64) -> Result<()> {
        for partition in partition::all_after(self.tables, queue.qid, after) {
            if self.is_complete() {
                break;
            }
            match claim(self.tables, queue, &partition, group, &self.request, FoundBy::NameOrSweep) {
                Ok(Claim::Batch(batch)) => self.add(vec![*batch]),
                Ok(Claim::Parallel { batches, .. }) => self.add(batches),
                Ok(_) => {}
                Err(e) => skip_damaged(queue, &partition, e)?,
            }
        }
        Ok(())
    }
}

/// Returns the error for a pop that asks for only each partition's newest message and also sets `auto_ack`. With both
/// `conflation` and `auto_ack`, a consumer crash would lose the newest message after all older ones were skipped.
fn conflation_and_auto_ack() -> Error {
    error(ErrorKind::InvalidArgument, "conflation cannot be combined with auto_ack")
}
