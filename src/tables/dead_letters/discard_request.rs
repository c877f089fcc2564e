//! Deletes requests to discard dead letters that nobody can decide any more. Functions in SQL write and decide them.

use crate::pg::calls::spi::{self, uuid};
use queen_core::types::TenantId;

pub fn remove_expired() {
    spi::execute("deleting requests to discard", &deleting("expires_at < now()"), &[]);
}

pub fn remove_of_queue(tenant: TenantId, queue: &str) {
    let statement = deleting("tenant = $1 AND queue = $2");
    spi::execute("deleting requests to discard", &statement, &[uuid(tenant).into(), queue.into()]);
}

fn deleting(condition: &str) -> String {
    format!(
        "DELETE FROM queen.discard_request WHERE request_id = ANY (ARRAY( \
             SELECT request_id FROM queen.discard_request WHERE {condition} FOR UPDATE SKIP LOCKED))"
    )
}
