//! Claims messages of one partition for a pop: selects the messages, and leases them to the consumer group.
//! [`super::choose_partitions`] chooses the partition.

mod parallel;
mod undeliverable;

use crate::broker::consume::delivery_hints::{self, IfLeased, WINDOW_FULL, due_at};
use crate::broker::consume::segment_cache::{self, ClaimedSegment};
use crate::broker::position::progress::start_of;
use crate::broker::settle::last_lease::{self, LeasedFrom};
use crate::error::Result;
use crate::pg::index_scan::Visibility;
use crate::pg::row::IfLocked;
use crate::pg::table::Tables;
use crate::pg::{clock, transaction};
use crate::tables::cursor::{self, Cursor, LockedCursor};
use crate::tables::delivery_hint::DueHint;
use crate::tables::parallel_cursor::{self, is_parallel};
use crate::tables::partition::Partition;
use crate::tables::queue::Queue;
use crate::tables::segment;
use crate::tables::subscription::Subscription;
pub use parallel::settle_unreceived;
use queen_core::ack::Lease;
use queen_core::id::lease_id;
use queen_core::parallel::Writer;
use std::cell::Cell;
use undeliverable::{FiledCount, Next};

/// Number of uncompressed bytes after which a pop stops reading messages. A pop's result must fit into memory, and its
/// JSON must not exceed PostgreSQL's limit of 1 GB per value.
pub const POP_BYTES: usize = 64 << 20;

/// How many more messages and bytes a pop may claim, and how it leases them.
#[derive(Clone)]
pub struct ClaimRequest {
    pub messages: i64,
    pub bytes: usize,
    /// Whether the field `bytes` is a strict size limit, which only the pop's first message may exceed. If
    /// `exact_bytes` is false, a pop may exceed its size limit by the messages in the last table row that it reads.
    pub exact_bytes: bool,
    pub has_messages: bool,
    /// Whether the pop has left a message in the queue because the message would exceed the pop's size limit.
    pub is_full: Cell<bool>,
    /// Length of the lease in seconds, or `None` for the queue's `leaseTime`.
    pub lease_seconds: Option<i32>,
    /// Whether the pop acknowledges the messages at once, without a lease.
    pub auto_ack: bool,
    /// The id of the pop's lease, or `None` until the pop has claimed messages.
    lease_id: Cell<Option<u128>>,
}

impl ClaimRequest {
    /// Creates a request for at most `batch` messages, whose sizes ([`segment_cache::size`]) add up to at most
    /// `max_bytes`.
    pub fn new(batch: i32, lease_seconds: Option<i32>, auto_ack: bool, max_bytes: Option<usize>) -> ClaimRequest {
        ClaimRequest {
            messages: i64::from(batch),
            bytes: max_bytes.unwrap_or(POP_BYTES).min(POP_BYTES),
            exact_bytes: max_bytes.is_some(),
            has_messages: false,
            is_full: Cell::new(false),
            lease_seconds,
            auto_ack,
            lease_id: Cell::new(None),
        }
    }

    /// Returns the id of the pop's lease. If the pop has no lease id yet, creates one that encodes the group and the
    /// partition.
    fn lease(&self, gid: i64, pid: i64, now: i64) -> u128 {
        let id = self.lease_id.get().unwrap_or_else(|| lease_id(clock::to_unix(now), gid, pid));
        self.lease_id.set(Some(id));
        id
    }

    /// Returns whether a message of this size exceeds the pop's limit of bytes, and if so, marks the pop as full.
    fn refuses(&self, bytes: usize) -> bool {
        let refused = self.exact_bytes && self.has_messages && bytes > self.bytes;
        self.is_full.set(self.is_full.get() || refused);
        refused
    }
}

/// The messages that a pop has claimed from one partition.
pub struct Batch {
    pub queue: String,
    pub partition: Partition,
    pub group: String,
    pub first: i64,
    pub last: i64,
    pub lease: Option<u128>,
    pub attempt: i32,
    /// How often the first message of the batch has failed. Only the first message of a batch can have failed before.
    pub failures: i32,
    /// How many times consumers have returned the batch's first message to the queue without reporting a failure. The
    /// number of times that a message was returned to the queue is always 0 unless its partition is consumed in
    /// parallel.
    pub deferrals: i32,
    pub segments: Vec<ClaimedSegment>,
    /// Uncompressed size of the table rows that contain the claimed messages, in bytes.
    pub bytes: usize,
}

pub enum Claim {
    Batch(Box<Batch>),
    /// The pop has claimed messages of a partition that several consumers can process at once. Within each batch, all
    /// messages have the same failure count and delivery count.
    Parallel {
        batches: Vec<Batch>,
        /// Whether later pops must return to the partition, because it may have more messages for the group.
        may_have_more: bool,
    },
    /// The group gets no messages from the partition before this time, because of a lease, a pause or a delay.
    NotBefore(i64),
    /// The consumer group has finished all of the partition's messages, the last of which has this offset.
    Empty(i64),
    Busy,
}

