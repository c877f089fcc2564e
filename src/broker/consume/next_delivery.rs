//! Computes the time at which a pop may find messages, without claiming messages.

use crate::broker::consume::delivery_hints::{MAX_SKIPPED, WINDOW_FULL, due_at};
use crate::broker::position::progress::{MAY_ROLL_BACK, ReceivedMessages, start_of};
use crate::error::Result;
use crate::pg::clock;
use crate::pg::index_scan::{InProgress, Visibility};
use crate::pg::table::Tables;
use crate::tables::delivery::AtWork;
use crate::tables::parallel_cursor::{self, is_parallel};
use crate::tables::partition::{self, Partition};
use crate::tables::queue::Queue;
use crate::tables::subscription::Subscription;
use crate::tables::{cursor, delivery, delivery_hint, segment, subscription};
use queen_core::options::{ConcurrencyLimits, Parallel};
use std::collections::HashSet;

/// The earliest time at which a pop may find messages, in microseconds since 2000-01-01 UTC. `None` means that only
/// another transaction's commit can make messages available.
pub type NextDelivery = Option<i64>;

/// Returns the earliest time at which a pop that names no partition may find messages in the queue.
pub fn of_group(tables: &Tables, queue: &Queue, group: &str) -> NextDelivery {
    match subscription::find(tables, queue.qid, group).filter(|g| g.registered) {
        Some(group) if group.paused => None,
        Some(group) => skip_in_use(tables, queue, &group, delivery_hint::earliest_of_all(tables, group.gid), i64::MAX),
        // Pops of the group find no messages while another transaction is creating the group.
        None if subscription::is_being_added(tables, queue.qid, group) => None,
        // Tell the client of a new consumer group to pop now, because the first pop subscribes the group to the queue,
        // so that the group gets all messages pushed from then on.
        None => Some(clock::now()),
    }
}

/// Returns when `queen.wait` should tell a consumer to pop, or `None` if that is later than the time `upto`. The
/// consumer's group must already have subscribed to all partitions of the queue.
pub fn of_waiting_group(tables: &Tables, queue: &Queue, group: &Subscription, upto: i64) -> NextDelivery {
    if group.paused {
        return None;
    }
    skip_in_use(tables, queue, group, delivery_hint::earliest(tables, group.gid, upto), upto)
}

/// Returns the time at which `queen.wait` should tell a consumer to pop, for a group that has never popped without
/// naming a partition. Tells the consumer to pop now if the queue has messages, unless another transaction is
/// subscribing the group.
pub fn of_new_waiting_group(tables: &Tables, queue: &Queue, group: &str) -> NextDelivery {
    (!subscription::is_being_added(tables, queue.qid, group) && queue_has_messages(tables, queue)).then(clock::now)
}

/// Returns the time at which a pop from this partition may find messages. Makes the same checks as
/// [`claim`](crate::broker::consume::claim::claim), but changes nothing. Returns `CorruptSegment` if the segment from which the group
/// must read next is damaged.
pub fn of_partition(tables: &Tables, queue: &Queue, partition: &Partition, group: &str) -> Result<NextDelivery> {
    let now = clock::now();
    let Some(group) = subscription::find(tables, queue.qid, group) else {
        if subscription::is_being_added(tables, queue.qid, group) {
            return Ok(None);
        }
        return Ok(has_messages(tables, partition).then_some(now));
    };
    if group.paused {
        return Ok(None);
    }
    match Limits::read(tables, queue, &group) {
        Some(limits) if let Some(end) = limits.end(None).or(limits.end(Some(partition.pid))) => Ok(Some(end)),
        _ => of_existing_group(tables, queue, partition, &group, now, Redeliveries::All),
    }
}

/// A group's concurrency limits, and how many messages it is processing now.
struct Limits(ConcurrencyLimits, AtWork);

impl Limits {
    /// Returns `None` if the queue has no concurrency limits.
    fn read(tables: &Tables, queue: &Queue, group: &Subscription) -> Option<Self> {
        let limits = queue.options.concurrency_limits();
        let has_limit = limits.group > 0 || limits.partition > 0;
        has_limit.then(|| Self(limits, delivery::at_work(tables, group.gid)))
    }

