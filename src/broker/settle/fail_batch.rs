//! Makes dead letters of several messages of one lease. Acknowledgments cannot do that in an ordered partition, where
//! the first failure ends the lease, and the messages behind it come again.

use super::failure::{self, Ack};
use super::span::{Span, span_segments};
use super::{ack_batch, lease};
use crate::broker::position::blocked::Followers;
use crate::broker::position::progress::State;
use crate::broker::position::{self, Consumer, ConsumerRows};
use crate::broker::storage::{delivery_hints, original};
use crate::error::Result;
use crate::pg::process::{clock, interrupts};
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::substitute::Substitute;
use crate::tables::position::delivery::Delivery;
use queen_core::delivery::ack::Status;
use queen_core::request::AckItem;
use queen_core::types::{LeaseId, MessageId, Micros, TenantId};
use std::collections::HashSet;

/// The lease must not end between the first dead letter and its completion.
const EXTENSION: Micros = Micros::from_days(1);

/// Files the messages whose originals have these ids, and completes the others. Returns the number of dead letters.
pub fn file_all(
    tables: &Tables,
    tenant: TenantId,
    lease: LeaseId,
    original_ids: &[MessageId],
    report: &AckItem,
) -> Result<i64> {
    let ack = Ack { status: Status::DeadLetter, ..ack_batch::ack_of(report) };
    let mut unfiled: HashSet<MessageId> = original_ids.iter().copied().collect();
    let wanted = unfiled.len();
    // The renewal also locks all messages of the lease, in the usual order.
    for range in lease::renew(tables, tenant, &[lease], EXTENSION)?.into_iter().flatten() {
        let Some(gid) = position::holder_of(tables, range.pid, lease) else { continue };
        if let Some(rows) = ConsumerRows::of_lease(tables, tenant, gid, range.pid)? {
            file_range(&rows.consumer(tables), lease, &range, &mut unfiled, &ack)?;
        }
    }
    lease::complete(tables, tenant, lease)?;
    Ok((wanted - unfiled.len()) as i64)
}

fn file_range(
    consumer: &Consumer<'_>,
    lease: LeaseId,
    range: &lease::Renewed,
    unfiled: &mut HashSet<MessageId>,
    ack: &Ack<'_>,
) -> Result<()> {
    let stored = span_segments(consumer.tables, range.pid, range.first - 1, range.last)?;
    let span = Span::new(&stored, range.first - 1, range.last)?;
    let cursor = consumer.lock_ordered_lease(lease);
    let followers = cursor.as_ref().map_or(Followers::GoOn, |_| consumer.followers_of_dead_letter());
    let mut blocking = Vec::new();
    for offset in range.first.through(range.last) {
        interrupts::check();
        if let Some(found) = span.message(offset)?
            && let State::Unsettled(delivery) = consumer.delivery_state_of(offset)
            && unfiled.remove(&original::of(consumer.queue.tenant, &found.frame.as_frame(), found.stored_at).message_id)
        {
            let failed = Delivery { first: offset, last: offset, ..delivery };
            blocking
                .extend(failure::file(consumer, &failed, ack, &span, followers, clock::now())?.map(|id| (offset, id)));
        }
    }
    // The key waits for each dead letter in turn.
    if let Some((before, (&(offset, id), later))) = cursor.zip(blocking.split_first()) {
        let mut after = before.clone();
        after.skip_to(offset);
        consumer.block(&mut after, id);
        delivery_hints::replace_cursor(consumer, &before, &after);
        later.iter().for_each(|&(place, id)| consumer.substitutes().insert(Substitute::reservation(place, Some(id))));
    }
    Ok(())
}
