//! Finds out what became of a message that a group has settled. Positions are read as they are committed now, whatever
//! the transaction's snapshot shows, so these functions do the same.

use crate::pg::datum::Value;
use crate::pg::index_scan::{Visibility, eq};
use crate::pg::spi;
use crate::pg::table::Tables;
use queen_core::id;
use queen_core::segment::transaction_hash;

/// Returns whether the group has a dead letter of any status with this transaction id, and at `offset` if that is known.
pub fn is_dead_letter(
    tables: &Tables,
    partition_id: u128,
    transaction_id: &str,
    offset: Option<i64>,
    group: &str,
) -> bool {
    let table = tables.dead_letter_record().borrow();
    let mut keys = vec![eq(1, Value::Uuid(partition_id)), eq(2, Value::Int8(transaction_hash(transaction_id) as i64))];
    keys.extend(offset.map(|offset| eq(3, Value::Int8(offset))));
    keys.push(eq(4, Value::Text(group)));
    table.scan(0, &keys, Visibility::LatestSnapshot).forward().is_some()
}

pub enum Event {
    Cancelled,
    Replayed { to_queue: String, as_message: u128 },
}

/// Returns the last cancellation or replay of a message for a group, from the audit log.
pub fn last_event(tenant: u128, queue: &str, group: &str, message_id: u128) -> Option<Event> {
    // `OFFSET 0` keeps the planner from reading the queue's whole log through another index.
    let statement = "SELECT detail ->> 'toQueue', (detail ->> 'messageId')::uuid \
          FROM ((SELECT * FROM queen.dlq_event WHERE detail ? 'messageId' AND detail ->> 'messageId' = $4::text \
                    AND action = 'message_cancelled' OFFSET 0) \
                UNION ALL \
                (SELECT * FROM queen.dlq_event WHERE detail ? 'messageId' AND detail ->> 'originalMessageId' = $4::text \
                    AND action IN ('moved', 'replay_moved', 'repaired') OFFSET 0)) e \
         WHERE tenant = $1::uuid AND queue = $2 AND consumer_group = $3 ORDER BY seq DESC LIMIT 1";
    let args = [&*id::format(tenant), queue, group, &id::format(message_id)];
    let [to_queue, as_message] = spi::first_row_now("reading the audit log", statement, &args)?;
    Some(match to_queue.zip(as_message.as_deref().and_then(id::parse_canonical)) {
        Some((to_queue, as_message)) => Event::Replayed { to_queue, as_message },
        None => Event::Cancelled,
    })
}