#[derive(Clone, Copy)]
pub enum FoundBy<'a> {
    /// The pop has followed a delivery hint, a row that says that the partition may have messages. If the pop claims no
    /// messages, the caller of [`claim`] decides whether later pops must still visit the partition.
    Hint(&'a DueHint, IfLeased),
    /// The client has named the partition, or the pop is checking all partitions of the queue.
    NameOrSweep,
}

/// Claims the messages of a partition that a consumer group can get now. Returns `CorruptSegment` if the table row with
/// the first message to deliver is damaged. An error claims no message, so the caller may still commit.
pub fn claim(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    group: &Subscription,
    request: &ClaimRequest,
    found_by: FoundBy<'_>,
) -> Result<Claim> {
    let claiming = Claiming { tables, queue, partition, group, request, found_by };
    if is_parallel(queue, partition, group) {
        return parallel::claim(&claiming);
    }
    let skips = |cursor: &Cursor| match found_by {
        FoundBy::Hint(due, IfLeased::Skip) => cursor.keeps_hint(due.hint.due_at, clock::now()).is_some(),
        _ => false,
    };
    let (mut cursor, missing) = match cursor::lock_unless(tables, group.gid, partition.pid, IfLocked::Skip, skips) {
        LockedCursor::Busy => return Ok(Claim::Busy),
        LockedCursor::Held(cursor) => (*cursor, false),
        // The group's first parallel pop has replaced the cursor, although this pop has read other queue options.
        LockedCursor::Missing if let Some(newest) = parallel_cursor::newest(tables, group.gid, partition.pid) => {
            cursor::cancel_creation(group.gid, partition.pid);
            // An uncommitted pop may roll back together with the change of the options.
            return if newest.writer == Writer::Committed { parallel::claim(&claiming) } else { Ok(Claim::Busy) };
        }
        LockedCursor::Missing => (Cursor::initial(group.gid, partition.pid, start_of(tables, group, partition)?), true),
    };
    let mut filed = FiledCount::default();
    let claimed = claiming.claim_from(&mut cursor, &mut filed);
    let written = match claimed {
        Ok(Claim::Batch(_)) => true,
        Ok(ref nothing) if filed.any() => {
            claiming.write_without_batch(&mut cursor, nothing);
            true
        }
        Ok(Claim::Empty(_)) => matches!(found_by, FoundBy::Hint(..)) && skip_trimmed(tables, &mut cursor, missing),
        _ => false,
    };
    if missing && !written {
        cursor::cancel_creation(group.gid, partition.pid);
    }
    match claimed {
        Ok(Claim::Empty(_)) => Ok(Claim::Empty(cursor.committed)),
        other => other,
    }
}

/// Moves a group's cursor past the messages that retention has deleted, and returns whether it wrote the cursor. Call
/// this function before deleting the delivery hint that points pops to the partition. A concurrent push that sees a
/// group lag behind assumes that the group still has a delivery hint for the partition and writes none, so pops would
/// miss the pushed messages.
fn skip_trimmed(tables: &Tables, cursor: &mut Cursor, missing: bool) -> bool {
    let trimmed = segment::trimmed(tables, cursor.pid);
    // If the group has no stored cursor in the partition, and starts right after the messages that retention has
    // deleted, store its cursor although it does not move.
    let behind = cursor.committed < trimmed || (missing && trimmed >= 0 && cursor.committed == trimmed);
    if behind {
        cursor.committed = trimmed;
        cursor.lease = None;
        cursor.deliveries.advance(trimmed);
        cursor::replace(tables, cursor);
    }
    behind
}

struct Claiming<'a> {
    tables: &'a Tables,
    queue: &'a Queue,
    partition: &'a Partition,
    group: &'a Subscription,
    request: &'a ClaimRequest,
    found_by: FoundBy<'a>,
}

