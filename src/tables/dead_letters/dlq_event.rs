//! The audit log of actions on dead letters and consumer groups. Its rows never change, and only some can expire.

use crate::pg::calls::spi::{self, uuid};
use queen_core::id;
use queen_core::types::{DeadLetterId, MessageId, TenantId};
use serde_json::Value;

/// Adds an action of the session's user to the audit log. The audit log takes the user's name from the setting
/// `queen.actor`, or from the PostgreSQL login if that setting is empty.
pub fn note(action: &str, dlq_id: Option<DeadLetterId>, queue: Option<&str>, detail: &Value) {
    insert(None, action, dlq_id, queue, detail);
}

/// Like [`note`], for several dead letters in this order. Takes the id, the queue and the detail of each.
pub fn note_each<'a>(action: &str, events: impl Iterator<Item = (DeadLetterId, &'a str, Value)>) {
    let statement = "INSERT INTO queen.dlq_event (tenant, actor, action, dlq_id, queue, consumer_group, detail) \
         SELECT (SELECT queen.current_tenant()), (SELECT queen.actor()), $1, (e ->> 0)::uuid, e ->> 1, \
                e -> 2 ->> 'consumerGroup', e -> 2 FROM jsonb_array_elements($2::jsonb) e";
    let events: Value =
        events.map(|(dlq_id, queue, detail)| vec![id::format(dlq_id).into(), queue.into(), detail]).collect();
    spi::execute("writing the audit log", statement, &[action.into(), events.to_string().into()]);
}

/// Records an action of queen itself in the audit log, which shows `queen` as the actor.
pub fn note_own(tenant: TenantId, action: &str, queue: &str, detail: &Value) {
    insert(Some(tenant), action, None, Some(queue), detail);
}

/// Returns whether the audit log names a message as the replay of a dead letter.
pub fn has_replay(tenant: TenantId, message_id: MessageId) -> bool {
    // `OFFSET 0` keeps the planner from reading the tenant's whole log through the index of tenants.
    let statement = "SELECT 1 FROM (SELECT tenant, detail FROM queen.dlq_event \
                                     WHERE detail ? 'messageId' AND detail ->> 'messageId' = $2::text OFFSET 0) e \
                      WHERE tenant = $1 AND detail ? 'originalMessageId'";
    let args = [uuid(tenant).into(), uuid(message_id).into()];
    !spi::select("looking for a replay in the audit log", statement, &args, |_| Ok(())).is_empty()
}

fn insert(
    own_tenant: Option<TenantId>,
    action: &str,
    dlq_id: Option<DeadLetterId>,
    queue: Option<&str>,
    detail: &Value,
) {
    let statement = "INSERT INTO queen.dlq_event (tenant, actor, action, dlq_id, queue, consumer_group, detail) \
         SELECT coalesce($1, queen.current_tenant()), CASE WHEN $1 IS NULL THEN queen.actor() ELSE 'queen' END, \
                $2, $3, $4, d ->> 'consumerGroup', d FROM (SELECT $5::jsonb) one (d)";
    let detail = detail.to_string();
    let args =
        [own_tenant.map(uuid).into(), action.into(), dlq_id.map(uuid).into(), queue.into(), detail.as_str().into()];
    spi::execute("writing the audit log", statement, &args);
}
