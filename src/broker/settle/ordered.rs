//! Applies acknowledgments in an ordered partition, whose cursor the caller has locked. [`queen_core::delivery::ack::settle`] has
//! the rules.

use super::failure::{self, Ack};
use super::span::{Span, span_segments};
use crate::broker::outcomes::results;
use crate::broker::position::Consumer;
use crate::broker::position::blocked::{Followers, ReplayState};
use crate::broker::storage::{delivery_hints, find_message};
use crate::error::Result;
use crate::pg::commit::transaction;
use crate::pg::process::clock;
use crate::tables::dead_letters::substitute::Substitute;
use crate::tables::groups::ignored_event;
use crate::tables::position::cursor::Cursor;
use crate::tables::position::delivery::Delivery;
use queen_core::delivery::ack::{
    AckResult, AckedOffset, Acknowledgment, INVALID_LEASE, KEY_BLOCKED, Settlement, Status, UNRESOLVABLE, settle,
};

/// Applies acknowledgments that all carry the lease id `lease`, or none.
pub(super) fn acks(
    consumer: &Consumer<'_>,
    cursor: &Cursor,
    lease: Option<u128>,
    acks: &[Ack<'_>],
) -> Result<Vec<AckResult>> {
    let now = clock::now();
    if lease.is_some_and(|id| cursor.live_lease(now).is_none_or(|live| live.id != id)) {
        return Ok(vec![failure::refused(INVALID_LEASE); acks.len()]);
    }
    let (after, end) = delivered(consumer, cursor);
    let stored = span_segments(consumer.tables, cursor.pid, after, end)?;
    let span = Span::new(&stored, after, end)?;
    let mut items = Vec::with_capacity(acks.len());
    for ack in acks {
        let position = match span.find(ack.transaction_id)? {
            Some(offset) => AckedOffset::At(offset),
            None => find_outside(consumer, cursor, after, ack.transaction_id)?,
        };
        items.push(Acknowledgment { position, status: status_of(consumer, ack) });
    }
    let failures = items.iter().zip(acks).filter_map(|(item, ack)| match item.position {
        AckedOffset::At(offset) if item.status != Status::Completed => {
            Some((offset, Ack { status: item.status, ..*ack }))
        }
        _ => None,
    });
    // A dead letter is not delivered again, so its delay would only hold up the messages after it.
    let delays = failures
        .clone()
        .map(|(offset, ack)| (offset, ack.delay_from(now).filter(|_| ack.status != Status::DeadLetter)));
    let delay = delays.filter(|&(offset, _)| offset > cursor.committed).min().and_then(|(_, delay)| delay);
    // A failure without a lease id is refused, and so is its delay.
    let delay = delay.filter(|_| lease.is_some());
    let policy = failure::policy(consumer, cursor.failing_since, delay, now);
    let mut settlement = settle(&cursor.as_ack_state(), lease, cursor.lease_clock(now), &items, &policy);
    if settlement.failure_counted {
        let counted =
            failures.clone().filter(|(offset, ack)| *offset > cursor.committed && ack.status == Status::Failed);
        if let Some((_, ack)) = counted.min_by_key(|&(offset, _)| offset) {
            // The cursor counts the failure for the message that is delivered next.
            let offset = cursor.failing_offset(consumer.group.conflation).max(settlement.cursor.committed + 1);
            failure::keep_error(consumer, offset, settlement.cursor.retries, &ack, now);
        }
    }
    let first = failures.clone().filter(|&(offset, _)| offset > cursor.committed).min_by_key(|&(offset, _)| offset);
    let wait_reason = first.filter(|_| !settlement.failure_counted).and_then(|(_, ack)| ack.error);
    let mut blocked_by = None;
    if let Some((offset, ack)) = failures.into_iter().find(|&(offset, _)| Some(offset) == settlement.dead_letter) {
        // Without an error text of its own, a dead letter gets the first one of the request.
        let ack = Ack { error: ack.error.or_else(|| acks.iter().find_map(|other| other.error)), ..ack };
        let failed = Delivery {
            attempts: cursor.deliveries.attempts_of(offset),
            failures: settlement.dead_letter_retries,
            failing_since: cursor.failing_since,
            ..Delivery::new(cursor.gid, cursor.pid, now, offset, offset)
        };
        blocked_by = failure::file(consumer, &failed, &ack, &span, consumer.followers_of_dead_letter(), now)?;
    }
    if settlement.results.iter().any(|answer| answer.dropped) {
        failure::note_death(consumer, settlement.cursor.committed);
        if consumer.followers_of_dead_letter() == Followers::Wait {
            let place = cursor.replay_at.map_or(settlement.cursor.committed, |_| cursor.committed);
            consumer.substitutes().insert(Substitute::empty(place, None));
        }
    }
    for ((item, ack), answer) in items.iter().zip(acks).zip(&settlement.results) {
        // A completion behind a failure settles nothing, and its message comes again.
        if let (Some(result), AckedOffset::At(offset)) = (ack.result, item.position)
            && answer.settled > 0
            && !(answer.dlq || answer.dropped)
        {
            let lease = cursor.lease.as_ref().map(|lease| lease.id);
            results::keep(consumer, offset, result, cursor.deliveries.attempts_of(offset), lease);
        }
    }
    store(consumer, cursor, &settlement, delay, wait_reason, blocked_by, now);
    if cursor.is_held_up() && lease.is_none() {
        for answer in settlement.results.iter_mut().filter(|answer| answer.error == Some(UNRESOLVABLE)) {
            answer.error = Some(KEY_BLOCKED);
        }
    }
    Ok(settlement.results)
}

/// A subscriber without order relies on a deferral not counting towards `maxDeliveries`, as in a parallel partition.
fn status_of(consumer: &Consumer<'_>, ack: &Ack<'_>) -> Status {
    let is_deferral = ack.status == Status::Retry && !ack.splits_batch();
    if is_deferral && consumer.group.has_options_with(|own| own.has_unordered_subscriber) {
        return Status::Release;
    }
    failure::status(consumer, ack)
}

/// Completes all messages of the cursor's lease, and returns their number.
pub(super) fn complete_lease(consumer: &Consumer<'_>, cursor: &Cursor) -> i64 {
    let Some(lease) = &cursor.lease else { return 0 };
    let item = Acknowledgment { position: AckedOffset::At(lease.batch_end), status: Status::Completed };
    let now = clock::now();
    // The lease was live when the caller locked the cursor.
    let (live_at, policy) = (lease.expires_at - 1, failure::policy(consumer, None, None, now));
    store(
        consumer,
        cursor,
        &settle(&cursor.as_ack_state(), Some(lease.id), live_at, &[item], &policy),
        None,
        None,
        None,
        now,
    );
    lease.batch_end - cursor.leased_after()
}

fn store(
    consumer: &Consumer<'_>,
    before: &Cursor,
    settlement: &Settlement,
    delay: Option<i64>,
    wait_reason: Option<&str>,
    blocked_by: Option<u128>,
    now: i64,
) {
    if !settlement.cursor_changed {
        return;
    }
    let (next, mut cursor) = (&settlement.cursor, before.clone());
    if next.committed > before.leased_after() {
        cursor.skip_to(next.committed);
    }
    cursor.failing_since = (next.retries > 0).then_some(before.failing_since.unwrap_or(now));
    (cursor.retries, cursor.lease) = (next.retries, next.lease.clone());
    let failures = settlement.failure_counted.then_some(next.retries);
    cursor.not_before = failure::pause_end(consumer, delay.filter(|_| next.lease.is_none()), failures, now);
    if let Some(end) = settlement.released_upto {
        cursor.deliveries.take_back(end);
        ignored_event::clear(consumer.tables, consumer.ids(), next.committed + 1..=end);
    }
    if let Some(id) = blocked_by {
        consumer.block(&mut cursor, id);
    }
    if let Some(due_at) = cursor.not_before {
        failure::keep_wait_reason(consumer, cursor.failing_offset(consumer.group.conflation), due_at, wait_reason);
    }
    delivery_hints::replace_cursor(consumer, before, &cursor);
    transaction::require_durable();
    if before.hinted_at().is_some() && cursor.lease.is_none() {
        // Only one consumer can lease the partition, unless it becomes parallel now.
        transaction::wake_some_consumers(consumer.queue.qid, if consumer.may_share() { usize::MAX } else { 1 });
    }
}

/// Finds a message that the last pop has not delivered, to recognise one that is settled already. `after` is the offset
/// before the delivered messages.
fn find_outside(consumer: &Consumer<'_>, cursor: &Cursor, after: i64, transaction_id: &str) -> Result<AckedOffset> {
    let found = find_message::find(consumer.tables, cursor.pid, transaction_id)?;
    // At its own offset, a taken replay would move the cursor past all the messages that have waited for it.
    match found.iter().find_map(|one| consumer.replay_state(one.offset)) {
        Some(ReplayState::Settled | ReplayState::Superseded) => return Ok(AckedOffset::At(cursor.committed)),
        Some(ReplayState::Ahead | ReplayState::Current) => return Ok(AckedOffset::NotFound),
        None => {}
    }
    // Without a lease, the group may acknowledge any later message. With one, only those that conflation has skipped.
    let free = match &cursor.lease {
        _ if cursor.is_held_up() => cursor.committed,
        Some(_) => after,
        None => i64::MAX,
    };
    let above = found.iter().map(|f| f.offset).find(|&offset| offset > cursor.committed && offset <= free);
    let former = find_message::former_owner(consumer.tables, cursor.pid, transaction_id);
    let is_settled = |offset: &i64| *offset <= cursor.committed;
    let below = found.iter().map(|f| f.offset).find(is_settled).or(former.filter(is_settled));
    // If the key was settled before, this may be a repeat. It must not complete a message that nobody has processed.
    let may_be_processed = |&offset: &i64| {
        cursor.deliveries.attempts_of(offset) > 0
            && cursor.retries == 0
            && cursor.not_before.is_none()
            && cursor.lease.is_none()
    };
    let above = above.filter(|offset| below.or(former).is_none() || may_be_processed(offset));
    Ok(above.or(below).map_or(AckedOffset::NotFound, AckedOffset::At))
}

/// Returns whether the cursor has this lease, and that contains a message with this transaction id.
pub(super) fn is_in_lease(consumer: &Consumer<'_>, cursor: &Cursor, lease: u128, transaction_id: &str) -> Result<bool> {
    if cursor.lease.as_ref().is_none_or(|current| current.id != lease) {
        return Ok(false);
    }
    let (after, end) = delivered(consumer, cursor);
    let stored = span_segments(consumer.tables, cursor.pid, after, end)?;
    let is_skipped = |position| matches!(position, AckedOffset::At(offset) if offset > cursor.committed);
    Ok(Span::new(&stored, after, end)?.find(transaction_id)?.is_some()
        || (after > cursor.committed && is_skipped(find_outside(consumer, cursor, after, transaction_id)?)))
}

/// Returns the offset of the message with this transaction id, if `lease` is live and has delivered it.
pub(super) fn find_leased(
    consumer: &Consumer<'_>,
    cursor: &Cursor,
    lease: u128,
    transaction_id: &str,
) -> Result<Option<i64>> {
    if cursor.live_lease(clock::now()).is_none_or(|live| live.id != lease) {
        return Ok(None);
    }
    let (after, end) = delivered(consumer, cursor);
    Span::new(&span_segments(consumer.tables, cursor.pid, after, end)?, after, end)?.find(transaction_id)
}

/// Returns the offset before the first message that the lease has delivered, and that of the last one. A conflating
/// group has got only the last.
fn delivered(consumer: &Consumer<'_>, cursor: &Cursor) -> (i64, i64) {
    let after = cursor.leased_after();
    let end = cursor.lease.as_ref().map_or(after, |lease| lease.batch_end);
    (if consumer.group.conflation { after.max(end - 1) } else { after }, end)
}