impl Claiming<'_> {
    fn claim_from(&self, cursor: &mut Cursor, filed: &mut FiledCount) -> Result<Claim> {
        let Claiming { tables, queue, partition, group, request, found_by } = *self;
        let now = clock::now();
        if let Some(time) = cursor.busy_until(now) {
            return Ok(Claim::NotBefore(time));
        }
        // Do not redeliver messages that this transaction has leased: it holds the lock on the consumer group's cursor,
        // so it can acknowledge them even after the lease has expired.
        if cursor.is_own_lease() {
            return Ok(Claim::Busy);
        }
        let found = match self.deliverable(cursor, filed, now)? {
            Deliverable::Messages(found) => found,
            Deliverable::Later(time) => return Ok(Claim::NotBefore(time)),
            Deliverable::Nothing => return Ok(Claim::Empty(cursor.committed)),
        };
        let Messages { segments, bytes, first, last, leased_after, written_at } = found;

        let hinted_at = cursor.hinted_at();
        cursor.lease = None;
        cursor.not_before = None;
        let attempt = cursor.deliveries.record(first, last);
        let failures = cursor.retries;
        let lease = if request.auto_ack {
            cursor.committed = last;
            cursor.retries = 0;
            cursor.failing_since = None;
            cursor.deliveries.advance(last);
            transaction::require_durable();
            None
        } else {
            let seconds = request.lease_seconds.unwrap_or(queue.options.lease_time);
            // Move the group's cursor to just before the first leased message, past any that retention has deleted.
            cursor.committed = leased_after;
            let expires_at = now + i64::from(seconds) * 1_000_000;
            let id = request.lease(group.gid, partition.pid, now);
            last_lease::record(id, LeasedFrom::OneOrdered { gid: group.gid, pid: partition.pid });
            cursor.lease = Some(Lease { id, batch_end: last, expires_at });
            Some(id)
        };
        match found_by {
            FoundBy::Hint(due, _) => delivery_hints::replace_claimed_cursor(tables, cursor, due),
            FoundBy::NameOrSweep => {
                cursor::replace(tables, cursor);
                if group.registered {
                    delivery_hints::remove_for_found_messages(tables, queue, cursor, written_at);
                    delivery_hints::move_to_cursor(tables, hinted_at, cursor);
                }
            }
        }
        Ok(Claim::Batch(Box::new(Batch {
            queue: queue.name.clone(),
            partition: partition.clone(),
            group: group.name.clone(),
            first,
            last,
            lease,
            attempt: if request.auto_ack { 1.max(attempt) } else { attempt },
            failures,
            deferrals: 0,
            segments,
            bytes,
        })))
    }

    /// Finds the messages after the consumer group's cursor that can be delivered now. Turns undeliverable messages
    /// into dead letters, and moves the group's cursor past them in memory only.
    fn deliverable(&self, cursor: &mut Cursor, filed: &mut FiledCount, now: i64) -> Result<Deliverable> {
        let Claiming { tables, queue, partition, group, request, .. } = *self;
        let trimmed = segment::trimmed(tables, partition.pid);
        loop {
            let from = (cursor.committed + 1).max(trimmed + 1);
            let delay = i64::from(queue.options.delayed_processing) * 1_000_000;
            let reader = PartitionReader { tables, pid: partition.pid, from, trimmed, now, delay };
            let mut found = match if group.conflation { reader.newest(request)? } else { reader.in_order(request)? } {
                Deliverable::Messages(found) => found,
                nothing => return Ok(nothing),
            };
            if queue.options.window_buffer > 0 {
                let open_at = due_at(queue, found.written_at);
                let waiting = segment::tail(tables, partition.pid, Visibility::CommittedNow).offset - cursor.committed;
                if open_at > now && waiting < i64::from(WINDOW_FULL) {
                    return Ok(Deliverable::Later(open_at));
                }
            }
            if !undeliverable::is_possible(&queue.options, cursor, &found) {
                return Ok(Deliverable::Messages(found));
            }
            match self.file_undeliverable(cursor, &mut found, filed, now)? {
                Next::Deliver => return Ok(Deliverable::Messages(found)),
                Next::ReadOn => {}
                Next::Stop => return Ok(Deliverable::Later(now)),
            }
        }
    }

    /// Stores the consumer group's cursor after a pop has created dead letters, but delivered no messages.
    fn write_without_batch(&self, cursor: &mut Cursor, nothing: &Claim) {
        let hinted_at = cursor.hinted_at();
        cursor.lease = None;
        cursor.not_before = None;
        cursor::replace(self.tables, cursor);
        if self.group.registered {
            match nothing {
                Claim::NotBefore(time) => delivery_hints::move_to_delay(self.tables, hinted_at, cursor, *time),
                _ => delivery_hints::move_to_cursor(self.tables, hinted_at, cursor),
            }
        }
    }
}

struct PartitionReader<'a> {
    tables: &'a Tables,
    pid: i64,
    /// Offset of the first stored message that the group still has to process.
    from: i64,
    /// Offset of the partition's last message that retention has deleted.
    trimmed: i64,
    now: i64,
    /// Time for which the queue holds back each new message before delivering it, in microseconds.
    delay: i64,
}

struct Messages {
    segments: Vec<ClaimedSegment>,
    bytes: usize,
    /// First offset of the messages to deliver.
    first: i64,
    last: i64,
    /// The offset just before the first message that the pop's lease covers. If the group gets only a partition's
    /// newest message, the lease also covers the skipped older ones.
    leased_after: i64,
    /// Time at which the oldest leased message was stored.
    written_at: i64,
}

