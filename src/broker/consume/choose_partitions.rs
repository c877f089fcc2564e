//! Chooses the partitions of a queue from which a pop claims messages. For a pop from several queues,
//! [`crate::broker::consume::matching_queues`] finds the queues.

use crate::broker::consume::claim::{Batch, Claim, ClaimRequest, FoundBy, claim};
use crate::broker::consume::delivery_hints;
use crate::error::{Error, ErrorKind, Result, error};
use crate::pg::advisory_lock::{Creation, lock, unlock};
use crate::pg::index_scan::Visibility;
use crate::pg::row::IfLocked;
use crate::pg::table::Tables;
use crate::pg::worker::Worker;
use crate::pg::{clock, database, transaction};
use crate::tables::cursor::{self, Cursor, LockedCursor};
use crate::tables::delivery;
use crate::tables::delivery_hint::{self, DueHint, Hint};
use crate::tables::parallel_cursor::{self, is_parallel};
use crate::tables::partition::{self, Partition};
use crate::tables::queue::{self, Queue};
use crate::tables::segment;
use crate::tables::subscription::{self, NewSubscription, QUEUE_MODE, Start, Subscription};
use queen_core::options::{Interface, Parallel};
use std::collections::HashMap;

/// Number of partitions per query when a pop checks all partitions of a queue.
const SWEEP_PAGE: usize = 256;
/// Maximum number of partitions that a pop reads to report how many messages a new group skips.
const MAX_COUNTED_PARTITIONS: usize = 1000;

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

