//! The audit entries of calls that belong in a migration.
//!
//! Until a database has had a queue, `pg_restore --data-only` may load another database's audit log into it, perhaps without
//! triggers. So these entries stay out of `dlq_event`, whose key would collide, until housekeeping knows which numbers are free.

use super::dlq_event;
use crate::pg::calls::spi;
use crate::tables::database::restored_table;
use serde_json::Value;

/// Like [`dlq_event::note`], for an action that needs no queue.
pub fn note(action: &str, queue: Option<&str>, detail: &Value) {
    if restored_table::has_had_queue() {
        return dlq_event::note(action, None, queue, detail);
    }
    let statement = "INSERT INTO queen.setup_event (seq, tenant, actor, action, queue, consumer_group, detail) \
         SELECT nextval('queen.dlq_event_seq_seq'), queen.current_tenant(), queen.actor(), $1, $2, d ->> 'consumerGroup', d \
           FROM (SELECT $3::jsonb) one (d)";
    spi::execute("writing the audit log", statement, &[action.into(), queue.into(), detail.to_string().into()]);
}

/// Returns whether no tenant has a queue, or an entry in the audit log.
pub fn is_database_blank() -> bool {
    let statement = "SELECT 1 WHERE EXISTS (SELECT FROM queen.queue) OR EXISTS (SELECT FROM queen.dlq_event) \
                                 OR EXISTS (SELECT FROM queen.setup_event)";
    spi::select("looking for a queue or an audited action", statement, &[], |_| Ok(())).is_empty()
}

/// Moves all entries into `dlq_event`. Each keeps its number, unless a restore has brought another entry with that number, or
/// has set the sequence back below it. No restore may be running.
pub fn move_to_audit_log() {
    if spi::select("reading the audit log", "SELECT FROM queen.setup_event LIMIT 1", &[], |_| Ok(())).is_empty() {
        return;
    }
    let statement = "WITH deleted AS (DELETE FROM queen.setup_event RETURNING *), \
              entry AS MATERIALIZED ( \
                SELECT d.*, row_number() OVER (PARTITION BY seq ORDER BY at) = 1 \
                        AND seq < (SELECT last_value + is_called::int FROM queen.dlq_event_seq_seq) \
                        AND NOT EXISTS (SELECT FROM queen.dlq_event e WHERE e.seq = d.seq) AS keeps_number \
                  FROM deleted d ORDER BY at, seq) \
         INSERT INTO queen.dlq_event (seq, at, tenant, actor, action, queue, consumer_group, detail, login) \
         OVERRIDING SYSTEM VALUE \
         SELECT CASE WHEN keeps_number THEN seq ELSE nextval('queen.dlq_event_seq_seq') END, \
                at, tenant, actor, action, queue, consumer_group, detail, login FROM entry";
    spi::execute("completing the audit log", statement, &[]);
}
