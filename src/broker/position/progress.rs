//! Computes the progress of consumer groups in a partition. A message is **settled** for a group when the group is done
//! with it: a consumer has processed it, or it has become a dead letter of the group.

use crate::error::Result;
use crate::pg::clock;
use crate::pg::index_scan::Visibility;
use crate::pg::table::Tables;
use crate::tables::delivery::{self, Delivery};
use crate::tables::parallel_cursor::is_parallel;
use crate::tables::partition::Partition;
use crate::tables::queue::Queue;
use crate::tables::subscription::{BEGINNING, QUEUE_MODE, Subscription};
use crate::tables::{cursor, parallel_cursor, segment};
use queen_core::ack::Lease;

/// Returns the offset after which a group starts when it reads the partition for the first time.
pub fn start_of(tables: &Tables, group: &Subscription, partition: &Partition) -> Result<i64> {
    let log_start = segment::trimmed(tables, partition.pid) + 1;
    if group.start_at == BEGINNING || partition.created_at > group.start_at {
        return Ok(log_start - 1);
    }
    let first = segment::first_since(tables, partition.pid, group.start_at)
        .unwrap_or_else(|| segment::tail(tables, partition.pid, Visibility::CommittedNow).offset + 1);
    Ok(first.max(log_start) - 1)
}

/// The offsets of a partition's stored messages. Times are microseconds since 2000-01-01 UTC.
pub struct StoredRange {
    pid: i64,
    /// Offset of the first message that retention has not deleted.
    pub first: i64,
    /// Offset of the last message that was ever stored, or -1 if the partition has never had a message.
    pub last: i64,
    pub last_write_at: Option<i64>,
    /// Caches the offset and the result of the last call of [`StoredRange::stored_at`], because consumer groups are
    /// often at the same offset.
    cached_time: Option<(i64, Option<i64>)>,
}

impl StoredRange {
    pub fn read(tables: &Tables, pid: i64) -> StoredRange {
        let tail = segment::tail(tables, pid, Visibility::CommittedNow);
        let first = segment::trimmed(tables, pid) + 1;
        StoredRange { pid, first, last: tail.offset, last_write_at: tail.written_at, cached_time: None }
    }

    pub fn stored_at(&mut self, tables: &Tables, offset: i64) -> Option<i64> {
        match self.cached_time {
            Some((cached, time)) if cached == offset => time,
            _ => {
                let time = segment::at_or_before(tables, self.pid, offset).map(|segment| segment.created_at);
                self.cached_time = Some((offset, time));
                time
            }
        }
    }

    /// Returns the storage time of the oldest message that the group still has to process, or `None` if the group has
    /// caught up.
    pub fn oldest_unsettled_at(&mut self, tables: &Tables, progress: &GroupProgress) -> Option<i64> {
        if progress.settled < self.last { self.stored_at(tables, progress.settled + 1) } else { None }
    }
}

#[derive(Clone)]
pub struct GroupProgress {
    /// The offset up to which the group is done with all messages of the partition. If a partition is consumed in
    /// parallel, messages finish out of order, so the group may also be done with messages after the offset `settled`.
    pub settled: i64,
    /// Offset of the first message that waits for a consumer, or the partition's next offset if there is none.
    pub first_pending: i64,
    /// Number of messages that the group still has to process, excluding leased ones.
    pub pending: i64,
    /// Number of leased messages.
    pub processing: i64,
    /// The group's lease that expires first, or `None` if the group has no lease in the partition.
    pub lease: Option<Lease>,
    pub leases: Vec<u128>,
}

impl GroupProgress {
    /// Reads the progress of a group in a partition. Returns `None` if the group pops only by partition name, and has
    /// never popped from this partition.
    pub fn read(
        tables: &Tables,
        queue: &Queue,
        group: &Subscription,
        partition: &Partition,
        stored: &StoredRange,
        now: i64,
    ) -> Result<Option<GroupProgress>> {
        if is_parallel(queue, partition, group)
            && let Some(received) = ReceivedMessages::read(tables, group.gid, partition.pid)
        {
            return Ok(Some(Self::of_parallel(&received, stored, now)));
        }
        let (committed, lease) = match cursor::newest(tables, group.gid, partition.pid) {
            Some(cursor) => (cursor.committed, cursor.live_lease(now).cloned()),
            None if group.registered => (start_of(tables, group, partition)?, None),
            None => return Ok(None),
        };
        let settled = committed.max(stored.first - 1);
        let delivered = lease.as_ref().map_or(settled, |lease| settled.max(lease.batch_end));
        Ok(Some(GroupProgress {
            settled,
            first_pending: delivered + 1,
            pending: stored.last - delivered,
            processing: delivered - settled,
            leases: lease.iter().map(|lease| lease.id).collect(),
            lease,
        }))
    }

