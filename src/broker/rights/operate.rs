//! What a service needs for the calls of an operator, which select by queue and group.

use super::{Right, caller, grants_of, refuse, require, require_by_id};
use crate::error::{Error, ErrorKind, Result, error};
use crate::pg::rows::table::Tables;
use crate::settings;
use crate::tables::queues::queue;
use queen_core::names;
use queen_core::rights::{ALL, Need};
use serde_json::Value;

/// Requires a right for all that a call selects. A missing name selects all queues, or all groups, even future ones.
pub fn require_for_selection(right: Right, queue: Option<&str>, group: Option<&str>) -> Result<()> {
    let Some(role) = caller::service() else { return Ok(()) };
    let Some(queue) = queue else {
        return Err(error(ErrorKind::PermissionDenied, "permission denied: a service must name a queue in this call"));
    };
    if group.is_some() {
        return require(&[right], queue, group);
    }
    let need = Need::new(right, queue, None);
    if grants_of(role)?.iter().any(|grant| grant.group == ALL && need.is_met_by(grant)) {
        return Ok(());
    }
    names::check_queue(queue)?;
    let mut refusal = refuse(role, |name| need.refusal(name));
    refusal.message.push_str(" for all groups");
    if grants_of(role)?.iter().any(|grant| need.is_met_by(grant)) {
        refusal.message.push_str(" (a call that concerns only its own group needs no new grant)");
    }
    Err(refusal)
}

pub fn require_manage(queue: Option<&str>, group: Option<&str>) -> Result<()> {
    require_for_selection(Right::Manage, queue, group)
}

pub fn require_for_dead_letter(queue: &str, group: &str) -> Result<()> {
    require_by_id("dead letter", &[Right::Manage], queue, Some(group))
}

/// Checks a filter of `queen.dlq_select`. Its key `payload` reads decrypted payloads, which the matches would reveal.
pub fn require_for_filter(filter: &Value) -> Result<()> {
    require_manage(filter["queue"].as_str(), filter["consumerGroup"].as_str())?;
    if caller::service().is_some() && filter.get("payload").is_some() {
        return Err(needs_role("select dead letters by their payload", "queen_operator"));
    }
    Ok(())
}

pub fn require_to_replay_to_all(queue: &str) -> Result<()> {
    require_manage(Some(queue), None).map_err(|mut refusal| {
        refusal.message.push_str(", which all get this replay; see the queue option replayTo");
        refusal
    })
}

/// A group that goes back gets its dead messages again, without the approval that their replay may need.
pub fn require_to_rewind(tables: &Tables, name: &str) -> Result<()> {
    if caller::service().is_some()
        && queue::find(tables, settings::tenant()?, name)?.is_some_and(|queue| queue.options.require_approval)
    {
        return Err(needs_role("rewind or drop a group in a queue with requireApproval", "queen_admin"));
    }
    Ok(())
}

/// Returns the refusal of something that no grant allows.
pub fn needs_role(action: &str, role: &str) -> Error {
    error(ErrorKind::PermissionDenied, format!("permission denied: a service may not {action}"))
        .with_hint(format!("Make this call as a member of {role}."))
}
