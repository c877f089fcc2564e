//! Chooses the role and the tenant for the statement in a refusal's hint.

use super::cache::Cache;
use super::{caller, generation};
use crate::error::Error;
use crate::pg::calls::roles::Role;
use crate::settings;
use crate::tables::queues::queue_grant;
use queen_core::id;
use queen_core::types::TenantId;
use std::collections::BTreeSet;

thread_local! {
    static PARENTS: Cache<(Role, TenantId), Option<Role>> = const { Cache::new() };
}

/// Returns the refusal of a role. `refusal_of` makes one from a role's name.
pub fn refuse(role: Role, refusal_of: impl Fn(&str) -> Error) -> Error {
    let mut refusal = refusal_of(&role.name());
    let Ok(tenant) = settings::tenant() else { return refusal };
    // Only logins are rotated. A token, SET ROLE or a definer names the service itself.
    if role == Role::of_session()
        && let Some(parent) = PARENTS.with(|known| known.get(generation(), (role, tenant), || service_of(role, tenant)))
    {
        refusal.hint = refusal_of(&parent.name()).hint;
    }
    if tenant != settings::DEFAULT_TENANT {
        // The tenant's own administrator may not change the setting, and need not.
        let tenant = id::format(tenant);
        let enter =
            format!("SELECT set_config('queen.tenant', '{tenant}', true) WHERE queen.current_tenant() <> '{tenant}';");
        refusal.hint = refusal.hint.map(|grant| format!("BEGIN; {enter} {grant} COMMIT;"));
    }
    refusal
}

/// Returns the one role through which a login has all its grants, which may be the login. A role that another role with
/// grants inherits does not count: several services share it, and all would get the right.
fn service_of(login: Role, tenant: TenantId) -> Option<Role> {
    let mut holders: BTreeSet<Role> = queue_grant::of_tenant(tenant).into_iter().map(|(role, _)| role).collect();
    holders.retain(|&role| !role.is_superuser() && !caller::is_role_of_all_services(role));
    let (own, others): (Vec<Role>, Vec<Role>) = holders.into_iter().partition(|&role| login.inherits(role));
    let nearest = own.iter().copied().find(|role| own.iter().all(|&parent| role.inherits(parent)))?;
    (caller::is_service(nearest) && !others.iter().any(|other| other.inherits(nearest))).then_some(nearest)
}