/// Subscribes a consumer group to a queue, beginning with the oldest message. The argument `group` is the queue's
/// numeric id, a space, and the group's name. Does nothing if the queue does not exist, or if another transaction is
/// subscribing the group.
pub fn subscribe(group: &str) {
    let tables = Tables::default();
    let Some((qid, name)) = group.split_once(' ') else { return };
    let request = ClaimRequest::new(0, None, false, None);
    if let Ok(Some(queue)) = qid.parse().map_or(Ok(None), |qid| queue::by_qid(&tables, qid))
        && let Ok(search) = Search::new(&tables, name, request, Start::All, 0, None)
    {
        search.registered(&queue);
    }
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
        let known = subscription::find(self.tables, queue.qid, self.group);
        let Some(partition) = partition::find(self.tables, queue.qid, partition_name) else {
            return match known {
                Some(group) => self.check_conflation(&group),
                None => {
                    self.subscribe_before_creation(&queue);
                    Ok(())
                }
            };
        };
        let group = match known {
            None | Some(Subscription { registered: false, .. }) if self.asks_to_conflate() => {
                let Some(group) = self.registered(&queue) else { return Ok(()) };
                group
            }
            Some(group) => group,
            None => {
                if !subscription::try_lock_group(queue.qid, self.group) {
                    return Ok(());
                }
                match subscription::find(self.tables, queue.qid, self.group) {
                    Some(group) => group,
                    None => {
                        transaction::wake_consumers(queue.qid);
                        let ahead = self.skipped(&queue, std::slice::from_ref(&partition));
                        let unregistered = NewSubscription { registered: false, start: self.start, conflation: false };
                        let group = subscription::create(self.tables, queue.qid, self.group, unregistered);
                        self.begin_after(&group, &ahead);
                        group
                    }
                }
            }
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

    /// Creates the consumer group for a pop that names a partition that does not exist yet. If the consumer group were
    /// created only once the partition exists, the group would miss the partition's first messages.
    fn subscribe_before_creation(&self, queue: &Queue) {
        // The time at which a group is created matters only if the group skips all older messages.
        if self.start != Start::New || self.asks_to_conflate() || !subscription::try_lock_group(queue.qid, self.group) {
            return;
        }
        if subscription::find(self.tables, queue.qid, self.group).is_none() {
            transaction::wake_consumers(queue.qid);
            let unregistered = NewSubscription { registered: false, start: self.start, conflation: false };
            subscription::create(self.tables, queue.qid, self.group, unregistered);
        }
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

    /// Returns the consumer group of this pop. If necessary, creates the group, and registers it for pops from any
    /// partition of the queue. Returns `None` if the group must be created or changed, but another transaction has
    /// locked it.
    pub(super) fn registered(&self, queue: &Queue) -> Option<Subscription> {
        let tables = self.tables;
        if let Some(group) = subscription::find(tables, queue.qid, self.group)
            && group.registered
        {
            return Some(group);
        }
        if let Some(group) = self.subscribe_in_worker(queue) {
            return Some(group);
        }
        if !subscription::try_lock_group(queue.qid, self.group) {
            return None;
        }
        let known = subscription::find(tables, queue.qid, self.group);
        if known.as_ref().is_none_or(|group| !group.registered) {
            // Wake the waiting pops of this group at commit, because they find no messages while this transaction
            // creates the group.
            transaction::wake_consumers(queue.qid);
        }
        Some(match known {
            Some(group) if group.registered => group,
            Some(mut group) => {
                // A group that has popped messages in parallel cannot begin to skip older ones.
                let conflation = self.asks_to_conflate() && parallel_cursor::of_group(tables, group.gid).is_empty();
                subscription::register(tables, &mut group, conflation);
                delivery_hints::sweep_for_new_group(tables, group.gid);
                group
            }
            None => {
                let ahead = self.skipped(queue, &partition::after(tables, queue.qid, 0, MAX_COUNTED_PARTITIONS));
                let new = NewSubscription { registered: true, start: self.start, conflation: self.asks_to_conflate() };
                let group = subscription::create(tables, queue.qid, self.group, new);
                if self.start == Start::New {
                    self.begin_after(&group, &ahead);
                } else {
                    delivery_hints::sweep_for_new_group(tables, group.gid);
                }
                group
            }
        })
    }

    /// Starts a background worker that subscribes the group to the queue, and returns the group. If the client's
    /// transaction created the group, the group's other consumers would get no messages until the client commits.
    ///
    /// Returns `None` if this transaction must subscribe the group to the queue itself, for example because no
    /// background worker is available. Outside a `BEGIN` block, starts no worker and returns `None`, because the pop
    /// then usually commits soon, and so hardly delays other consumers.
    fn subscribe_in_worker(&self, queue: &Queue) -> Option<Subscription> {
        if !transaction::is_block() || self.has_created_queue || self.start != Start::All || self.asks_to_conflate() {
            return None;
        }
        Worker::start("queen_subscriber", database::current(), &format!("{} {}", queue.qid, self.group))?.wait();
        subscription::find(self.tables, queue.qid, self.group).filter(|group| group.registered)
    }

    /// Sends a NOTICE that says how many existing messages a new group skips because of `Start::New`. Returns the id
    /// and last offset of each partition whose last message is dated in the future. After the system clock was set
    /// back, existing messages can be dated in the future, so a new group must skip them by offset, not by time.
    fn skipped(&self, queue: &Queue, partitions: &[Partition]) -> Vec<(i64, i64)> {
        let (mut skipped, mut ahead) = (0, Vec::new());
        if self.start != Start::New {
            return ahead;
        }
        let count = |partition: &Partition, ahead: &mut Vec<(i64, i64)>| {
            let tail = segment::tail(self.tables, partition.pid, Visibility::CommittedNow);
            if tail.written_at.is_some_and(|at| at > clock::now()) {
                ahead.push((partition.pid, tail.offset));
            }
            tail.offset - segment::trimmed(self.tables, partition.pid)
        };
        for partition in partitions {
            skipped += count(partition, &mut ahead);
        }
        let mut page = partitions.to_vec();
        // If a message is dated in the future, the system clock was set back, so search all partitions for more such
        // messages.
        while let Some(last) = page.last().filter(|_| page.len() == MAX_COUNTED_PARTITIONS && !ahead.is_empty()) {
            page = partition::after(self.tables, queue.qid, last.pid, MAX_COUNTED_PARTITIONS);
            for partition in &page {
                skipped += count(partition, &mut ahead);
            }
        }
        if skipped > 0 {
            pgrx::notice!(
                "consumer group \"{}\" starts after {}{skipped} messages that queue \"{}\" already holds; to begin with them, \
                 subscribe with subscription_mode => 'all', or now: SELECT queen.seek('{}', '{}', to_timestamp => '-infinity')",
                queen_core::names::cut(self.group, 64),
                if page.len() == MAX_COUNTED_PARTITIONS { "at least " } else { "" },
                queen_core::names::cut(&queue.name, 64),
                queue.name.replace('\'', "''"),
                self.group.replace('\'', "''"),
            );
        }
        ahead
    }

    /// Makes a new group skip messages: in each partition, the group starts after the given offset.
    fn begin_after(&self, group: &Subscription, ends: &[(i64, i64)]) {
        for &(pid, end) in ends {
            if matches!(cursor::lock_newest(self.tables, group.gid, pid, IfLocked::Skip), LockedCursor::Missing) {
                let cursor = Cursor::initial(group.gid, pid, end);
                cursor::replace(self.tables, &cursor);
                if group.registered {
                    delivery_hints::add_for_rest(self.tables, &cursor);
                }
            }
        }
    }
}

/// Returns the error for a pop that asks for only each partition's newest message and also sets `auto_ack`. With both
/// `conflation` and `auto_ack`, a consumer crash would lose the newest message after all older ones were skipped.
fn conflation_and_auto_ack() -> Error {
    error(ErrorKind::InvalidArgument, "conflation cannot be combined with auto_ack")
}
