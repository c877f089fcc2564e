//! The corrected payload that a replay plan keeps until it ends.

use crate::pg::calls::spi::{self, read_id, uuid};
use queen_core::types::{DeadLetterId, PlanId, TenantId};

pub struct KeptPayload {
    pub bytes: Vec<u8>,
    pub is_encrypted: bool,
}

pub struct PlannedRepair {
    /// `None` if the plan is empty, because its dead letter was not pending.
    pub dlq_id: Option<DeadLetterId>,
    pub reason: String,
    /// `None` if the plan is not for a repair.
    pub hash: Option<String>,
    pub payload: Option<KeptPayload>,
}

const SELECT: &str = "SELECT (SELECT i.dlq_id FROM queen.replay_item i WHERE i.plan_id = $2 AND i.n = 0), \
            p.reason, p.repair_hash, p.repair_payload, p.repair_is_encrypted \
       FROM queen.replay_plan p WHERE p.tenant = $1 AND p.plan_id = $2";

fn read(row: &pgrx::spi::SpiHeapTupleData<'_>) -> spi::Result<PlannedRepair> {
    let is_encrypted = row[5].value()?.unwrap_or_default();
    Ok(PlannedRepair {
        dlq_id: read_id(&row[1])?,
        reason: row[2].value()?.unwrap_or_default(),
        hash: row[3].value()?,
        payload: row[4].value()?.map(|bytes| KeptPayload { bytes, is_encrypted }),
    })
}

/// Returns `None` if there is no such plan. Works on a standby.
pub fn find(tenant: TenantId, plan_id: PlanId) -> Option<PlannedRepair> {
    spi::select("reading a planned repair", SELECT, &[uuid(tenant).into(), uuid(plan_id).into()], read).pop()
}

/// Like [`find`], for a caller that has locked the plan and needs its newest state.
pub fn find_locked(tenant: TenantId, plan_id: PlanId) -> Option<PlannedRepair> {
    spi::query("reading a planned repair", SELECT, &[uuid(tenant).into(), uuid(plan_id).into()], read).pop()
}

/// Returns the approved plan that is to repair a dead letter, and the hash of its payload. Prefers a plan with `hash`.
pub fn find_approved(dlq_id: DeadLetterId, hash: &str) -> Option<(PlanId, String)> {
    let statement = "SELECT p.plan_id, p.repair_hash FROM queen.replay_item i JOIN queen.replay_plan p USING (plan_id) \
          WHERE i.dlq_id = $1 AND p.state = 'approved' AND p.expires_at > clock_timestamp() AND p.repair_hash IS NOT NULL \
          ORDER BY p.repair_hash <> $2, p.planned_at LIMIT 1";
    spi::query("reading an approval", statement, &[uuid(dlq_id).into(), hash.into()], |row| {
        Ok((read_id(&row[1])?.unwrap_or_default(), row[2].value()?.unwrap_or_default()))
    })
    .pop()
}

/// Deletes the payloads whose dead letter was deleted. A deletion cannot do that itself, because others lock the plan
/// before the dead letter.
pub fn delete_orphans() {
    // Without such plans, maintenance must not wait for a lock on the table of dead letters.
    let any =
        "SELECT 1 FROM queen.replay_plan WHERE state IN ('planned', 'approved') AND repair_payload IS NOT NULL LIMIT 1";
    if spi::execute("looking for planned repairs", any, &[]) == 0 {
        return;
    }
    let statement = "UPDATE queen.replay_plan SET repair_payload = NULL WHERE plan_id = ANY (ARRAY( \
            SELECT p.plan_id FROM queen.replay_plan p \
             WHERE p.state IN ('planned', 'approved') AND p.repair_payload IS NOT NULL \
               AND NOT EXISTS (SELECT FROM queen.replay_item i JOIN queen.dead_letter_record r ON r.id = i.dlq_id \
                                WHERE i.plan_id = p.plan_id AND i.n = 0 OFFSET 0) \
               FOR UPDATE OF p SKIP LOCKED))";
    spi::execute("deleting planned repairs", statement, &[]);
}
