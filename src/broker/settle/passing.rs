//! Decides about the messages that a call would settle in passing, in an ordered partition.
//!
//! In SQL, no call does that. Queen MQ's protocol commits a cursor, so its routes do. A consumer that handles a batch
//! concurrently then reports on such a message late, and anything but a completion makes it a dead letter.

use super::failure::{self, Ack};
use super::span::{Span, span_segments};
use crate::broker::outcomes::results;
use crate::broker::position::blocked::Followers;
use crate::broker::position::progress::State;
use crate::broker::position::{Consumer, ConsumerRows};
use crate::error::{ErrorKind, Result, error};
use crate::pg::commit::transaction;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::groups::ignored_event;
use crate::tables::outcomes::outcome;
use crate::tables::position::cursor::Cursor;
use crate::tables::position::delivery::Delivery;
use crate::tables::settle::passed_message::{self, Passed};
use queen_core::delivery::ack::{ALREADY_COMMITTED, AckResult, Settlement, Status};
use queen_core::delivery::parallel::without;
use queen_core::id::LeaseKind;
use queen_core::names;
use queen_core::replay::overtaken::REPORTED_LATE;
use queen_core::types::{LeaseId, Offset, TenantId, Timestamp};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// Returns an error if a completion would pass a delivered message. Keeps a final failure from doing so.
pub(super) fn prevent(
    consumer: &Consumer<'_>,
    span: &Span<'_>,
    passed: &[RangeInclusive<Offset>],
    settlement: &mut Settlement,
    batch_end: Offset,
) -> Result<()> {
    let is_handled = |&offset: &Offset| !ignored_event::contains(consumer.tables, consumer.ids(), offset);
    let delivered = passed.iter().filter_map(|offsets| span.stored_in(offsets));
    let Some(first) = delivered.flat_map(|(first, last)| first.through(last)).find(is_handled) else { return Ok(()) };
    if !settlement.completes_past(first) {
        settlement.stay_before_failure(batch_end, consumer.options().max_deliveries != 1);
        return Ok(());
    }
    let id = span.message(first)?.map(|found| names::cut(&found.frame.as_frame().transaction_id_text(), 64));
    let message = format!(
        "cannot complete a message of an ordered partition before the earlier message \"{}\" of its lease",
        id.unwrap_or_default()
    );
    Err(error(ErrorKind::InvalidArgument, message).with_hint(
        "Acknowledge the messages in the order of their offsets, or together with queen.ack_batch. \
         If you have processed all of them, call queen.ack_lease.",
    ))
}

/// Notes the delivered messages that the cursor's lease completes in passing.
pub(super) fn remember(consumer: &Consumer<'_>, cursor: &Cursor, span: &Span<'_>, passed: &[RangeInclusive<Offset>]) {
    let Some(lease) = &cursor.lease else { return };
    for (first, last) in passed.iter().filter_map(|offsets| span.stored_in(offsets)) {
        let attempts = cursor.deliveries.attempts_of(last);
        let row = Passed { lease: lease.id, first, last, expires_at: lease.expires_at, attempts };
        passed_message::insert(consumer.tables, consumer.ids(), &row);
    }
}

/// A consumer that renews its lease is still at work, even if the lease has ended with its last message.
pub(super) fn renew(tables: &Tables, tenant: TenantId, lease: LeaseId, end: Timestamp) -> Result<()> {
    if LeaseKind::of(lease) == LeaseKind::Plain {
        for (gid, pid) in passed_message::of_lease(tables, lease) {
            if ConsumerRows::of_lease(tables, tenant, gid, pid)?.is_some() {
                passed_message::extend(tables, (gid, pid), lease, end);
            }
        }
    }
    Ok(())
}

/// Accepts the first report on each message that `lease` has completed in passing, and replaces its result.
pub(super) fn accept_late_reports(
    consumer: &Consumer<'_>,
    lease: LeaseId,
    acks: &[Ack<'_>],
    answers: &mut [AckResult],
) -> Result<()> {
    let (tables, ids) = (consumer.tables, consumer.ids());
    let mut late: Vec<usize> = (0..acks.len()).filter(|&n| answers[n].noop || !answers[n].success).collect();
    // A failure counts instead of a completion of the same message.
    late.sort_by_key(|&n| acks[n].status == Status::Completed);
    for (tid, passed) in passed_message::lock(tables, ids, lease) {
        let stored = span_segments(tables, consumer.partition.pid, passed.first - 1, passed.last)?;
        let span = Span::new(&stored, passed.first - 1, passed.last)?;
        let mut reported = BTreeSet::new();
        for &n in &late {
            if let Some(offset) = span.find(acks[n].transaction_id)?
                && counts_as_completed(consumer, offset)
                && reported.insert(offset)
            {
                answers[n] = accept(consumer, &passed, offset, &acks[n], &span)?;
            }
        }
        if !reported.is_empty() {
            passed_message::delete(tables, tid);
            for (first, last) in without(passed.first, passed.last, &reported) {
                passed_message::insert(tables, ids, &Passed { first, last, ..passed });
            }
            transaction::require_durable();
        }
    }
    Ok(())
}

/// After a seek, the message comes again, or has ended in another way.
fn counts_as_completed(consumer: &Consumer<'_>, offset: Offset) -> bool {
    let (gid, pid) = consumer.ids();
    matches!(consumer.state_of(offset), State::Settled) && outcome::find(consumer.tables, gid, pid, offset).is_none()
}

fn accept(consumer: &Consumer<'_>, passed: &Passed, at: Offset, ack: &Ack<'_>, span: &Span<'_>) -> Result<AckResult> {
    if ack.status == Status::Completed {
        if let Some(result) = ack.result {
            results::keep(consumer, at, result, passed.attempts, Some(passed.lease));
        }
        return Ok(AckResult { success: true, noop: true, ..AckResult::default() });
    }
    let ((gid, pid), now) = (consumer.ids(), clock::now());
    let failed = Delivery { attempts: passed.attempts, ..Delivery::new(gid, pid, now, at, at) };
    let error = ack.error.or(Some("not completed, but a later message of its batch was acknowledged first"));
    let mut report = failure::describe(&failed, &Ack { error, ..*ack }, Followers::GoOn, now);
    report.reason = REPORTED_LATE.into();
    failure::file_as(consumer, &report, span)?;
    // Queen MQ's clients expect this refusal, because the message does not come again.
    Ok(AckResult { dlq: true, ..failure::refused(ALREADY_COMMITTED) })
}
