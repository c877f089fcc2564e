//! Cancels jobs that are dead letters. It discards those, so that they stay readable, and no replay runs them.

use crate::broker::groups::gaps::{self, decisions};
use crate::error::{ErrorKind, Result};
use crate::pg::commit::transaction;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter_state;
use crate::tables::dead_letters::discard::Discard;
use crate::tables::outcomes::message_fate;
use queen_core::types::{DeadLetterId, MessageId, TenantId};

const CAUSE: &str = "obsolete";

/// Discards the group's open dead letter of a message, and returns whether there was one.
pub fn of_message(tables: &Tables, tenant: TenantId, queue: &str, message_id: MessageId, group: &str) -> Result<bool> {
    let ids = message_fate::open_dead_letters(tenant, queue, Some(group), [message_id].into_iter());
    Ok(discard(tables, &ids)? > 0)
}

/// Discards open dead letters, and returns their number. It leaves out those that a replay has closed meanwhile. Returns
/// `ApprovalRequired` if a queue has `requireDiscardApproval`, which a cancel must not get around.
pub fn discard(tables: &Tables, ids: &[DeadLetterId]) -> Result<usize> {
    if ids.is_empty() {
        return Ok(0);
    }
    let note = Some("the job was cancelled");
    let (count, warn_of) = Discard { ids: Some(ids), cause: Some(CAUSE), note, filter: None, is_dry_run: false }
        .run()
        .map_err(|mut refusal| {
            if refusal.kind == ErrorKind::ApprovalRequired {
                refusal.message.insert_str(0, "the job is a dead letter, and ");
            }
            refusal
        })?;
    if count < ids.len() as i64 && ids.iter().any(|&id| dead_letter_state::is_open(tables, id)) {
        transaction::fail_to_serialize("the job has become a dead letter since the transaction began");
    }
    transaction::require_durable();
    gaps::tell(&decisions::of_discard(&warn_of, CAUSE));
    Ok(count as usize)
}
