//! Applies acknowledgments: finds the acknowledged messages, and updates the consumer group's cursor (its position in
//! the partition). A failed message's dead letter is written in the transaction that moves the group past it.

pub mod parallel;

use crate::broker::consume::{delivery_hints, segment_cache};
use crate::broker::dead_letters::file::{self, Failure, Found};
use crate::broker::inspect::find_message;
use crate::broker::settle::last_lease::{self, LeasedFrom};
use crate::error::{Error, Result};
use crate::pg::row::IfLocked;
use crate::pg::table::Tables;
use crate::pg::{clock, transaction};
use crate::tables::cursor::{self, Cursor, LockedCursor};
use crate::tables::parallel_cursor::{self, is_parallel};
use crate::tables::partition::{self, Partition};
use crate::tables::queue::{self, Queue};
use crate::tables::segment::{self, Stored};
use crate::tables::subscription::{self, Subscription};
use queen_core::ack::{AckResult, Acknowledgment, FailurePolicy, Position, Settlement, Status, settle};
use queen_core::classify::{Class, Rules, classify, read_report};
use queen_core::segment::{DecompressedSegment, Segment, transaction_hash};
use queen_core::{id, retry};
use std::cell::OnceCell;
use std::collections::HashMap;

pub const NO_CONSUMER: &str = "consumer not found";
pub const NO_PARTITION: &str = "partition not found";

/// An acknowledgment of one message, as the client has sent it.
#[derive(Clone, Copy)]
pub struct Ack<'a> {
    pub transaction_id: &'a str,
    pub status: Status,
    pub error: Option<&'a str>,
    pub reason: Option<&'a str>,
    /// Pause before the message is delivered again, in microseconds, or `None` if the queue's options decide.
    pub delay: Option<i64>,
}

impl Ack<'_> {
    /// Returns the status that the client has sent, or `NonRetryable` for a failure that a retry cannot fix.
    fn effective_status(&self, rules: Option<&Rules>) -> Status {
        // A failure with a retry delay is always retryable, because the consumer has asked to get the message again.
        if self.status != Status::Failed || self.delay.is_some() {
            return self.status;
        }
        let said = read_report(self.reason, self.error);
        let reason = said.reason.as_deref().unwrap_or_default();
        let (class, _) = classify(&said, reason, self.error.unwrap_or_default(), rules);
        if retry::is_retryable(reason, class, said.code.as_deref()) { Status::Failed } else { Status::NonRetryable }
    }
}

/// Returns the partition with this id and its queue. Returns `None` if the partition does not exist or belongs to
/// another tenant.
pub fn partition_of(tables: &Tables, tenant: u128, partition_id: u128) -> Result<Option<(Partition, Queue)>> {
    let Some(partition) = partition::by_id(tables, partition_id) else { return Ok(None) };
    let queue = queue::by_qid(tables, partition.qid)?.filter(|q| q.tenant == tenant);
    Ok(queue.map(|queue| (partition, queue)))
}

