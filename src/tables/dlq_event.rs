//! The audit log of actions on dead letters and consumer groups. Rows of the audit log are never changed or deleted.

use crate::pg::spi::{self, uuid};
use serde_json::Value;

/// Adds an action of the session's user to the audit log. The audit log takes the user's name from the setting
/// `queen.actor`, or from the PostgreSQL login if that setting is empty.
pub fn note(action: &str, dlq_id: Option<u128>, queue: Option<&str>, detail: &Value) {
    insert(None, action, dlq_id, queue, detail);
}

/// Records an action of queen itself in the audit log, which shows `queen` as the actor.
pub fn note_own(tenant: u128, action: &str, queue: &str, detail: &Value) {
    insert(Some(tenant), action, None, Some(queue), detail);
}

fn insert(own_tenant: Option<u128>, action: &str, dlq_id: Option<u128>, queue: Option<&str>, detail: &Value) {
    let statement = "INSERT INTO queen.dlq_event (tenant, actor, action, dlq_id, queue, consumer_group, detail) \
         SELECT coalesce($1, queen.current_tenant()), CASE WHEN $1 IS NULL THEN queen.actor() ELSE 'queen' END, \
                $2, $3, $4, d ->> 'consumerGroup', d FROM (SELECT $5::jsonb) one (d)";
    let detail = detail.to_string();
    let args =
        [own_tenant.map(uuid).into(), action.into(), dlq_id.map(uuid).into(), queue.into(), detail.as_str().into()];
    spi::execute("writing the audit log", statement, &args);
}