    /// If the group has reached its concurrency limit in the partition `pid`, returns the time at which a pop should
    /// try again. If the partition id `pid` is `None`, checks the group's concurrency limit for the whole queue.
    fn end(&self, pid: Option<i64>) -> NextDelivery {
        let Self(limits, at_work) = self;
        let limit = if pid.is_some() { limits.partition } else { limits.group };
        if limit > 0 && at_work.free(limit, pid) <= 0 { at_work.next_end(pid) } else { None }
    }
}

/// Which redeliveries [`of_existing_group`] looks for in a partition that a group's consumers process in parallel.
#[derive(Clone, Copy)]
enum Redeliveries {
    All,
    /// Ignore messages whose redelivery is in the future, because the caller looks them up for all partitions at once.
    Due,
}

fn of_existing_group(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    group: &Subscription,
    now: i64,
    redeliveries: Redeliveries,
) -> Result<NextDelivery> {
    if let Some(received) = ReceivedMessages::of_cursor(tables, group.gid, partition.pid) {
        if parallel_cursor::is_being_moved(group.gid) {
            return Ok(Some(now + IN_USE_RECHECK));
        }
        let rest = after(tables, queue, partition, received.upto, now)?;
        if rest.is_some_and(|time| time <= now) {
            return Ok(rest);
        }
        let rolled_back = received.unsettled.iter().map(|delivery| match delivery.due_at {
            MAY_ROLL_BACK => now + RECHECK,
            _ => now,
        });
        let due = delivery::due(tables, group.gid, partition.pid, now, 1);
        let again = match redeliveries {
            _ if !due.deliveries.is_empty() => Some(now),
            _ if due.more => Some(now + IN_USE_RECHECK),
            Redeliveries::Due => None,
            Redeliveries::All => delivery::earliest(tables, group.gid, partition.pid),
        };
        return Ok(rest.into_iter().chain(rolled_back).chain(again).min());
    }
    // If the group is about to switch to parallel pops, an ordered pop still blocks the partition, but a retry pause
    // does not.
    let is_switching = is_parallel(queue, partition, group);
    if is_switching && cursor::is_being_changed(tables, group.gid, partition.pid) {
        return Ok(Some(now + RECHECK));
    }
    let committed = match cursor::newest(tables, group.gid, partition.pid) {
        Some(cursor) => match cursor.busy_until(now).filter(|_| !is_switching || cursor.lease.is_some()) {
            Some(time) => return Ok(Some(time)),
            None => cursor.committed,
        },
        None => start_of(tables, group, partition)?,
    };
    after(tables, queue, partition, committed, now)
}

/// Returns the time at which a group can get its next message from a partition, or the current time if that message is
/// already due. The argument `committed` is the offset up to which the group has read the partition.
fn after(tables: &Tables, queue: &Queue, partition: &Partition, committed: i64, now: i64) -> Result<NextDelivery> {
    let from = (committed + 1).max(segment::trimmed(tables, partition.pid) + 1);
    let mut written_at = None;
    segment::walk_heads(tables, partition.pid, from, from, |head, _| {
        written_at = Some(head.created_at);
        Ok(false)
    })?;
    let Some(written_at) = written_at else { return Ok(None) };
    let delay = i64::from(queue.options.delayed_processing) * 1_000_000;
    if delay > 0 && written_at + delay > now {
        return Ok(Some(written_at + delay));
    }
    if queue.options.window_buffer > 0 {
        let waiting = segment::tail(tables, partition.pid, Visibility::CommittedNow).offset - committed;
        if waiting < i64::from(WINDOW_FULL) {
            return Ok(Some(due_at(queue, written_at)));
        }
    }
    Ok(Some(now))
}

/// Interval at which a waiting consumer checks whether another transaction's pop was rolled back, in microseconds. A
/// waiting consumer has to poll for messages whose pop was rolled back, because only a commit wakes it.
const RECHECK: i64 = 1_000_000;
/// Interval at which a waiting consumer checks a busy partition that its group processes in parallel, in microseconds.
/// A partition is busy while another transaction moves the group's position, or changes messages due for redelivery.
const IN_USE_RECHECK: i64 = 50_000;

