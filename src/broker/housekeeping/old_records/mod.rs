//! Deletes the records that are kept for a time, for all tenants: entries of `process_once`, traces, parts of the
//! audit log, and ended flows. The caller holds the lock of maintenance.

mod ids;
mod marks;

use crate::pg::calls::spi;
use crate::pg::commit::transaction;
use crate::settings;
use crate::tables::housekeeping::maintenance_bookmarks::Bookmarks;
use crate::tables::outcomes::schedule_run;

/// Number of rows that one statement deletes.
const BATCH: i64 = 2000;

#[derive(Default)]
pub struct Deleted {
    pub rows: i64,
    pub has_more: bool,
}

impl Deleted {
    fn of_batch(rows: i64) -> Self {
        Deleted { rows, has_more: rows >= BATCH }
    }
}

/// Each deletes one batch.
pub const KINDS: [fn(&mut Bookmarks) -> Deleted; 7] = [
    |bookmarks| marks::delete_some(&mut bookmarks.marks),
    |_| traces(),
    |_| audit_log(),
    |_| replay_plans(),
    |_| ended_jobs(),
    |_| ids::aliases(),
    |_| ids::kept_flows(),
];

/// Returns the number of deleted rows.
pub fn delete_all(delete_some: fn(&mut Bookmarks) -> Deleted, bookmarks: &mut Bookmarks) -> i64 {
    let mut sum = 0;
    loop {
        let Deleted { rows, has_more } = delete_some(bookmarks);
        sum += rows;
        if !has_more {
            return sum;
        }
    }
}

/// The end of a period of `$1` days.
const LIMIT: &str = "now() - make_interval(hours => 24 * $1)";

fn traces() -> Deleted {
    let days @ 1.. = settings::trace_days() else { return Deleted::default() };
    // The ids rise with the time.
    let statement = format!(
        "WITH old AS MATERIALIZED (SELECT * FROM (SELECT id, tenant, names, created_at FROM queen.trace ORDER BY id LIMIT $2) t \
                                    WHERE created_at < {LIMIT}), \
              names AS (DELETE FROM queen.trace_name WHERE ctid = ANY (ARRAY( \
                  SELECT n.ctid FROM old, unnest(old.names) u (name), LATERAL ( \
                      SELECT ctid FROM queen.trace_name \
                       WHERE (tenant, name, created_at, trace_id) = (old.tenant, u.name, old.created_at, old.id) OFFSET 0) n))) \
         DELETE FROM queen.trace WHERE id = ANY (ARRAY(SELECT id FROM old))"
    );
    Deleted::of_batch(spi::execute("deleting traces", &statement, &[days.into(), BATCH.into()]))
}

fn audit_log() -> Deleted {
    // An old snapshot could not record the progress, and the log's trigger lets no replica delete.
    let is_replica = "SELECT WHERE current_setting('session_replication_role') = 'replica'";
    if transaction::old_snapshot() || !spi::select("reading a setting", is_replica, &[], |_| Ok(())).is_empty() {
        return Deleted::default();
    }
    let days = settings::audit_log_days();
    let record_change = "WITH before AS (SELECT max(audit_days) AS days FROM queen.maintenance_progress), \
              changed AS (UPDATE queen.maintenance_progress SET audit_days = $1 WHERE audit_days <> $1) \
         INSERT INTO queen.dlq_event (tenant, actor, action, detail) \
         SELECT t.tenant, 'queen', 'audit_retention_changed', jsonb_build_object('from', b.days, 'to', $1) \
           FROM before b, (SELECT tenant FROM queen.queue UNION SELECT $2) t WHERE b.days <> $1";
    spi::execute("writing the audit log", record_change, &[days.into(), spi::uuid(settings::DEFAULT_TENANT).into()]);
    if days == 0 {
        return Deleted::default();
    }
    // Go on behind the entries that stay for ever, and stop at the first that is too young.
    let statement = format!(
        "WITH next AS MATERIALIZED ( \
              SELECT seq, action, detail, bool_and(at < {LIMIT}) OVER (ORDER BY seq) AS is_old FROM queen.dlq_event \
               WHERE seq > (SELECT min(audit_seq) FROM queen.maintenance_progress) ORDER BY seq LIMIT $2), \
              passed AS (UPDATE queen.maintenance_progress SET audit_seq = (SELECT max(seq) FROM next WHERE is_old) \
                          WHERE EXISTS (SELECT FROM next WHERE is_old)), \
              gone AS (DELETE FROM queen.dlq_event \
                        WHERE seq = ANY (ARRAY(SELECT seq FROM next WHERE is_old AND queen.may_expire(action, detail)))) \
         SELECT FROM next WHERE is_old"
    );
    Deleted::of_batch(spi::execute("deleting entries of the audit log", &statement, &[days.into(), BATCH.into()]))
}

/// Deletes plans that have ended. The audit log keeps their steps, and the outcome of each dead letter.
fn replay_plans() -> Deleted {
    let days @ 1.. = settings::audit_log_days() else { return Deleted::default() };
    let args = [days.into(), BATCH.into()];
    let items = format!(
        "DELETE FROM queen.replay_item WHERE ctid = ANY (ARRAY( \
             SELECT i.ctid FROM queen.replay_plan p, LATERAL (SELECT ctid FROM queen.replay_item WHERE plan_id = p.plan_id OFFSET 0) i \
              WHERE p.ended_at < {LIMIT} LIMIT $2))"
    );
    let deleted = Deleted::of_batch(spi::execute("deleting replay plans", &items, &args));
    if !deleted.has_more {
        spi::execute(
            "deleting replay plans",
            &format!("DELETE FROM queen.replay_plan WHERE ended_at < {LIMIT}"),
            &args,
        );
    }
    deleted
}

/// How long flows that have ended, and scheduled jobs that were cancelled, can be looked up.
const ENDED_DAYS: i32 = 7;

fn ended_jobs() -> Deleted {
    let without_list = format!("AND NOT {}", ids::HAS_LIST);
    let rows = [("flow", "ended_at", &*without_list), ("cancelled_timer", "at", "")].map(|(table, time, only)| {
        let statement = format!(
            "DELETE FROM queen.{table} WHERE ctid = ANY (ARRAY( \
                 SELECT ctid FROM queen.{table} WHERE {time} < {LIMIT} {only} ORDER BY {time} LIMIT $2 FOR UPDATE SKIP LOCKED))"
        );
        spi::execute("deleting the records of ended jobs", &statement, &[ENDED_DAYS.into(), BATCH.into()])
    });
    Deleted::of_batch(rows.iter().sum::<i64>() + schedule_run::delete_old(BATCH))
}