enum Deliverable {
    Messages(Messages),
    /// The partition has messages, but none can be delivered before this time.
    Later(i64),
    Nothing,
}

impl PartitionReader<'_> {
    /// Reads the partition's messages in order, one table row at a time, until the pop has enough.
    fn in_order(&self, request: &ClaimRequest) -> Result<Deliverable> {
        let PartitionReader { tables, pid, from, trimmed, now, delay } = *self;
        let mut segments: Vec<ClaimedSegment> = Vec::new();
        let mut bytes = 0;
        let mut later = None;
        let mut cut = i64::MAX;
        // If the table row with the first message to deliver is cached, start reading at the offset of that row's first
        // message, which saves two index scans.
        let start = segment_cache::base_of(pid, from).filter(|&base| base > trimmed).unwrap_or(from);
        segment::walk_heads(tables, pid, start, from.saturating_add(request.messages - 1), |head, load| {
            // A cached offset is stale if the extension was recreated, so the scan may start too early and must skip
            // messages that the group has finished.
            if head.end < from {
                return Ok(true);
            }
            let visible = head.created_at + delay;
            // Unless the queue delays its messages, deliver them whatever their creation time, which can be in the
            // future after a clock change.
            if delay > 0 && visible > now {
                later = Some(visible);
                return Ok(false);
            }
            let enough = head.end - from + 1 >= request.messages;
            let segment = segment_cache::load(pid, head, load);
            match segment.check() {
                Ok(raw) if request.exact_bytes && bytes + segment.counted_bytes(raw) > request.bytes => {
                    let upto = segment.end.min(from.saturating_add(request.messages - 1));
                    let first_always_fits = !request.has_messages && segments.is_empty();
                    match segment.fitting(from, upto, request.bytes - bytes, first_always_fits) {
                        Ok((fits, more)) => {
                            if fits < upto {
                                request.is_full.set(true);
                                cut = fits;
                            }
                            if fits >= segment.base.max(from) {
                                bytes += more;
                                segments.push(segment);
                            } else if segments.is_empty() {
                                // The message exceeds the pop's limit of bytes, so leave it to the next pop.
                                later = Some(now);
                            }
                        }
                        Err(e) if segments.is_empty() => return Err(e),
                        Err(_) => return Ok(false),
                    }
                }
                Ok(raw) => {
                    bytes += if request.exact_bytes { segment.counted_bytes(raw) } else { raw };
                    segments.push(segment);
                }
                // Deliver the messages that precede a damaged segment, and let the next pop report the damage.
                Err(e) if segments.is_empty() => return Err(e),
                Err(_) => return Ok(false),
            }
            Ok(!enough && !request.is_full.get() && bytes < request.bytes)
        })?;
        let Some((oldest, newest)) = segments.first().zip(segments.last()) else {
            return Ok(later.map_or(Deliverable::Nothing, Deliverable::Later));
        };
        // The first segment (row with messages) that the pop has read may begin before the group's next offset, or
        // after it if retention deleted messages.
        let first = from.max(oldest.base);
        let last = newest.end.min(first + request.messages - 1).min(cut);
        let written_at = oldest.created_at;
        Ok(Deliverable::Messages(Messages { segments, bytes, first, last, leased_after: first - 1, written_at }))
    }

    /// Reads only the partition's newest deliverable message, for a group that skips older ones (`conflation`). Offsets
    /// are assigned in commit order, so no message can later appear below the newest visible offset.
    fn newest(&self, request: &ClaimRequest) -> Result<Deliverable> {
        let PartitionReader { tables, pid, from, now, delay, .. } = *self;
        let tail = segment::tail(tables, pid, Visibility::CommittedNow);
        let Some(oldest) = tail.written_at.and_then(|_| segment::at_or_before(tables, pid, from)) else {
            return Ok(Deliverable::Nothing);
        };
        let invisible = if delay > 0 { segment::first_since(tables, pid, now - delay + 1) } else { None };
        let last = invisible.map_or(tail.offset, |base| base - 1);
        if last < from {
            let is_delayed = tail.offset >= from;
            return Ok(if is_delayed { Deliverable::Later(oldest.created_at + delay) } else { Deliverable::Nothing });
        }
        // Return nothing if retention has just deleted the message that this pop was about to deliver.
        let Some(stored) = segment::holding(tables, pid, last) else { return Ok(Deliverable::Nothing) };
        let segment = segment_cache::single(&stored, last)?;
        let bytes = segment.check()?;
        if request.refuses(bytes) {
            return Ok(Deliverable::Later(now));
        }
        let written_at = oldest.created_at;
        Ok(Deliverable::Messages(Messages {
            segments: vec![segment],
            bytes,
            first: last,
            last,
            leased_after: from - 1,
            written_at,
        }))
    }
}