/// Applies acknowledgments that are for the same partition, group and lease id. `lease` is `None` if the client has
/// sent no lease id. Returns `CorruptSegment` if a segment is damaged. Problems other than damaged data, such as an
/// expired lease, are reported in the result of each acknowledgment, and not as `Err`.
pub fn acks(
    tables: &Tables,
    tenant: u128,
    partition_id: u128,
    group: &str,
    lease: Option<u128>,
    acks: &[Ack<'_>],
) -> Result<Vec<AckResult>> {
    acks_of_reached(tables, reach(tables, tenant, partition_id, group)?, lease, acks)
}

/// Applies acknowledgments like [`acks`]. The group's cursor must be unchanged since this transaction locked it with
/// [`reach`].
pub fn acks_of_reached(
    tables: &Tables,
    reached: Reached,
    lease: Option<u128>,
    acks: &[Ack<'_>],
) -> Result<Vec<AckResult>> {
    let Held { cursor, partition, queue, group } = match reached {
        Reached::Held(held) => *held,
        Reached::Parallel(found) => {
            let (partition, queue, group) = &*found;
            let consumer = Consumer { tables, queue, partition, group };
            return parallel::acks(&consumer, lease, acks);
        }
        Reached::Refused(why) => return Ok(vec![refused(why); acks.len()]),
    };
    let consumer = Consumer { tables, queue: &queue, partition: &partition, group: &group };
    // If the client's lease is not valid any more, all its acknowledgments are refused, so do not search for their
    // messages.
    let dead = lease.is_some_and(|l| cursor.live_lease(clock::now()).is_none_or(|live| live.id != l));
    let (after, end) = match &cursor.lease {
        Some(leased) if !dead => (delivered_after(&cursor, &group), leased.batch_end),
        _ => (cursor.committed, cursor.committed),
    };
    let stored = span_segments(tables, partition.pid, after, end)?;
    let span = Span::new(&stored, after, end, acks.len())?;
    let places = if dead { vec![Position::NotFound; acks.len()] } else { consumer.resolve(&cursor, &span, acks)? };
    let failed = acks.iter().any(|ack| ack.status == Status::Failed);
    let compiled = if failed { file::compiled(&queue.options) } else { None };
    let rules = compiled.as_ref().map(|compiled| &compiled.0);
    let items: Vec<Acknowledgment> = places
        .into_iter()
        .zip(acks)
        .map(|(position, ack)| Acknowledgment { position, status: ack.effective_status(rules) })
        .collect();
    let first_failure = items.iter().zip(acks).filter_map(|(item, ack)| match item.position {
        // A dead letter is not delivered again, so its delay would only hold up the messages after it.
        Position::Offset(offset) if item.status == Status::DeadLetter => Some((offset, None)),
        Position::Offset(offset) if item.status != Status::Completed => Some((offset, ack.delay)),
        _ => None,
    });
    let delay = first_failure.min().and_then(|(_, delay)| delay);
    consumer.settle(cursor, lease, &items, delay, Some(&span), |offset| {
        // A dead letter gets the error text from its message's acknowledgment or, if that has none, from the first
        // acknowledgment in the list `acks` that has one.
        let at = items.iter().position(|i| i.position == Position::Offset(offset) && i.status != Status::Completed);
        let own = at.and_then(|i| acks.get(i));
        let text = own.and_then(|a| a.error).or_else(|| acks.iter().find_map(|a| a.error));
        let at_once = at.is_some_and(|i| matches!(items[i].status, Status::DeadLetter | Status::NonRetryable));
        failure_report(own, text, at_once)
    })
}

/// Returns the description of a failure for the message's dead letter. `at_once` is true if the message gets no further
/// attempt, regardless of how many retries it has left.
fn failure_report(ack: Option<&Ack<'_>>, text: Option<&str>, at_once: bool) -> Reported {
    let said = read_report(ack.and_then(|ack| ack.reason), text);
    let reason = said.reason.as_deref().unwrap_or(if at_once { "fatal" } else { "retries_exhausted" });
    let text = text.unwrap_or("Retries exhausted").to_owned();
    Reported { text, reason: reason.to_owned(), class: said.class, code: said.code }
}

/// Returns the result of an acknowledgment that is refused for the reason `why`.
pub fn refused(why: &'static str) -> AckResult {
    AckResult { error: Some(why), ..AckResult::default() }
}

#[derive(Clone)]
pub enum Reached {
    Held(Box<Held>),
    /// In a parallel partition, each consumer locks only its leased messages, and not the consumer group's cursor.
    Parallel(Box<(Partition, Queue, Subscription)>),
    Refused(&'static str),
}

/// Locks a group's cursor in a partition, waiting for other transactions if necessary.
pub fn reach(tables: &Tables, tenant: u128, partition_id: u128, group: &str) -> Result<Reached> {
    let Some((partition, queue)) = partition_of(tables, tenant, partition_id)? else {
        return Ok(Reached::Refused(NO_PARTITION));
    };
    let Some(group) = subscription::find(tables, queue.qid, group) else { return Ok(Reached::Refused(NO_CONSUMER)) };
    let has_parallel_cursor = || parallel_cursor::newest(tables, group.gid, partition.pid).is_some();
    if is_parallel(&queue, &partition, &group) && has_parallel_cursor() {
        return Ok(Reached::Parallel(Box::new((partition, queue, group))));
    }
    if cursor::newest(tables, group.gid, partition.pid).is_none() {
        return Ok(match has_parallel_cursor() {
            true => Reached::Parallel(Box::new((partition, queue, group))),
            false => Reached::Refused(NO_CONSUMER),
        });
    }
    Ok(match cursor::lock_newest(tables, group.gid, partition.pid, IfLocked::Wait) {
        LockedCursor::Held(cursor) => Reached::Held(Box::new(Held { cursor: *cursor, partition, queue, group })),
        LockedCursor::Missing | LockedCursor::Busy => Reached::Refused(NO_CONSUMER),
    })
}

/// Acknowledges all messages of a lease as successful. Returns the number of acknowledged messages, or 0 if the lease
/// has ended.
pub fn whole_lease(tables: &Tables, tenant: u128, lease: u128) -> Result<i64> {
    let leased_from = last_lease::partitions_of(lease);
    let cursors = match leased_from {
        LeasedFrom::OneOrdered { gid, pid } => vec![(gid, pid)],
        LeasedFrom::OnlyParallel => Vec::new(),
        LeasedFrom::Any => cursor::of_lease(tables, lease),
    };
    let mut completed = 0;
    for (gid, pid) in cursors {
        let Some(held) = held(tables, tenant, lease, gid, pid)? else { continue };
        let end = held.cursor.lease.as_ref().map_or(held.cursor.committed, |l| l.batch_end);
        completed += end - held.cursor.committed;
        let consumer = Consumer { tables, queue: &held.queue, partition: &held.partition, group: &held.group };
        let item = Acknowledgment { position: Position::Offset(end), status: Status::Completed };
        consumer.settle(held.cursor, Some(lease), &[item], None, None, |_| Reported::default())?;
    }
    if !matches!(leased_from, LeasedFrom::OneOrdered { .. }) {
        completed += parallel::complete_lease(tables, tenant, lease)?;
    }
    Ok(completed)
}

/// A consumer group's cursor (its position and lease in a partition), which this transaction has locked.
#[derive(Clone)]
pub struct Held {
    pub cursor: Cursor,
    pub partition: Partition,
    pub queue: Queue,
    pub group: Subscription,
}

/// Locks a group's cursor, the row with its position in a partition. Returns `None` if `lease` is not the group's
/// current lease on the partition, or belongs to another tenant.
pub fn held(tables: &Tables, tenant: u128, lease: u128, gid: i64, pid: i64) -> Result<Option<Held>> {
    let Some(partition) = partition::by_pid(tables, pid) else { return Ok(None) };
    let Some(queue) = queue::by_qid(tables, partition.qid)?.filter(|q| q.tenant == tenant) else { return Ok(None) };
    let Some(group) = subscription::by_gid(tables, gid) else { return Ok(None) };
    if is_parallel(&queue, &partition, &group) && parallel_cursor::newest(tables, gid, pid).is_some() {
        return Ok(None);
    }
    // Do not lock the group's cursor if the lease has ended, because the lock would keep other consumers from popping.
    let has_ended = |cursor: &Cursor| cursor.live_lease(clock::now()).is_none_or(|live| live.id != lease);
    let LockedCursor::Held(cursor) = cursor::lock_unless(tables, gid, pid, IfLocked::Wait, has_ended) else {
        return Ok(None);
    };
    if has_ended(&cursor) {
        return Ok(None);
    }
    Ok(Some(Held { cursor: *cursor, partition, queue, group }))
}

/// The client's description of a failure, which is stored in the dead letter.
#[derive(Default)]
struct Reported {
    text: String,
    reason: String,
    class: Option<Class>,
    code: Option<String>,
}

/// Maximum delay before a failed message is retried, in milliseconds: a hundred years. The retry delay doubles with
/// each failure, so the timestamp of the retry could overflow without a limit.
const MAX_PAUSE: i64 = 100 * 365 * 86_400_000;

/// A consumer group that acknowledges messages of a partition.
struct Consumer<'a> {
    tables: &'a Tables,
    queue: &'a Queue,
    partition: &'a Partition,
    group: &'a Subscription,
}

impl Consumer<'_> {
    fn settle(
        &self,
        mut cursor: Cursor,
        lease: Option<u128>,
        items: &[Acknowledgment],
        delay: Option<i64>,
        span: Option<&Span<'_>>,
        reported: impl Fn(i64) -> Reported,
    ) -> Result<Vec<AckResult>> {
        let now = clock::now();
        let options = &self.queue.options;
        let retries = retry::RetryTiming::of(options);
        let policy = FailurePolicy {
            retry_limit: match delay {
                Some(_) => i32::MAX,
                // Do not retry the message if the queue's time limit for retries has passed.
                None if retries.is_out_of_time(cursor.failing_since, now) => 0,
                None => options.retry_limit,
            },
            dead_letter: options.dead_letter_enabled(),
            conflating: self.group.conflation,
        };
        let before = cursor.clone();
        let Settlement {
            cursor: next, dead_letter, dead_letter_retries, failure_counted, cursor_changed, results, ..
        } = settle(&cursor.as_ack_state(), lease, cursor.lease_clock(now), items, &policy);
        if !cursor_changed {
            return Ok(results);
        }
        let failing_since = cursor.failing_since.unwrap_or(now);
        if let Some(offset) = dead_letter {
            let reported = reported(offset);
            let failure = Failure {
                offset,
                text: reported.text.into(),
                reason: reported.reason.into(),
                class: reported.class,
                code: reported.code,
                retries: dead_letter_retries,
                attempts: cursor.deliveries.attempts_of(offset),
                first_failed_at: failing_since,
                now,
            };
            let found = span.map(|span| span.message(offset)).transpose()?.flatten();
            file::file(self.tables, self.queue, self.partition, self.group, &failure, found)?;
        }
        cursor.failing_since = (next.retries > 0).then_some(failing_since);
        cursor.committed = next.committed;
        cursor.retries = next.retries;
        cursor.lease = next.lease;
        cursor.not_before = match delay {
            Some(delay) if cursor.lease.is_none() => Some(now.saturating_add(delay)),
            _ if failure_counted => self.pause(&retries, cursor.retries, now),
            _ => None,
        };
        // Forget the number of delivery attempts only for messages that the group is done with.
        cursor.deliveries.advance(cursor.committed);
        delivery_hints::replace_cursor(self.tables, &before, &cursor, self.group);
        transaction::require_durable();
        if before.hinted_at().is_some() && cursor.lease.is_none() {
            // Wake one waiting consumer, because only one can lease the partition, unless it has become parallel. For a
            // delayed retry, wake all consumers to tell them when it is due, because a single one might be busy then.
            let wakes_all = cursor.not_before.is_some() || is_parallel(self.queue, self.partition, self.group);
            let consumers = if wakes_all { usize::MAX } else { 1 };
            transaction::wake_some_consumers(self.queue.qid, consumers);
        }
        Ok(results)
    }

    /// Returns the time at which a failed message may be retried, or `None` if it may be retried at once. `failures` is
    /// the number of failures of the message.
    fn pause(&self, retries: &retry::RetryTiming, failures: i32, now: i64) -> Option<i64> {
        let random = || {
            // Put the process id into the random seed, so that messages that fail at the same time in different
            // sessions get different retry delays.
            let seed = format!("{now} {} {} {}", self.group.gid, self.partition.pid, std::process::id());
            (transaction_hash(&seed) >> 11) as f64 / (1u64 << 53) as f64
        };
        let pause = retries.delay(failures, if retries.jitter > 0.0 { random() } else { 0.5 });
        (pause > 0).then(|| now + pause.min(MAX_PAUSE) * 1000)
    }

    /// Finds the offsets of the acknowledged messages. Searches the leased messages first, and then the whole
    /// partition, to recognise messages that the group is already done with.
    fn resolve(&self, cursor: &Cursor, span: &Span<'_>, acks: &[Ack<'_>]) -> Result<Vec<Position>> {
        let after = span.committed;
        acks.iter()
            .map(|ack| {
                if let Some(offset) = span.find(ack.transaction_id)? {
                    return Ok(Position::Offset(offset));
                }
                let found = find_message::find(self.tables, self.partition.pid, ack.transaction_id)?;
                // If the group holds no lease on the partition, it may acknowledge any message after its cursor. With a
                // lease, the group may not acknowledge messages beyond the leased ones. With conflation (only a
                // partition's newest message is delivered), the group may also acknowledge the older, skipped messages.
                let free = if cursor.lease.is_none() { i64::MAX } else { after };
                let above = found.iter().map(|f| f.offset).find(|&o| o > cursor.committed && o <= free);
                let below = found.iter().map(|f| f.offset).find(|&o| o <= cursor.committed);
                Ok(above.or(below).map_or(Position::NotFound, Position::Offset))
            })
            .collect()
    }
}

