//! The statement that takes messages, and the form of its rows.

use crate::backend::delivery::{Delivered, EventLease, MessageKey};
use crate::backend::{Take, broken};
use crate::errors::Error;
use crate::values::headers::read_headers;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::sync::Arc;
use uuid::Uuid;

/// Turns the result `m` of `pop` into three parts, separated by line breaks: a [`Message`], the headers and the body. The
/// last two come from the producer, so a parser that fails on them, in PostgreSQL or here, must not fail the batch.
const MESSAGE: &str = "\
SELECT concat(json_build_object(
           'offset', m.\"offset\", 'message_id', m.message_id, 'partition_id', m.partition_id, 'transaction_id', m.transaction_id,
           'lease', m.lease_id, 'queue', m.queue, 'event', event, 'partition', job_key,
           'failures', m.failures, 'deferrals', m.deferrals, 'deliveries', m.delivery_attempt,
           'stored_at_ms', (date_part('epoch', m.created_at) * 1000)::bigint,
           'now_ms', (date_part('epoch', clock_timestamp()) * 1000)::bigint), E'\\n', m.headers, E'\\n', m.payload_text)";

/// Returns the statement that takes messages from any partitions of the queue.
pub(super) fn take_statement(reads_events: bool) -> String {
    if reads_events {
        return format!(
            "{MESSAGE} FROM (SELECT *, (SELECT $1::json ->> 'queue') AS queue, NULL::text AS job_key
                               FROM queen.pop_events($1::json ->> 'queue', $1::json ->> 'group', $1::json ->> 'settings',
                                                     ($1::json ->> 'slots')::int, ($1::json ->> 'lease')::int)) m"
        );
    }
    format!(
        "{MESSAGE} FROM queen.pop_jobs($1::json ->> 'queue', $1::json ->> 'group', ($1::json ->> 'slots')::int,
                                ($1::json ->> 'lease')::int, ($1::json ->> 'ownLeases')::boolean, $1::json ->> 'settings') m,
                 LATERAL (SELECT NULL::json, nullif(m.partition, 'Default')) e (event, job_key)"
    )
}

pub(super) fn take_argument(request: &Take<'_>) -> Value {
    json!({
        "group": request.group, "queue": request.queue, "slots": request.slots.min(i32::MAX as usize),
        "lease": request.lease.as_secs(), "ownLeases": request.has_own_leases, "settings": request.settings,
    })
}

/// The first part of a row of [`take_statement`].
#[derive(Deserialize)]
struct Message {
    offset: i64,
    message_id: Uuid,
    partition_id: Uuid,
    partition: Option<String>,
    transaction_id: String,
    lease: Uuid,
    queue: String,
    failures: u32,
    deferrals: u32,
    deliveries: u32,
    stored_at_ms: u64,
    now_ms: u64,
    event: Option<EventLease>,
}

pub(super) fn read_message(row: &str) -> Result<Delivered, Error> {
    let mut parts = row.splitn(3, '\n');
    let mut next = || parts.next().unwrap_or_default();
    let message: Message = serde_json::from_str(next()).map_err(broken)?;
    let Message { offset, message_id, partition_id, transaction_id, lease, .. } = message;
    let (queue, event) = (message.queue.as_str().into(), message.event.map(Arc::new));
    Ok(Delivered {
        key: MessageKey {
            queue,
            message_id,
            partition_id,
            partition: message.partition,
            transaction_id,
            lease,
            offset,
            progress: Arc::default(),
            event,
            original: None,
        },
        queue: message.queue,
        headers: read_headers(next()),
        body: serde_json::from_str(next()).unwrap_or_else(|_| RawValue::NULL.to_owned()),
        failures: message.failures,
        deferrals: message.deferrals,
        deliveries: message.deliveries,
        stored_at_ms: message.stored_at_ms,
        now_ms: message.now_ms,
    })
}
