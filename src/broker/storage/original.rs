//! Decides whether a message is a replay, and of which original. Ids and headers alone cannot tell, because a producer
//! can write the same ones.

use super::partitions::partition_of;
use crate::broker::rights;
use crate::error::Result;
use crate::pg::rows::table::Tables;
use crate::tables::database::version_history;
use crate::tables::dead_letters::dlq_event;
use crate::tables::storage::segment;
use queen_core::headers::Headers;
use queen_core::input;
use queen_core::replay::replay_headers::{CAUSATION_ID, ORIGINAL_TRANSACTION_ID, has_replay_prefix};
use queen_core::segment::Frame;
use queen_core::types::{MessageId, Offset, PartitionId, TenantId, Timestamp};

/// The ids that a message keeps through replays and repairs.
pub struct Original {
    pub message_id: MessageId,
    pub transaction_id: String,
}

/// Returns whether a message is from release 0.0.1, which has stored no flag `by_broker`.
pub fn lacks_flag(stored_at: Timestamp) -> bool {
    version_history::updated_from("0.0.1").is_some_and(|updated_at| stored_at < updated_at)
}

pub fn is_replay(tenant: TenantId, frame: &Frame<'_>, stored_at: Timestamp) -> bool {
    has_replay_prefix(&frame.transaction_id_text())
        && (frame.by_broker || (lacks_flag(stored_at) && dlq_event::has_replay(tenant, frame.id)))
}

/// A message that is no replay is its own original.
pub fn of(tenant: TenantId, frame: &Frame<'_>, stored_at: Timestamp) -> Original {
    let headers = frame.headers.filter(|_| is_replay(tenant, frame, stored_at));
    let headers = headers.and_then(|raw| Headers::parse(str::from_utf8(raw).ok()?)).unwrap_or_default();
    let named_id = headers.get(CAUSATION_ID).and_then(|text| input::id::read(&text).ok());
    Original {
        message_id: named_id.map_or(frame.id, MessageId::from),
        transaction_id: headers
            .get(ORIGINAL_TRANSACTION_ID)
            .unwrap_or_else(|| frame.transaction_id_text().into_owned()),
    }
}

/// Returns `None` if no message is stored there.
pub fn at(tables: &Tables, tenant: TenantId, partition_id: PartitionId, offset: Offset) -> Result<Option<Original>> {
    let Some((partition, queue)) = partition_of(tables, tenant, partition_id)? else { return Ok(None) };
    rights::require_for_partition(&queue.name, None)?;
    let Some(stored) = segment::holding(tables, partition.pid, offset) else { return Ok(None) };
    Ok(Some(of(tenant, &stored.frame(offset)?.as_frame(), stored.created_at)))
}
