//! Finds the messages that acknowledgments name in an ordered partition.

use super::span::{Span, span_segments};
use crate::broker::position::Consumer;
use crate::broker::position::blocked::ReplayState;
use crate::broker::storage::find_message;
use crate::error::Result;
use crate::pg::process::clock;
use crate::tables::position::cursor::Cursor;
use queen_core::delivery::ack::AckedOffset;
use queen_core::types::{LeaseId, Offset};

/// `span` has the [`delivered`] messages.
pub(super) fn find(
    consumer: &Consumer<'_>,
    cursor: &Cursor,
    span: &Span<'_>,
    transaction_id: &str,
) -> Result<AckedOffset> {
    match span.find(transaction_id)? {
        Some(offset) => Ok(AckedOffset::At(offset)),
        None => find_outside(consumer, cursor, delivered(consumer, cursor).0, transaction_id),
    }
}

/// Finds a message that the last pop has not delivered, to recognise one that is settled already. `after` is the offset
/// before the delivered messages.
fn find_outside(consumer: &Consumer<'_>, cursor: &Cursor, after: Offset, transaction_id: &str) -> Result<AckedOffset> {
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
        None => Offset::MAX,
    };
    let above = found.iter().map(|f| f.offset).find(|&offset| offset > cursor.committed && offset <= free);
    let former = find_message::former_owner(consumer.tables, cursor.pid, transaction_id);
    let is_settled = |offset: &Offset| *offset <= cursor.committed;
    let below = found.iter().map(|f| f.offset).find(is_settled).or(former.filter(is_settled));
    // If the key was settled before, this may be a repeat. It must not complete a message that nobody has processed.
    let may_be_processed = |&offset: &Offset| {
        cursor.deliveries.attempts_of(offset) > 0
            && cursor.retries == 0
            && cursor.not_before.is_none()
            && cursor.lease.is_none()
    };
    let above = above.filter(|offset| below.or(former).is_none() || may_be_processed(offset));
    Ok(above.or(below).map_or(AckedOffset::NotFound, AckedOffset::At))
}

/// Returns whether the cursor has this lease, and that contains a message with this transaction id.
pub(super) fn is_in_lease(
    consumer: &Consumer<'_>,
    cursor: &Cursor,
    lease: LeaseId,
    transaction_id: &str,
) -> Result<bool> {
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
    lease: LeaseId,
    transaction_id: &str,
) -> Result<Option<Offset>> {
    if cursor.live_lease(clock::now()).is_none_or(|live| live.id != lease) {
        return Ok(None);
    }
    let (after, end) = delivered(consumer, cursor);
    Span::new(&span_segments(consumer.tables, cursor.pid, after, end)?, after, end)?.find(transaction_id)
}

/// Returns the offset before the first message that the lease has delivered, and that of the last one. A conflating
/// group has got only the last.
pub(super) fn delivered(consumer: &Consumer<'_>, cursor: &Cursor) -> (Offset, Offset) {
    let after = cursor.leased_after();
    let end = cursor.lease.as_ref().map_or(after, |lease| lease.batch_end);
    (if consumer.group.conflation { after.max(end - 1) } else { after }, end)
}
