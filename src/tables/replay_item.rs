//! Reads the dead letters that a replay plan selects, and stores the outcome of each replay.

use crate::pg::spi::{self, read_id, time, uuid};
use pgrx::datum::JsonB;
use queen_core::replay_plan::Plan;
use serde::Serialize;
use serde_json::Value;

#[derive(Serialize)]
pub struct Outcome {
    /// The dead letter's position in the replay plan, counted from 0.
    pub n: i32,
    /// The outcome of replaying the dead letter, which is `moved`, `duplicate`, `gone`, `refused` or `failed`.
    pub state: &'static str,
    pub error: Option<String>,
    /// Details of the replay for the audit log, such as the `messageId`, `partitionId` and `offset` of the message in
    /// the target queue. The replay of a dead letter has no details for the audit log if its outcome is `gone`,
    /// `refused` or `failed`.
    pub detail: Option<Value>,
}

/// Locks the next `count` dead letters of a replay plan. Returns each dead letter's position in the replay plan and its
/// id, even if the dead letter was deleted. To avoid deadlocks, locks the dead letters in order of id. Returns the dead
/// letters sorted by target partition, because all transactions must lock partitions in the same order.
pub fn lock_next(plan: &Plan, count: i32) -> Vec<(i32, u128)> {
    let statement = "WITH item AS MATERIALIZED ( \
              SELECT i.n, i.dlq_id FROM queen.replay_item i WHERE i.plan_id = $1 AND i.n >= $2 AND i.n < $2 + $3), \
              record AS MATERIALIZED ( \
              SELECT r.id, r.queue, r.partition FROM queen.dead_letter_record r \
               WHERE r.id IN (SELECT dlq_id FROM item) ORDER BY r.id FOR UPDATE) \
         SELECT item.n, item.dlq_id FROM item LEFT JOIN record r ON r.id = item.dlq_id \
          ORDER BY coalesce($4, r.queue), coalesce($5, r.partition), item.n";
    let (to_queue, to_partition) = (plan.to_queue.as_deref(), plan.to_partition.as_deref());
    let args = [uuid(plan.id).into(), plan.handled.into(), count.into(), to_queue.into(), to_partition.into()];
    spi::query("locking the dead letters of a replay plan", statement, &args, |row| {
        Ok((row[1].value()?.unwrap_or_default(), read_id(&row[2])?.unwrap_or_default()))
    })
}

/// Stores the outcomes of replays, counts them in their replay plan's totals, and records them in the audit log.
pub fn save_outcomes(plan_id: u128, actor: &str, outcomes: &[Outcome], done_at: i64) {
    // The redundant bounds on the item number `i.n` keep PostgreSQL from reading all items of the replay plan.
    let statement = "WITH outcome AS MATERIALIZED ( \
              SELECT * FROM jsonb_to_recordset($3) o (n int, state text, error text, detail jsonb)), \
              item AS ( \
              UPDATE queen.replay_item i \
                 SET state = o.state, error = left(o.error, 500), done_at = $4, message_id = (o.detail ->> 'messageId')::uuid, \
                     to_partition_id = (o.detail ->> 'partitionId')::uuid, at_offset = (o.detail ->> 'offset')::bigint \
                FROM outcome o \
               WHERE i.plan_id = $1 AND i.n = o.n \
                 AND i.n >= (SELECT min(n) FROM outcome) AND i.n <= (SELECT max(n) FROM outcome) \
              RETURNING i.n, i.dlq_id, i.consumer_group, i.state, i.error, o.detail), \
              plan AS ( \
              UPDATE queen.replay_plan \
                 SET moved = moved + (SELECT count(*) FROM outcome WHERE state = 'moved'), \
                     duplicate = duplicate + (SELECT count(*) FROM outcome WHERE state = 'duplicate'), \
                     gone = gone + (SELECT count(*) FROM outcome WHERE state = 'gone'), \
                     refused = refused + (SELECT count(*) FROM outcome WHERE state = 'refused'), \
                     failed = failed + (SELECT count(*) FROM outcome WHERE state = 'failed') \
               WHERE plan_id = $1 RETURNING tenant, repair_hash) \
         INSERT INTO queen.dlq_event (tenant, actor, action, dlq_id, plan_id, queue, consumer_group, detail) \
         SELECT plan.tenant, $2, CASE WHEN plan.repair_hash IS NULL THEN 'replay_' || item.state ELSE 'repaired' END, \
                item.dlq_id, $1, r.queue, item.consumer_group, \
                jsonb_strip_nulls(jsonb_build_object('error', item.error)) || coalesce(item.detail, '{}') \
           FROM plan CROSS JOIN item LEFT JOIN queen.dead_letter_record r ON r.id = item.dlq_id ORDER BY item.n";
    let outcomes = JsonB(serde_json::json!(outcomes));
    let args = [uuid(plan_id).into(), actor.into(), outcomes.into(), time(done_at)];
    spi::execute("writing the outcomes of a replay plan", statement, &args);
}
