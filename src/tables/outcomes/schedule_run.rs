//! Stores the recent runs of schedules. Each has a row in `watched_job`.

use crate::pg::calls::spi::{self, uuid};
use crate::tables::produce::cron::Key;
use queen_core::types::{MessageId, Micros, TenantId, Timestamp};

const IS_KEY: &str = "tenant = $1 AND queue = $2 AND name = $3";

/// Returns `false` if the schedule has a run with this message.
pub fn insert(key: Key<'_>, message_id: MessageId) -> bool {
    let statement = "INSERT INTO queen.schedule_run (tenant, queue, name, message_id) VALUES ($1, $2, $3, $4) \
         ON CONFLICT DO NOTHING";
    let mut values = key.values();
    values.push(uuid(message_id).into());
    spi::execute("recording the run of a schedule", statement, &values) > 0
}

/// Returns the message ids, newest first.
pub fn of_schedule(key: Key<'_>) -> Vec<MessageId> {
    let statement = format!("SELECT message_id FROM queen.schedule_run WHERE {IS_KEY} ORDER BY run_at DESC");
    let ids = spi::query("reading the runs of a schedule", &statement, &key.values(), |row| spi::read_id(&row[1]));
    ids.into_iter().flatten().collect()
}

/// Returns name and message id of the newest run of each schedule that has skipped a time since, if it is older than `before`.
pub fn blocking(tenant: TenantId, before: Timestamp) -> Vec<(String, MessageId)> {
    // As in the view `schedules`, the range keeps the planner from reading all timers.
    let statement = "SELECT r.name, r.message_id \
        FROM (SELECT * FROM queen.timer WHERE cron IS NOT NULL AND next_run_at BETWEEN '-infinity' AND 'infinity' OFFSET 0) t, \
        LATERAL (SELECT * FROM queen.schedule_run WHERE (tenant, queue, name) = (t.tenant, t.queue, substr(t.timer_key, 2)) \
                 ORDER BY run_at DESC LIMIT 1) r \
        WHERE t.tenant = $1 AND t.skipped_runs > 0 AND t.runs_left IS DISTINCT FROM 0 AND r.run_at < $2 \
          AND t.last_run_at > r.run_at + interval '1 second'";
    spi::select("reading the runs of schedules", statement, &[uuid(tenant).into(), spi::time(before)], |row| {
        Ok((row[1].value()?.unwrap_or_default(), spi::read_id(&row[2])?.unwrap_or_default()))
    })
}

pub fn delete(key: Key<'_>, message_id: MessageId) {
    let mut values = key.values();
    values.push(uuid(message_id).into());
    spi::execute("deleting the run of a schedule", &deleting(&format!("{IS_KEY} AND message_id = $4")), &values);
}

pub fn delete_of_queue(tenant: TenantId, queue: &str) {
    let statement = deleting("tenant = $1 AND queue = $2");
    spi::execute("deleting the runs of schedules", &statement, &[uuid(tenant).into(), queue.into()]);
}

/// Deletes up to `limit` old runs of schedules that have ended, and returns their number.
pub fn delete_old(limit: i64) -> i64 {
    let condition = "r.ctid = ANY (ARRAY(SELECT o.ctid FROM queen.schedule_run o WHERE o.run_at < now() - interval '720 hours' \
           AND NOT EXISTS (SELECT FROM queen.timer t \
                            WHERE (t.tenant, t.queue, t.timer_key) = (o.tenant, o.queue, chr(10) || o.name) OFFSET 0) LIMIT $1))";
    spi::execute("deleting the runs of schedules", &deleting(condition), &[limit.into()])
}

/// Returns a statement that deletes runs with their rows of `watched_job`, but none that another transaction has locked.
fn deleting(condition: &str) -> String {
    format!(
        "WITH old AS MATERIALIZED ( \
              SELECT r.ctid AS run, w.ctid AS job FROM queen.schedule_run r, LATERAL ( \
                  SELECT j.ctid FROM queen.watched_job j \
                   WHERE j.watcher = '00000000-0000-0000-0000-000000000000' AND j.message_id = r.message_id \
                   LIMIT 1 FOR UPDATE SKIP LOCKED) w WHERE {condition}), \
              jobs AS (DELETE FROM queen.watched_job WHERE ctid = ANY (ARRAY(SELECT job FROM old))) \
         DELETE FROM queen.schedule_run WHERE ctid = ANY (ARRAY(SELECT run FROM old))"
    )
}

/// Moves the runs that are dated ahead back with the clock, so that later runs count as newer.
pub fn date_back(step: Micros, now: Timestamp) {
    let statement = "UPDATE queen.schedule_run SET run_at = least($2, run_at + $1 * interval '1 microsecond') \
        WHERE ctid = ANY (ARRAY(SELECT ctid FROM queen.schedule_run WHERE run_at > $2 FOR UPDATE SKIP LOCKED))";
    spi::execute("dating the runs of schedules", statement, &[spi::int8(step), spi::time(now)]);
}
