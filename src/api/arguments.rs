//! Checks arguments that several SQL functions have in common, such as the queue and the consumer group.

use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::Call;
use crate::pg::calls::privilege;
use crate::pg::rows::table::Tables;
use crate::settings;
use crate::tables::groups::subscription::QUEUE_MODE;
use crate::tables::queues::queue::{self, Queue};
use pgrx::pg_sys::Datum;
use queen_core::types::{Micros, TenantId};
use queen_core::{limits, names};

/// Maximum duration of a lease: seven days, in seconds.
const MAX_LEASE_SECONDS: i32 = 7 * 24 * 3600;

/// Returns the consumer group that a SQL call names, after checking the name. If `name` is NULL, returns
/// `__QUEUE_MODE__`, the group of all consumers that do not name a group.
pub fn group(name: Option<&str>) -> Result<&str> {
    let name = name.unwrap_or(QUEUE_MODE);
    names::check_group(name)?;
    Ok(name)
}

/// Returns the queue with this name that belongs to the session's tenant.
///
/// # Errors
/// Returns `InvalidName` if the name is not allowed, or `QueueNotFound` if the session's tenant has no queue with this
/// name.
pub fn existing_queue(tables: &Tables, name: &str) -> Result<Queue> {
    names::check_queue(name)?;
    queue::find(tables, settings::tenant()?, name)?
        .ok_or_else(|| error(ErrorKind::QueueNotFound, format!("there is no queue \"{}\"", names::cut(name, 64))))
}

pub fn at_least_one(n: Option<i32>, name: &str, default: i32) -> Result<i32> {
    let n = n.unwrap_or(default);
    if n < 1 {
        return Err(error(ErrorKind::InvalidArgument, format!("{name} must be at least 1, got {n}")));
    }
    Ok(n)
}

pub fn not_negative(n: Option<i32>, name: &str, default: i32) -> Result<i32> {
    let n = n.unwrap_or(default);
    if n < 0 {
        return Err(error(ErrorKind::InvalidArgument, format!("{name} must not be negative, got {n}")));
    }
    Ok(n)
}

pub fn lease_time(n: i32) -> Result<Micros> {
    if !(1..=MAX_LEASE_SECONDS).contains(&n) {
        return Err(error(
            ErrorKind::InvalidArgument,
            format!("a lease lasts 1 to {MAX_LEASE_SECONDS} seconds (seven days), got {n}"),
        ));
    }
    Ok(Micros::from_seconds(n.into()))
}

/// Returns the session's tenant, or `None` if `all_tenants` is true.
///
/// # Errors
/// Returns `PermissionDenied` if `all_tenants` is true, but the current user may not set `queen.tenant`.
pub fn tenant_unless_all(all_tenants: Option<bool>) -> Result<Option<TenantId>> {
    match all_tenants {
        Some(true) if privilege::may_set(c"queen.tenant") => Ok(None),
        Some(true) => {
            Err(error(ErrorKind::PermissionDenied, "all_tenants is allowed only for roles that may set queen.tenant")
                .with_hint("Grant SET ON PARAMETER queen.tenant to the role, or leave out all_tenants."))
        }
        _ => settings::tenant().map(Some),
    }
}

arguments! {
    pub struct SizeArguments<'a> {
        argument: &'a str,
        bytes: Option<i32>,
        elements: Option<i32>,
    }
}

pub fn check_size(_: &Call, args: SizeArguments<'_>) -> Result<Datum> {
    limits::check_argument_size(args.argument, not_negative(args.bytes, "bytes", 0)? as usize)?;
    limits::check_element_count(args.argument, not_negative(args.elements, "elements", 0)? as usize)?;
    Ok(Datum::null())
}