/// Returns the time at which a consumer can get a message, taking into account that other consumers may hold all
/// messages that seem available. Returns the caller's estimate `next` unchanged if it is `None` or in the future. A
/// delivery hint (a row that points pops to a partition) does not prove that messages are available, because it stays
/// during a lease.
fn skip_in_use(tables: &Tables, queue: &Queue, group: &Subscription, next: NextDelivery, upto: i64) -> NextDelivery {
    let now = clock::now();
    if next.is_none_or(|next| next > now) {
        return next;
    }
    let limits = Limits::read(tables, queue, group);
    if let Some(end) = limits.as_ref().and_then(|limits| limits.end(None)) {
        return Some(end).filter(|&end| end <= upto);
    }
    let mut earliest: Option<i64> = None;
    let mut leased = 0;
    // Check each parallel partition only once, although past leases can leave thousands of delivery hints (rows that
    // point pops to a partition) for it.
    let mut checked_parallel = HashSet::new();
    let checked = delivery_hint::each_due(tables, group.gid, now, |due| {
        let hint = &due.hint;
        if checked_parallel.contains(&hint.pid) {
            return Ok(true);
        }
        let partition = match queue.options.parallel {
            Parallel::None => None,
            _ => partition::by_pid(tables, hint.pid).filter(|one| is_parallel(queue, one, group)),
        };
        checked_parallel.extend(partition.as_ref().map(|one| one.pid));
        let next = match partition {
            Some(_) if let Some(end) = limits.as_ref().and_then(|limits| limits.end(Some(hint.pid))) => Some(end),
            Some(partition) => of_existing_group(tables, queue, &partition, group, now, Redeliveries::Due)?,
            // Ignore a delivery hint that another transaction is still inserting, because that transaction's commit
            // wakes waiting consumers if messages become available.
            None if matches!(due.in_progress, Some(InProgress::Insert(_))) => None,
            // A concurrent pop is still finding out which partitions have messages for the group, so check each
            // partition directly.
            None if let Some(after) = hint.sweep_after().filter(|_| due.in_progress.is_some()) => {
                let mut next = now + RECHECK;
                for partition in partition::all_after(tables, queue.qid, after) {
                    if !cursor::is_being_changed(tables, group.gid, partition.pid) {
                        let found = of_existing_group(tables, queue, &partition, group, now, Redeliveries::All)?;
                        next = found.map_or(next, |time| time.min(next));
                    }
                    if next <= now {
                        break;
                    }
                }
                Some(next)
            }
            // Another transaction has popped from the partition, or is moving the group's cursor, and may roll back.
            None if due.in_progress.is_some() || cursor::is_being_changed(tables, group.gid, hint.pid) => {
                Some(now + RECHECK)
            }
            // After finding `MAX_SKIPPED` leased partitions, stop searching for messages and tell the client to pop,
            // because that pop makes later searches skip the remaining leased partitions until their leases end.
            None if leased == MAX_SKIPPED => Some(now),
            None => {
                leased += 1;
                let cursor = cursor::newest(tables, group.gid, hint.pid);
                Some(cursor.and_then(|cursor| cursor.keeps_hint(hint.due_at, now)).unwrap_or(now))
            }
        };
        earliest = earliest.into_iter().chain(next).min();
        Ok::<_, crate::error::Error>(earliest.is_none_or(|earliest| earliest > now))
    });
    if checked.is_err() {
        // A stored segment is damaged, so tell the client to pop, because the pop returns that error to the client.
        return next;
    }
    if earliest.is_some_and(|earliest| earliest <= now) {
        return earliest;
    }
    // Check the partitions that are due now before those that are due later, so as not to miss a partition that a
    // concurrent pop is postponing.
    let later = delivery_hint::earliest_after(tables, group.gid, now, earliest.unwrap_or(upto).min(upto));
    later.or(earliest.filter(|&earliest| earliest <= upto))
}

fn has_messages(tables: &Tables, partition: &Partition) -> bool {
    segment::tail(tables, partition.pid, Visibility::CommittedNow).offset > segment::trimmed(tables, partition.pid)
}

fn queue_has_messages(tables: &Tables, queue: &Queue) -> bool {
    partition::all(tables, queue.qid).any(|partition| has_messages(tables, &partition))
}
