//! Reads and changes many scheduled messages, for the filter of jobs. Schedules are left out. Nothing here waits.

use crate::pg::calls::spi::{self, uuid};
use pgrx::datum::Uuid;
use queen_core::id;
use queen_core::types::{MessageId, Timestamp};

pub struct ListedTimer {
    pub queue: String,
    pub key: String,
    pub partition: String,
    pub due_at: Timestamp,
    pub pushed_at: Timestamp,
    pub message_id: MessageId,
    pub transaction_id: Option<String>,
    /// `None` if it is long, so that a page needs little memory.
    pub payload: Option<String>,
    pub is_encrypted: bool,
    pub headers: Option<String>,
    pub error: Option<String>,
}

/// Returns about `limit` timers of the session's tenant that follow `after`: a due time, a time of the push, and an id.
pub fn page(queue: Option<&str>, after: Option<(Timestamp, Timestamp, MessageId)>, limit: i32) -> Vec<ListedTimer> {
    let statement = "SELECT t.* FROM queen.next_timers($1, $2, $3) n CROSS JOIN LATERAL ( \
            SELECT queue, timer_key, partition, due_at, updated_at, message_id, transaction_id, \
                   CASE WHEN octet_length(payload) < 16384 THEN payload END, is_encrypted, headers, last_error \
              FROM queen.timer WHERE message_id = n.message_id \
               AND (tenant, queue) IS NOT DISTINCT FROM (queen.current_tenant(), n.queue) OFFSET 0) t \
          ORDER BY n.due_at, n.updated_at, n.message_id";
    let after =
        after.map(|(due, pushed, id)| format!("{}.{}.{}", id::unix_time(due), id::unix_time(pushed), id::format(id)));
    spi::select("listing timers", statement, &[queue.into(), after.into(), limit.into()], |row| {
        Ok(ListedTimer {
            queue: row[1].value()?.unwrap_or_default(),
            key: row[2].value()?.unwrap_or_default(),
            partition: row[3].value()?.unwrap_or_default(),
            due_at: spi::read_time(&row[4])?.unwrap_or_default(),
            pushed_at: spi::read_time(&row[5])?.unwrap_or_default(),
            message_id: spi::read_id(&row[6])?.unwrap_or_default(),
            transaction_id: row[7].value()?,
            payload: row[8].value()?,
            is_encrypted: row[9].value()?.unwrap_or_default(),
            headers: row[10].value()?,
            error: row[11].value()?,
        })
    })
}

const IS_FREE: &str = "ctid = ANY (ARRAY(SELECT t.ctid FROM unnest($2) m (id) CROSS JOIN LATERAL ( \
    SELECT ctid FROM queen.timer WHERE message_id = m.id \
       AND (tenant, queue) IS NOT DISTINCT FROM (queen.current_tenant(), $1) FOR UPDATE SKIP LOCKED) t))";

/// Deletes the timers with these ids that no other transaction has locked. Returns their number.
pub fn cancel(queue: &str, ids: &[MessageId]) -> usize {
    let statement = format!(
        "WITH gone AS (DELETE FROM queen.timer WHERE {IS_FREE} RETURNING message_id, tenant, queue) \
         INSERT INTO queen.cancelled_timer (message_id, tenant, queue, actor) SELECT *, queen.actor() FROM gone"
    );
    change("cancelling timers", &statement, queue, ids)
}

/// Like [`cancel`], but makes them due. They are stored in the order of `ids`.
pub fn make_due(queue: &str, ids: &[MessageId]) -> usize {
    let statement = format!(
        "UPDATE queen.timer SET (deliver_at, due_at) = (SELECT least(deliver_at, at), at FROM ( \
                SELECT (SELECT clock_timestamp()) + (array_position($2, message_id) - 1) * interval '1 us') n (at)) \
          WHERE {IS_FREE}"
    );
    change("making timers due", &statement, queue, ids)
}

fn change(task: &str, statement: &str, queue: &str, ids: &[MessageId]) -> usize {
    let change = |ids: &[MessageId]| {
        let ids: Vec<Uuid> = ids.iter().copied().map(uuid).collect();
        spi::execute(task, statement, &[queue.into(), ids.into()]) as usize
    };
    ids.chunks(500).map(change).sum()
}
