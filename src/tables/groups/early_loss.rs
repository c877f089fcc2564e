//! Counts what retention takes from groups that do not exist in a queue yet. Only housekeeping writes the table.

use crate::pg::calls::spi;
use crate::pg::process::clock;
use crate::tables::queues::queue::Queue;
use queen_core::types::QueueNo;

const TASK: &str = "counting deleted messages";

/// Returns the groups that the queue lacks, and that have waited for it or popped any namespace or task.
pub fn absent_groups(queue: &Queue) -> Vec<String> {
    let statement = "SELECT consumer_group FROM queen.first_poll WHERE tenant = $1 AND dropped_qid = 0 \
        UNION SELECT consumer_group FROM queen.first_wait WHERE tenant = $1 AND queue = $2 \
        EXCEPT SELECT name FROM queen.subscription WHERE qid = $3";
    let values = [spi::uuid(queue.tenant).into(), queue.name.as_str().into(), spi::int8(queue.qid)];
    spi::query(TASK, statement, &values, |row| Ok(row[1].value()?.unwrap_or_default()))
}

pub fn add(qid: QueueNo, group: &str, messages: i64) {
    let statement = "INSERT INTO queen.early_loss AS e VALUES ($1, $2, $3) \
        ON CONFLICT (qid, consumer_group) DO UPDATE SET messages = e.messages + $3";
    spi::execute(TASK, statement, &[spi::int8(qid), group.into(), messages.into()]);
}

/// Gives the counts to the groups that exist by now, and deletes those of dropped groups and queues.
pub fn hand_over() {
    let statement = "WITH gone AS (DELETE FROM queen.early_loss e \
             WHERE EXISTS (SELECT FROM queen.subscription s WHERE s.qid = e.qid AND s.name = e.consumer_group) \
                OR NOT EXISTS (SELECT FROM queen.queue q WHERE q.qid = e.qid AND ( \
                       EXISTS (SELECT FROM queen.first_poll p WHERE (p.tenant, p.consumer_group) = (q.tenant, e.consumer_group)) \
                    OR EXISTS (SELECT FROM queen.first_wait w \
                                WHERE (w.tenant, w.queue, w.consumer_group) = (q.tenant, q.name, e.consumer_group)))) \
             RETURNING *) \
        INSERT INTO queen.missed_count SELECT s.gid, 'deleted_unread', $1, e.messages \
          FROM gone e JOIN queen.subscription s ON s.qid = e.qid AND s.name = e.consumer_group AND s.registered";
    spi::execute(TASK, statement, &[spi::time(clock::now())]);
}
