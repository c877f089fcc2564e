//! Reads and writes the plans for replaying dead letters. A replay plan selects dead letters, and replays them in
//! batches. [`queen_core::replay::replay_plan`] decides when a replay plan may change its state, and how fast it replays.

use crate::pg::calls::spi::{self, read_id, read_time, time, uuid};
use pgrx::datum::{DatumWithOid, JsonB, TimestampWithTimeZone};
use pgrx::spi::SpiHeapTupleData;
use queen_core::options::ReplayTo;
use queen_core::replay::overtaken::IfOvertaken;
use queen_core::replay::replay_plan::{Contents, Pace, Plan, State};
use queen_core::types::{DeadLetterId, PlanId, TenantId, Timestamp};
use serde_json::Value;

/// The SQL condition for replay plans that have not ended, which matches the partial index `replay_plan_live_idx`.
const LIVE: &str =
    "p.state IN ('planned', 'approved', 'running', 'paused', 'canary_done') AND ($1 IS NULL OR p.tenant = $1)";
/// The SQL condition for replay plans whose next batch starts automatically, at the time in the column `next_at`.
const ACTIVE: &str = "(p.state = 'running' OR p.state = 'canary_done' AND p.auto_widen)";

fn read(row: &SpiHeapTupleData<'_>) -> spi::Result<Plan> {
    let recent_at: Vec<TimestampWithTimeZone> = row["recent_at"].value()?.unwrap_or_default();
    let recent_n: Vec<i32> = row["recent_n"].value()?.unwrap_or_default();
    let state: String = row["state"].value()?.unwrap_or_default();
    Ok(Plan {
        id: read_id(&row["plan_id"])?.unwrap_or_default(),
        tenant: read_id(&row["tenant"])?.unwrap_or_default(),
        to_queue: row["to_queue"].value()?,
        to_partition: row["to_partition"].value()?,
        group_queues: row["group_queues"].value()?.unwrap_or_default(),
        if_overtaken: IfOvertaken::of_plan(row["if_overtaken"].value()?),
        // If a newer version of queen has given a replay plan a state that this version does not know, treat the plan
        // as expired, which keeps it from replaying anything.
        state: serde_json::from_value(state.into()).unwrap_or(State::Expired),
        planned_by: row["planned_by"].value()?.unwrap_or_default(),
        approved_by: row["approved_by"].value()?,
        started_by: row["started_by"].value()?,
        is_repair: row["repair_hash"].value::<String>()?.is_some(),
        expires_at: read_time(&row["expires_at"])?.unwrap_or_default(),
        size: row["planned"].value()?.unwrap_or_default(),
        canary: row["canary"].value()?.unwrap_or_default(),
        is_widened: row["phase"].value()? == Some("rest"),
        handled: row["next_n"].value()?.unwrap_or_default(),
        pace: Pace {
            rate: row["messages_per_second"].value()?.unwrap_or_default(),
            due_at: read_time(&row["due_at"])?.unwrap_or_default(),
            next_at: read_time(&row["next_at"])?.unwrap_or_default(),
            recent: recent_at.into_iter().map(|at| Timestamp::new(at.into())).zip(recent_n).collect(),
        },
    })
}

