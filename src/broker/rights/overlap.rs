//! Warns of a grant with which one service can take the messages of another, or change its queue.

use super::caller;
use crate::pg::calls::roles::Role;
use crate::pg::process::report;
use crate::tables::queues::queue_grant;
use queen_core::rights::{ALL, Grant, Right, matches};
use queen_core::types::TenantId;
use std::collections::BTreeMap;

const MAX_NAMED_ROLES: usize = 5;

/// Warns once for each other service. The order of two grants makes no difference.
pub fn warn(tenant: TenantId, role: Role, granted: &[Grant]) {
    let mut by_role = BTreeMap::new();
    for (other, theirs) in queue_grant::of_tenant(tenant) {
        if let Some(ours) = granted.iter().find(|ours| overlap(ours, &theirs))
            && caller::is_service(other)
            && !is_same_service(role, other)
        {
            by_role.entry(other.name()).or_insert((ours, theirs));
        }
    }
    for (other, (ours, theirs)) in by_role.iter().take(MAX_NAMED_ROLES) {
        let (harm, remedy) = if one_declares(ours, theirs) {
            ("declare changes retention and rate limits for all groups of a queue", "queues for jobs")
        } else {
            ("one service can take or skip the messages of the other", "consumer groups")
        };
        report::warning!(
            "role \"{}\" now has {}, and role \"{other}\" has {}: {harm}. Unless you intend this, call queen.revoke, and \
             give each service its own {remedy}",
            role.name(),
            describe(ours),
            describe(theirs)
        );
    }
    if by_role.len() > MAX_NAMED_ROLES {
        report::warning!("the grant overlaps those of {} roles in all; see the view queen.grants", by_role.len());
    }
}

/// A role and its members are one service, but `queen_service` stands for all.
fn is_same_service(one: Role, other: Role) -> bool {
    let belongs_to = |member: Role, parent: Role| member.inherits(parent) && !caller::is_role_of_all_services(parent);
    one == other || belongs_to(one, other) || belongs_to(other, one)
}

/// Producers share queues by design. Every other right is for a group, except that `declare` affects all groups.
fn overlap(one: &Grant, other: &Grant) -> bool {
    ![one.right, other.right].contains(&Right::Push)
        && share_a_name(&one.queue, &other.queue)
        && (one_declares(one, other) || share_a_name(&one.group, &other.group))
}

fn one_declares(one: &Grant, other: &Grant) -> bool {
    [one.right, other.right].contains(&Right::Declare)
}

/// Two patterns share a name if one matches the shortest name of the other.
fn share_a_name(one: &str, other: &str) -> bool {
    let covers = |wide: &str, narrow: &str| matches(wide, narrow.strip_suffix('*').unwrap_or(narrow));
    covers(one, other) || covers(other, one)
}

fn describe(grant: &Grant) -> String {
    let group = if grant.group == ALL { "all groups".to_owned() } else { format!("group \"{}\"", grant.group) };
    format!("{} on \"{}\" for {group}", grant.right.as_str(), grant.queue)
}