    fn of_parallel(received: &ReceivedMessages, stored: &StoredRange, now: i64) -> GroupProgress {
        let upto = received.upto.max(stored.first - 1);
        let mut progress = GroupProgress {
            settled: upto,
            first_pending: upto + 1,
            pending: stored.last - upto,
            processing: 0,
            lease: None,
            leases: Vec::new(),
        };
        for delivery in &received.unsettled {
            // Do not count messages that retention has deleted.
            let first = delivery.first.max(stored.first);
            let messages = (delivery.last - first + 1).max(0);
            progress.settled = progress.settled.min(delivery.first - 1).max(stored.first - 1);
            match delivery.lease.filter(|_| delivery.is_leased(now)) {
                Some(id) => {
                    progress.processing += messages;
                    progress.leases.push(id);
                    if progress.lease.as_ref().is_none_or(|lease| lease.expires_at > delivery.due_at) {
                        let (batch_end, expires_at) = (delivery.last, delivery.due_at);
                        progress.lease = Some(Lease { id, batch_end, expires_at });
                    }
                }
                None => {
                    progress.pending += messages;
                    if messages > 0 {
                        progress.first_pending = progress.first_pending.min(first);
                    }
                }
            }
        }
        progress
    }
}

/// The value of [`Delivery::due_at`] for messages of an uncommitted pop, which become available if that pop rolls back.
pub const MAY_ROLL_BACK: i64 = i64::MAX;

#[derive(Default)]
pub struct ReceivedMessages {
    /// Offset of the last message that the group has received.
    pub upto: i64,
    /// The messages that the group has popped but is not done with, including those of uncommitted pops.
    pub unsettled: Vec<Delivery>,
}

impl ReceivedMessages {
    /// Reads which messages of a partition a group has received. Returns `None` unless the group's consumers have begun
    /// to process the partition in parallel.
    pub fn read(tables: &Tables, gid: i64, pid: i64) -> Option<ReceivedMessages> {
        let mut received = Self::of_cursor(tables, gid, pid)?;
        received.unsettled.splice(..0, delivery::of_partition(tables, gid, pid));
        Some(received)
    }

    /// Works like [`Self::read`], but skips the table `delivery`, which can list millions of popped messages. The
    /// returned [`Self::unsettled`] lists only messages whose pop is uncommitted or was rolled back.
    pub fn of_cursor(tables: &Tables, gid: i64, pid: i64) -> Option<ReceivedMessages> {
        let received = parallel_cursor::newest(tables, gid, pid)?.received;
        let (next, _) = received.next(|row| parallel_cursor::other_writer(tables, gid, pid, row));
        let unsettled = next.taken.iter().map(|taken| {
            // Messages whose pop was rolled back can be delivered again at once.
            let due_at = if taken.row == next.row { clock::now() } else { MAY_ROLL_BACK };
            Delivery::new(gid, pid, due_at, taken.first, taken.last)
        });
        Some(ReceivedMessages { upto: received.upto, unsettled: unsettled.collect() })
    }

    /// Returns the offset up to which the group is done with all messages.
    pub fn settled(&self) -> i64 {
        self.unsettled.iter().map(|delivery| delivery.first - 1).fold(self.upto, i64::min)
    }
}

/// Finds the slowest consumer group in a partition, whose progress is shown as the progress of the whole queue. The
/// default group `__QUEUE_MODE__` determines the progress that is shown for a partition only if no other group reads
/// the partition.
#[derive(Default)]
pub struct SlowestGroup(Option<(bool, GroupProgress)>);

impl SlowestGroup {
    pub fn consider(&mut self, group: &Subscription, progress: GroupProgress) {
        let order =
            |(is_queue_mode, progress): &(bool, GroupProgress)| (*is_queue_mode, progress.settled, -progress.pending);
        let candidate = (group.name == QUEUE_MODE, progress);
        if self.0.as_ref().is_none_or(|slowest| order(&candidate) < order(slowest)) {
            self.0 = Some(candidate);
        }
    }

    /// Returns the progress of the slowest group. If no group reads the partition, treats all messages as pending.
    pub fn progress(self, stored: &StoredRange) -> GroupProgress {
        self.0.map_or_else(
            || GroupProgress {
                settled: stored.first - 1,
                first_pending: stored.first,
                pending: stored.last - stored.first + 1,
                processing: 0,
                lease: None,
                leases: Vec::new(),
            },
            |(_, progress)| progress,
        )
    }
}
