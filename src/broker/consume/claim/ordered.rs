//! Claims the next messages of an ordered partition. Their lease blocks the whole partition.

use super::{Batch, Claim, ClaimRequest, FoundBy, Revisit};
use crate::broker::consume::read::{Deliverable, Messages, Range, Reader};
use crate::broker::position::Consumer;
use crate::broker::settle::last_lease::{self, LeasedFrom};
use crate::broker::storage::delivery_hints;
use crate::error::Result;
use crate::pg::process::clock;
use crate::pg::rows::index_scan::Visibility;
use crate::tables::cursor::{self, Cursor};
use crate::tables::segment;
use queen_core::delivery::limit::Allowed;

pub(super) fn claim(
    consumer: &Consumer<'_>,
    cursor: &mut Cursor,
    request: &mut ClaimRequest,
    found_by: FoundBy<'_>,
) -> Result<Claim> {
    let (Consumer { tables, group, .. }, now) = (*consumer, clock::now());
    if let Some(time) = cursor.busy_until(now) {
        return Ok(Claim::nothing(Revisit::At(time)));
    }
    // This transaction holds the cursor's lock, so it can still acknowledge its own expired lease.
    if cursor.is_own_lease() {
        return Ok(Claim::nothing(Revisit::Soon));
    }
    let former_end = cursor.hinted_at();
    if cursor.retries > 0 && segment::trimmed(tables, cursor.pid) >= cursor.failing_offset(group.conflation) {
        cursor.forget_failures();
    }
    if let Some(expired) = &cursor.lease {
        cursor.deliveries.record_expiry(expired.batch_end);
    }
    let mut range = Range {
        failures: cursor.retries,
        failing_since: cursor.failing_since,
        ..Range::new(cursor.committed, i64::MAX, &cursor.deliveries)
    };
    let mut reader = Reader::new(consumer, now);
    let read = if group.conflation {
        reader.newest(&mut range, &mut request.budget)
    } else {
        reader.in_order(&mut range, &mut request.budget)
    };
    let Range { after, failures, failing_since, .. } = range;
    let has_filed = after > cursor.committed;
    if has_filed {
        cursor.skip_to(after);
    }
    (cursor.lease, cursor.not_before) = (None, None);
    let delayed_until = match read {
        Ok(Deliverable::Messages(found)) => {
            (cursor.retries, cursor.failing_since) = (failures, failing_since);
            let has_more = found.has_more();
            let batch = lease(consumer, cursor, found, request, now, |cursor, written_at| match found_by {
                FoundBy::Hint(due, _) => delivery_hints::replace_claimed_cursor(tables, cursor, due, has_more),
                _ => delivery_hints::replace_found_cursor(consumer, former_end, cursor, written_at),
            });
            return Ok(Claim { batches: vec![batch], revisit: Revisit::Arranged });
        }
        Ok(Deliverable::Later(time)) => Some(time),
        _ => None,
    };
    // A push writes no hint for a group that seems to be behind. So move the cursor past the messages that retention has
    // deleted before the caller deletes the hint.
    let is_drained =
        matches!((&read, found_by), (Ok(Deliverable::Nothing | Deliverable::Uncommitted(_)), FoundBy::Hint(..)));
    let trimmed = if is_drained { segment::trimmed(tables, cursor.pid) } else { -1 };
    let is_behind =
        trimmed >= 0 && (cursor.committed < trimmed || (!cursor.is_stored() && cursor.committed == trimmed));
    if is_behind {
        cursor.committed = trimmed;
        cursor.deliveries.advance(trimmed);
    }
    if has_filed || is_behind {
        cursor::replace(tables, cursor);
    }
    if has_filed {
        delivery_hints::move_to_cursor(tables, group, former_end, cursor);
    }
    // An open push may rely on the existing hint instead of writing its own.
    let is_growing = || segment::tail(tables, cursor.pid, Visibility::IncludingUncommitted).offset > cursor.committed;
    let allowed = cursor.deliveries.history_of(cursor.committed + 1).allowed(consumer.options().max_deliveries);
    read.map(|_| match delayed_until {
        // A message that must come alone keeps its place in line, so that it comes first in one of the next pops.
        Some(time) if time <= now && allowed == Allowed::Alone => Claim::nothing(Revisit::Soon),
        Some(time) => Claim::nothing(Revisit::At(time)),
        None if !matches!(found_by, FoundBy::Name) && is_growing() => Claim::nothing(Revisit::Soon),
        None => Claim::nothing(Revisit::Never),
    })
}

/// Records the delivery of `found` in the cursor, and calls `store` with it and the time of the oldest message.
fn lease(
    consumer: &Consumer<'_>,
    cursor: &mut Cursor,
    found: Messages,
    request: &mut ClaimRequest,
    now: i64,
    store: impl FnOnce(&mut Cursor, i64),
) -> Batch {
    let (attempt, failures) = (cursor.deliveries.record(found.first, found.last), cursor.retries);
    cursor.lease = request.lease(consumer, &found, now);
    match &cursor.lease {
        Some(lease) => {
            // This moves the cursor past messages that retention has deleted.
            cursor.committed = found.leased_after;
            last_lease::record(lease.id, LeasedFrom::OneOrdered { gid: cursor.gid, pid: cursor.pid });
        }
        None => cursor.skip_to(found.last),
    }
    store(cursor, found.written_at);
    let holds_up_more = found.has_more() == Some(true);
    Batch {
        holds_up_more,
        ..Batch::new(consumer, found, cursor.lease.as_ref().map(|lease| lease.id), attempt, failures)
    }
}