/// Two maps for finding a leased message's offset: by message id, and by the hash of its deduplication key.
type SpanMap = (HashMap<u128, i64>, HashMap<u64, Vec<i64>>);

/// The stored messages of a lease, prepared for finding the message that an acknowledgment names.
struct Span<'s> {
    committed: i64,
    end: i64,
    segments: Vec<(i64, &'s Stored, Segment<'s>, OnceCell<DecompressedSegment<'s>>)>,
    map: Option<SpanMap>,
}

impl<'s> Span<'s> {
    /// If a client acknowledges at least this many messages, building a map of all leased messages is faster than
    /// searching for each transaction id.
    const MIN_IDS_FOR_MAP: usize = 4;

    fn new(stored: &'s [Stored], committed: i64, end: i64, ids: usize) -> Result<Span<'s>> {
        let mut segments = Vec::with_capacity(stored.len());
        for s in stored {
            segments.push((s.base, s, s.parse()?, OnceCell::new()));
        }
        let mut span = Span { committed, end, segments, map: None };
        if ids >= Self::MIN_IDS_FOR_MAP {
            let (mut by_id, mut by_hash): SpanMap = Default::default();
            for (base, _, segment, _) in &span.segments {
                for i in 0..segment.len() {
                    let offset = base + i as i64;
                    if !span.inside(offset) {
                        continue;
                    }
                    match (segment.hash(i).filter(|&h| h != 0), segment.id(i)) {
                        (Some(hash), _) => by_hash.entry(hash).or_default().push(offset),
                        (None, Some(id)) => _ = by_id.insert(id, offset),
                        (None, None) => {}
                    }
                }
            }
            span.map = Some((by_id, by_hash));
        }
        Ok(span)
    }

    fn inside(&self, offset: i64) -> bool {
        offset > self.committed && offset <= self.end
    }

    /// Returns the offset of the first message in the lease that has this transaction id.
    fn find(&self, wanted: &str) -> Result<Option<i64>> {
        if let Some((by_id, by_hash)) = &self.map {
            if let Some(&offset) = id::parse_canonical(wanted).and_then(|id| by_id.get(&id)) {
                return Ok(Some(offset));
            }
            for &offset in by_hash.get(&transaction_hash(wanted)).into_iter().flatten() {
                if self.confirm(offset, wanted)? {
                    return Ok(Some(offset));
                }
            }
            return Ok(None);
        }
        for (base, _, segment, _) in &self.segments {
            for i in segment.find_candidates(wanted) {
                let offset = base + i as i64;
                if self.inside(offset) && self.confirm(offset, wanted)? {
                    return Ok(Some(offset));
                }
            }
        }
        Ok(None)
    }

    fn at(&self, offset: i64) -> Option<&(i64, &'s Stored, Segment<'s>, OnceCell<DecompressedSegment<'s>>)> {
        self.segments.iter().find(|(_, s, _, _)| (s.base..=s.end()).contains(&offset))
    }

    /// Returns the message at `offset` and the time when it was stored. Returns `None` if none of the segments that
    /// store the leased messages contains `offset`.
    fn message(&self, offset: i64) -> Result<Option<Found>> {
        let Some((base, stored, _, cell)) = self.at(offset) else { return Ok(None) };
        let frame = match cell.get() {
            Some(opened) => stored.frame_of(opened, (offset - base) as usize)?.to_owned_frame(),
            None => match segment_cache::cached_message(stored.pid, *base, stored.created_at, offset) {
                Some(frame) => frame,
                None => stored.frame(offset)?,
            },
        };
        Ok(Some(Found { frame, stored_at: stored.created_at }))
    }

    /// Returns whether the message at `offset` has this transaction id (deduplication key). Different transaction ids
    /// can have the same hash, so this function compares the transaction ids themselves.
    fn confirm(&self, offset: i64, wanted: &str) -> Result<bool> {
        let Some((base, stored, segment, cell)) = self.at(offset) else { return Ok(false) };
        let opened = match cell.get() {
            Some(opened) => opened,
            None => {
                let opened = segment.decompress().map_err(|e| stored.damaged(&e.to_string(), e.kind()))?;
                cell.get_or_init(|| opened)
            }
        };
        let frame = stored.frame_of(opened, (offset - base) as usize)?;
        Ok(frame.transaction_id_text() == wanted)
    }
}

/// Returns whether the consumer group's lease in a partition contains a message with this transaction id.
pub fn in_span(tables: &Tables, cursor: &Cursor, group: &Subscription, transaction_id: &str) -> Result<bool> {
    let Some(lease) = &cursor.lease else { return Ok(false) };
    let after = delivered_after(cursor, group);
    let stored = span_segments(tables, cursor.pid, after, lease.batch_end)?;
    if Span::new(&stored, after, lease.batch_end, 1)?.find(transaction_id)?.is_some() {
        return Ok(true);
    }
    let superseded = cursor.committed + 1..=after;
    Ok(!superseded.is_empty()
        && find_message::find(tables, cursor.pid, transaction_id)?.iter().any(|f| superseded.contains(&f.offset)))
}

/// Returns the offset just before the first message that was delivered under the group's current lease. With conflation
/// (only a partition's newest message is delivered), a lease also covers the older, skipped messages.
fn delivered_after(cursor: &Cursor, group: &Subscription) -> i64 {
    match &cursor.lease {
        Some(lease) if group.conflation => cursor.committed.max(lease.batch_end - 1),
        _ => cursor.committed,
    }
}

/// Reads the segments that contain a partition's messages at the offsets `committed + 1..=end`.
fn span_segments(tables: &Tables, pid: i64, committed: i64, end: i64) -> Result<Vec<Stored>> {
    let mut stored: Vec<Stored> = Vec::new();
    if end > committed {
        // Skip the first messages of the lease if retention has deleted them.
        let from = committed.max(segment::trimmed(tables, pid)) + 1;
        let mut walk = |start| {
            stored.clear();
            segment::walk(tables, pid, start, end, |segment| {
                let more = segment.end() < end;
                stored.push(segment);
                Ok(more)
            })?;
            Ok::<_, Error>(stored.last().is_some_and(|last| last.end() >= from))
        };
        // If the segment (table row) with the first leased message is cached, read it by its exact start offset. Search
        // the table for the first leased message if its segment is not cached, or was deleted after it was cached.
        let found = match segment_cache::base_of(pid, from) {
            Some(base) => walk(base)?,
            None => false,
        };
        if !found {
            walk(from)?;
        }
    }
    Ok(stored)
}
