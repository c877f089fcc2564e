//! Decides at the start of each SQL function whether grants limit the call, and remembers that until it returns.

use super::cache::Cache;
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_call::Call;
use crate::pg::calls::privilege;
use crate::pg::calls::roles::{self, Role};
use crate::pg::rows::table::Tables;
use crate::tables::queues::queue_grant;
use pgrx::pg_sys::Oid;
use queen_core::names;
use queen_core::rights::Right;
use std::cell::Cell;

/// Whether a function checks the grants of services.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Services {
    Checked,
    /// Checked, except in a cursor that a wide role has opened. So a definer can hand a list to a service.
    Managed,
    Refused,
}

/// Why a role may execute a function.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// As a superuser, or by a grant to another role than `queen_service`. This reaches all queues.
    Wide,
    Service,
    None,
}

#[derive(Clone, Copy)]
pub(super) struct Limit {
    pub role: Role,
    /// A right that the role has on all queues.
    pub except: Option<Right>,
}

thread_local! {
    static OF_CALL: Cell<Option<Limit>> = const { Cell::new(None) };
    /// The argument of `queen.limit_to`.
    static OF_TRANSACTION: Cell<Option<Role>> = const { Cell::new(None) };
    static SOURCES: Cache<(Role, u32), Source> = const { Cache::new() };
    static FUNCTIONS: Cache<&'static str, Option<Oid>> = const { Cache::new() };
    static WIDE_ROLES: Cache<Role, bool> = const { Cache::new() };
    static SERVICE_ROLES: Cache<(), Vec<Role>> = const { Cache::new() };
}

/// Brings the previous limit back when it is dropped, also by an error.
#[must_use]
pub struct Scope(Option<Limit>);

impl Scope {
    fn limited_to(role: Option<Role>) -> Self {
        Self(OF_CALL.replace(role.map(|role| Limit { role, except: None })))
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        OF_CALL.set(self.0);
    }
}

pub(super) fn limit() -> Option<Limit> {
    OF_CALL.get()
}

/// Returns the role whose grants limit the running call.
pub fn service() -> Option<Role> {
    limit().map(|limit| limit.role)
}

/// Begins the call of an SQL function.
pub fn enter(call: &Call, services: Services) -> Result<Scope> {
    let (user, function) = (Role::current(), call.function());
    let has_wide_opener = || call.cursor_opener().is_some_and(|opener| source(opener, function) == Source::Wide);
    let service = chosen_role().or_else(|| match source(user, function) {
        Source::Wide => None,
        _ if services == Services::Managed && has_wide_opener() => None,
        Source::Service => Some(user),
        // PostgreSQL checks EXECUTE when a statement starts, so a cursor outlasts a REVOKE and a RESET ROLE. A cursor that a
        // definer has opened for its caller stays unlimited where nobody uses services.
        Source::None => (services != Services::Refused && may_have_been_service(function)).then_some(user),
    });
    if let Some(role) = service.filter(|_| services == Services::Refused) {
        let problem =
            format!("permission denied: role \"{}\" is a service, and this function is not for services", role.name());
        return Err(error(ErrorKind::PermissionDenied, problem)
            .with_hint("Call it with one of the roles that the SQL reference names for it."));
    }
    Ok(Scope::limited_to(service))
}

fn may_have_been_service(function: Oid) -> bool {
    let mut services = roles::grantees(function);
    services.retain(|grantee| service_roles().contains(grantee));
    services.iter().any(|&role| Role::of_session().is_member_of(role) || queue_grant::has_any(&Tables::default()))
}

/// Begins work that stands for a call of another function. Returns `None` if the caller may not execute that.
pub fn enter_as(function: &'static str) -> Option<Scope> {
    let user = acting_role();
    match source_by_name(user, function) {
        Source::None => None,
        source => Some(Scope::limited_to((source == Source::Service).then_some(user))),
    }
}

/// Begins work that stands for calls of `queen.push` and `queen.ack`. A wide right to one must not widen the other.
pub fn enter_as_push_and_ack() -> Scope {
    let role = acting_role();
    let [pushes, acks] = ["push", "ack"].map(|function| source_by_name(role, function) == Source::Wide);
    let except = pushes.then_some(Right::Push).or(acks.then_some(Right::Consume));
    Scope(OF_CALL.replace((!(pushes && acks)).then_some(Limit { role, except })))
}

/// Begins queen's own work, which a service's call may carry out on the side.
pub fn enter_as_queen() -> Scope {
    Scope::limited_to(None)
}

/// Limits the rest of the transaction, and the running call until the result is dropped.
pub fn limit_transaction(name: &str) -> Result<Scope> {
    let Some(role) = Role::named(name).filter(|&role| is_service(role) && !role.is_superuser()) else {
        let problem = format!("permission denied: role \"{}\" is not a service", names::cut(name, 64));
        return Err(error(ErrorKind::PermissionDenied, problem)
            .with_hint("The role must exist, be a member of queen_service, and not be a superuser."));
    };
    OF_TRANSACTION.set(Some(role));
    Ok(Scope::limited_to(Some(role)))
}

pub fn forget_transaction() {
    OF_TRANSACTION.set(None);
}

/// Like `SET ROLE`, `queen.limit_to` does not reach into a definer.
fn chosen_role() -> Option<Role> {
    OF_TRANSACTION.get().filter(|_| !roles::is_inside_definer())
}

pub fn acting_role() -> Role {
    chosen_role().unwrap_or_else(Role::current)
}

fn service_roles() -> Vec<Role> {
    SERVICE_ROLES.with(|known| known.get(roles::generation(), (), queue_grant::service_roles))
}

pub fn is_role_of_all_services(role: Role) -> bool {
    service_roles().contains(&role)
}

pub fn is_service(role: Role) -> bool {
    service_roles().into_iter().any(|service| role.inherits(service))
}

/// Returns whether the role may execute any function of queen without limits.
pub fn is_wide(role: Role) -> bool {
    let read = || privilege::functions().into_iter().any(|function| read_source(role, function) == Source::Wide);
    WIDE_ROLES.with(|known| known.get(roles::generation(), role, read))
}

/// Under `queen.limit_to`, the chosen role may execute only what every service may, whatever else it was given.
pub fn source_by_name(role: Role, function: &'static str) -> Source {
    let oid = FUNCTIONS.with(|known| known.get(roles::generation(), function, || privilege::function_named(function)));
    match oid {
        Some(oid) if chosen_role() != Some(role) => source(role, oid),
        Some(oid) if service_roles().into_iter().any(|service| source(service, oid) != Source::None) => Source::Service,
        _ => Source::None,
    }
}

fn source(role: Role, function: Oid) -> Source {
    SOURCES.with(|known| known.get(roles::generation(), (role, function.to_u32()), || read_source(role, function)))
}

fn read_source(role: Role, function: Oid) -> Source {
    if role.is_superuser() {
        return Source::Wide;
    }
    let mut grantees = roles::grantees(function);
    grantees.retain(|&grantee| role.inherits(grantee));
    if grantees.is_empty() {
        return Source::None;
    }
    let services = service_roles();
    if grantees.iter().all(|grantee| services.contains(grantee)) { Source::Service } else { Source::Wide }
}