fn select(rest: &str, args: &[DatumWithOid<'_>]) -> Vec<Plan> {
    let statement = format!(
        "SELECT p.*, p.rate::float8 AS messages_per_second, queen.replay_group_queues(p.sources) AS group_queues \
           FROM queen.replay_plan p WHERE {rest}"
    );
    spi::query("locking replay plans", &statement, args, read)
}

/// Returns a replay plan and locks it until the transaction ends.
pub fn lock(tenant: TenantId, id: PlanId) -> Option<Plan> {
    select("p.tenant = $1 AND p.plan_id = $2 FOR UPDATE", &[uuid(tenant).into(), uuid(id).into()]).pop()
}

/// Locks the replay plan that has waited longest to replay its next batch of dead letters. Skips replay plans that
/// another session has locked. If `tenant` is `None`, selects from the replay plans of all tenants.
pub fn lock_due(tenant: Option<TenantId>, now: Timestamp) -> Option<Plan> {
    let rest = format!("{LIVE} AND {ACTIVE} AND p.next_at <= $2 ORDER BY p.next_at LIMIT 1 FOR UPDATE SKIP LOCKED");
    select(&rest, &[tenant.map(uuid).into(), time(now)]).pop()
}

/// Locks and returns the replay plans that are past their expiry time, but are not yet marked as ended. Skips replay
/// plans that another session has locked.
pub fn lock_expired(tenant: Option<TenantId>, now: Timestamp) -> Vec<Plan> {
    let rest = format!("{LIVE} AND p.expires_at <= $2 FOR UPDATE SKIP LOCKED");
    select(&rest, &[tenant.map(uuid).into(), time(now)])
}

/// Returns the earliest time at which the next batch of dead letters is to be replayed, or `None` if no replay plan is
/// running.
pub fn next_at(tenant: Option<TenantId>) -> Option<Timestamp> {
    let statement = format!("SELECT min(p.next_at) FROM queen.replay_plan p WHERE {LIVE} AND {ACTIVE}");
    spi::query("reading replay plans", &statement, &[tenant.map(uuid).into()], |row| read_time(&row[1])).pop()?
}

/// Returns the id of an approved plan to replay this dead letter into the given queue and partition, or `None` if there
/// is no such plan. If the replay corrects the payload, `repair_hash` is the hash of the new payload. A plan that is
/// paused, or waits after its canary, approves nothing. Also returns who gets the replay by that plan, which must be
/// `replay_to` if that is given.
pub fn find_approval(
    dlq_id: DeadLetterId,
    to_queue: Option<&str>,
    to_partition: Option<&str>,
    repair_hash: Option<&str>,
    replay_to: Option<ReplayTo>,
) -> Option<(PlanId, ReplayTo)> {
    let statement = "SELECT p.plan_id, g.is_only FROM queen.dead_letter_record r JOIN queen.replay_item i ON i.dlq_id = r.id \
           JOIN queen.replay_plan p ON p.plan_id = i.plan_id \
          CROSS JOIN LATERAL (SELECT r.queue = ANY (queen.replay_group_queues(p.sources)) IS TRUE) g (is_only) \
          WHERE r.id = $1 AND r.status = 'approved' AND p.approved_at IS NOT NULL AND p.expires_at > clock_timestamp() \
            AND p.state IN ('approved', 'running') \
            AND coalesce(p.to_queue, r.queue) = coalesce($2, r.queue) \
            AND coalesce(p.to_partition, r.partition) = coalesce($3, r.partition) \
            AND p.repair_hash IS NOT DISTINCT FROM $4 AND (g.is_only = $5) IS NOT FALSE ORDER BY p.planned_at LIMIT 1";
    let args = [
        uuid(dlq_id).into(),
        to_queue.into(),
        to_partition.into(),
        repair_hash.into(),
        replay_to.map(|to| to == ReplayTo::Group).into(),
    ];
    spi::query("reading an approval", statement, &args, |row| {
        let approved = if row[2].value()? == Some(true) { ReplayTo::Group } else { ReplayTo::All };
        Ok(read_id(&row[1])?.map(|id| (id, approved)))
    })
    .pop()?
}

/// Returns how many dead letters a replay plan has, whether it needs an approval, and whether it is unchanged since it
/// was created and approved.
pub fn contents(id: PlanId) -> Contents {
    let statement = "WITH plan AS MATERIALIZED ( \
              SELECT p, ARRAY(SELECT i.dlq_id FROM queen.replay_item i WHERE i.plan_id = $1 ORDER BY i.n) AS ids \
                FROM queen.replay_plan p WHERE p.plan_id = $1) \
         SELECT cardinality(ids), (p).max_records, \
                (p).digest = queen.replay_digest(p, ids) AND (p).digest = coalesce((p).approved_digest, (p).digest), \
                (p).needs_approval OR EXISTS ( \
                    SELECT FROM queen.queue q \
                     WHERE q.tenant = (p).tenant AND q.options::jsonb @> '{\"requireApproval\": true}' \
                       AND q.name IN (SELECT r.queue FROM queen.dead_letter_record r WHERE r.id = ANY (ids))) \
           FROM plan";
    let contents = spi::query("reading a replay plan", statement, &[uuid(id).into()], |row| {
        Ok(Contents {
            size: row[1].value()?.unwrap_or_default(),
            max_size: row[2].value()?.unwrap_or_default(),
            has_same_digest: row[3].value()?.unwrap_or_default(),
            needs_approval: row[4].value()?.unwrap_or(true),
        })
    });
    contents.into_iter().next().unwrap_or_default()
}

/// Stores a changed plan for replaying dead letters, and adds the action `plan_<action>` to the audit log.
pub fn save(plan: &Plan, actor: &str, action: &str, detail: Value) {
    save_progress(plan);
    let statement = "INSERT INTO queen.dlq_event (tenant, actor, action, plan_id, queue, detail) \
         SELECT tenant, $2, 'plan_' || $3, plan_id, queue, jsonb_build_object( \
                'digest', digest, 'moved', moved, 'duplicate', duplicate, 'failed', failed, 'gone', gone, \
                'refused', refused, 'remaining', planned - next_n) || $4 \
           FROM queen.replay_plan WHERE plan_id = $1";
    let args = [uuid(plan.id).into(), actor.into(), action.into(), JsonB(detail).into()];
    spi::execute("writing a replay plan", statement, &args);
    if plan.state.has_ended() && plan.approved_by.is_some() {
        update_approvals(plan.id, actor);
    }
}

pub fn save_progress(plan: &Plan) {
    let (recent_at, recent_n): (Vec<_>, Vec<_>) =
        plan.pace.recent.iter().map(|&(at, n)| (TimestampWithTimeZone::try_from(at.raw()).ok(), n)).unzip();
    let statement = "UPDATE queen.replay_plan \
            SET state = $2, phase = CASE WHEN $3 THEN 'rest' ELSE 'canary' END, next_n = $4, due_at = $5, next_at = $6, \
                recent_at = $7, recent_n = $8, started_by = $9, \
                started_at = coalesce(started_at, CASE WHEN $9 IS NOT NULL THEN clock_timestamp() END), \
                ended_at = CASE WHEN $10 THEN clock_timestamp() END, \
                repair_payload = CASE WHEN NOT $10 THEN repair_payload END \
          WHERE plan_id = $1";
    let args = [
        uuid(plan.id).into(),
        plan.state.to_string().into(),
        plan.is_widened.into(),
        plan.handled.into(),
        time(plan.pace.due_at),
        time(plan.pace.next_at),
        recent_at.into(),
        recent_n.into(),
        plan.started_by.as_deref().into(),
        plan.state.has_ended().into(),
    ];
    spi::execute("writing a replay plan", statement, &args);
}

/// Stores who has approved a replay plan, and marks the plan's dead letters as approved.
pub fn approve(id: PlanId, actor: &str, note: Option<&str>) {
    let statement = "UPDATE queen.replay_plan SET approved_by = $2, approved_at = clock_timestamp(), approval_note = $3, \
            approved_digest = digest WHERE plan_id = $1";
    let args = [uuid(id).into(), actor.into(), note.into()];
    spi::execute("writing a replay plan", statement, &args);
    update_approvals(id, actor);
}

/// Updates the status of a replay plan's dead letters. Until a dead letter is replayed or discarded, its status is
/// `approved` if an approved replay plan is going to replay it, and `pending` otherwise.
fn update_approvals(id: PlanId, actor: &str) {
    let statement = "WITH record AS MATERIALIZED ( \
              SELECT r.id, CASE WHEN EXISTS ( \
                         SELECT FROM queen.replay_item i JOIN queen.replay_plan p ON p.plan_id = i.plan_id \
                          WHERE i.dlq_id = r.id AND i.state = 'planned' AND p.approved_at IS NOT NULL \
                            AND p.state IN ('approved', 'running', 'paused', 'canary_done')) \
                     THEN 'approved' ELSE 'pending' END AS status \
                FROM queen.dead_letter_record r \
               WHERE r.id IN (SELECT i.dlq_id FROM queen.replay_item i WHERE i.plan_id = $1) \
                 AND r.status IN ('pending', 'approved') ORDER BY r.id FOR UPDATE), \
              changed AS ( \
              UPDATE queen.dead_letter_record r SET status = record.status FROM record \
               WHERE r.id = record.id AND r.status <> record.status \
              RETURNING r.tenant, r.id, r.queue, r.consumer_group, r.status) \
         INSERT INTO queen.dlq_event (tenant, actor, action, dlq_id, plan_id, queue, consumer_group, detail) \
         SELECT tenant, $2, CASE status WHEN 'approved' THEN status ELSE 'approval_ended' END, id, $1, queue, \
                consumer_group, '{}' FROM changed";
    let args = [uuid(id).into(), actor.into()];
    spi::execute("writing a replay plan", statement, &args);
}

fn read_json(statement: &str, args: &[DatumWithOid<'_>]) -> Value {
    let json = spi::query("reading the progress of a replay plan", statement, args, |row| row[1].value::<JsonB>());
    json.into_iter().flatten().next().map_or(Value::Null, |json| json.0)
}

/// Returns, as JSON, the outcomes of a replay plan's canary: the first few messages, which are replayed as a trial.
pub fn canary(plan: &Plan) -> Value {
    read_json("SELECT queen.replay_canary($1, $2)", &[uuid(plan.id).into(), plan.canary.into()])
}

/// Returns a replay plan's state and progress as JSON, as the SQL function `queen.dlq_plan_status` reports them.
pub fn status(id: PlanId) -> Value {
    read_json("SELECT queen.dlq_plan_status($1)", &[uuid(id).into()])
}

/// Lets the plans go on at their rate, after the clock was set back.
pub fn restart_paces(now: Timestamp) {
    let statement = "UPDATE queen.replay_plan SET due_at = $1, next_at = $1, recent_at = '{}', recent_n = '{}' \
        WHERE ctid = ANY (ARRAY(SELECT ctid FROM queen.replay_plan WHERE ended_at IS NULL AND next_at > $1 FOR UPDATE SKIP LOCKED))";
    spi::execute("restarting the pace of plans", statement, &[spi::time(now)]);
}
