//! Checks the grants of a service. Every check passes for other callers. `docs/internals/rights.md` has the design.

mod cache;
pub mod caller;
mod hint;
pub mod manage;
pub mod operate;
mod overlap;
pub mod viewer;

use crate::error::Result;
use crate::pg::calls::roles::{self, Role};
use crate::pg::rows::invalidation;
use crate::pg::rows::table::Tables;
use crate::settings;
use crate::tables::groups::subscription;
use crate::tables::queues::{queue, queue_grant};
use cache::Cache;
use hint::refuse;
use queen_core::names;
pub use queen_core::rights::Right;
use queen_core::rights::{Grant, Need};
use queen_core::types::{GroupNo, TenantId};
use std::cell::RefCell;
use std::rc::Rc;

/// Whoever produces or consumes a job may read its state and its result.
pub const READ: &[Right] = &[Right::Consume, Right::Push];

/// The [generation] of the rights, a role and its tenant.
type Pusher = (u64, Role, TenantId);

thread_local! {
    static LAST_PUSH: RefCell<Option<(Pusher, String)>> = const { RefCell::new(None) };
    static GRANTS: Cache<(Role, TenantId), Rc<[Grant]>> = const { Cache::new() };
    static GROUP_NAMES: Cache<GroupNo, Rc<str>> = const { Cache::new() };
    static QUEUES_OF_OTHERS: Cache<(Role, TenantId, String), Vec<String>> = const { Cache::new() };
}

/// Returns a number that rises whenever the rights of a service may have changed.
pub fn generation() -> u64 {
    invalidation::grants_generation() + roles::generation()
}

fn grants_of(role: Role) -> Result<Rc<[Grant]>> {
    let tenant = settings::tenant()?;
    let read = || if caller::is_service(role) { queue_grant::of_role(tenant, role).into() } else { Rc::from([]) };
    Ok(GRANTS.with(|known| known.get(generation(), (role, tenant), read)))
}

fn is_granted(role: Role, need: Need<'_>) -> Result<bool> {
    Ok(grants_of(role)?.iter().any(|grant| need.is_met_by(grant)))
}

/// Returns the caller's role if it has none of the rights. Without a group, the right for any group is enough.
fn lacking(rights: &[Right], queue: &str, group: Option<&str>) -> Result<Option<Role>> {
    let Some(limit) = caller::limit() else { return Ok(None) };
    for &right in rights {
        if limit.except == Some(right) || is_granted(limit.role, Need::new(right, queue, group))? {
            return Ok(None);
        }
    }
    Ok(Some(limit.role))
}

/// Returns whether the caller may learn that a queue exists.
pub fn may_know(queue: &str) -> bool {
    matches!(lacking(&Right::ALL, queue, None), Ok(None))
}

/// Returns whether the caller may learn the name of a group.
pub fn may_know_group(queue: &str, group: &str) -> bool {
    matches!(lacking(&[Right::Consume, Right::Declare, Right::Manage], queue, Some(group)), Ok(None))
}

/// Requires one of the rights, for names that the caller has passed. A refusal names the first right.
pub fn require(rights: &[Right], queue: &str, group: Option<&str>) -> Result<()> {
    let Some(role) = lacking(rights, queue, group)? else { return Ok(()) };
    names::check_queue(queue)?;
    Err(refuse(role, |name| Need::new(rights[0], queue, group).refusal(name)))
}

/// Like [`require`], for names to which the id of an `object` has led. A refusal hides them.
pub fn require_by_id(object: &str, rights: &[Right], queue: &str, group: Option<&str>) -> Result<()> {
    let Some(role) = lacking(rights, queue, group)? else { return Ok(()) };
    Err(refuse(role, |name| Need::new(rights[0], queue, group).refusal_by_id(name, object)))
}

/// Requires the right to change a queue for a group that the caller has not named. A refusal hides that name.
pub fn require_to_declare_for(queue: &str, other_group: &str) -> Result<()> {
    let Some(role) = lacking(&[Right::Declare], queue, Some(other_group))? else { return Ok(()) };
    let mut refusal = refuse(role, |name| Need::new(Right::Declare, queue, None).refusal(name));
    refusal.message.push_str(" for all groups that read it");
    Err(refusal)
}

pub fn require_push(queue: &str) -> Result<()> {
    require(&[Right::Push], queue, None)
}

/// Like [`require_push`], but the messages of a batch share one search of the grants. `tenant` is the session's.
pub fn require_for_message(tenant: TenantId, queue: &str) -> Result<()> {
    let Some(limit) = caller::limit().filter(|limit| limit.except != Some(Right::Push)) else { return Ok(()) };
    let pusher = (generation(), limit.role, tenant);
    if !LAST_PUSH.with_borrow(|last| last.as_ref().is_some_and(|(by, to)| *by == pusher && to == queue)) {
        require_push(queue)?;
        LAST_PUSH.set(Some((pusher, queue.to_owned())));
    }
    Ok(())
}

pub fn require_consume(queue: &str, group: &str) -> Result<()> {
    require(&[Right::Consume], queue, Some(group))
}

pub fn require_for_flow(queue: &str) -> Result<()> {
    require_by_id("flow", &[Right::Push], queue, None)
}

pub fn require_for_partition(queue: &str, group: Option<&str>) -> Result<()> {
    require_by_id("partition", &[Right::Consume], queue, group)
}

pub fn require_for_lease(queue: &str, group: &str) -> Result<()> {
    require_by_id("lease", &[Right::Consume], queue, Some(group))
}

/// Returns whether the caller may settle for a group whose row it has not read. A group never changes its name.
pub fn may_settle(tables: &Tables, queue: &str, gid: GroupNo) -> bool {
    caller::service().is_none() || {
        let read = || subscription::by_gid(tables, gid).map(|group| group.name).unwrap_or_default().into();
        let group = GROUP_NAMES.with(|known| known.get(generation(), gid, read));
        require_for_lease(queue, &group).is_ok()
    }
}

/// Returns the patterns of the queues that a service may consume as a group, or `None` for another caller. Refuses a
/// service that has none.
pub fn require_group(group: &str) -> Result<Option<Vec<String>>> {
    let Some(role) = caller::service() else { return Ok(None) };
    let need = Need { right: Right::Consume, queue: None, group: Some(group) };
    let patterns: Vec<String> =
        grants_of(role)?.iter().filter(|grant| need.is_met_by(grant)).map(|grant| grant.queue.clone()).collect();
    if patterns.is_empty() { Err(refuse(role, |name| need.refusal(name))) } else { Ok(Some(patterns)) }
}

/// Returns the queues that a service may consume, but not as this group.
pub fn consumed_only_as_others(tables: &Tables, tenant: TenantId, group: &str) -> Result<Vec<String>> {
    let Some(role) = caller::service() else { return Ok(Vec::new()) };
    let generation = generation() + invalidation::list_generation();
    let grants = grants_of(role)?;
    let may = |queue: &str, group: Option<&str>| {
        grants.iter().any(|grant| Need::new(Right::Consume, queue, group).is_met_by(grant))
    };
    let read = || {
        let all = queue::names(tables, tenant, usize::MAX).into_iter();
        all.filter(|queue| may(queue, None) && !may(queue, Some(group))).collect()
    };
    Ok(QUEUES_OF_OTHERS.with(|known| known.get(generation, (role, tenant, group.to_owned()), read)))
}
