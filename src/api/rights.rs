//! SQL functions that grant, revoke and test the rights of services.

use crate::api::arguments;
use crate::broker::rights::manage::{self, Change};
use crate::broker::rights::{self, Right, caller};
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::{NoArguments, TypeInput, arguments, null_argument};
use crate::pg::calls::function_call::Call;
use crate::pg::calls::roles::Role;
use crate::pg::process::error::fail;
use crate::pg::process::{client, report};
use crate::pg::rows::invalidation;
use crate::pg::values::datum::Value;
use pgrx::PgSqlErrorCode;
use pgrx::pg_sys::Datum;
use queen_core::names;
use queen_core::rights::Need;

arguments! {
    pub struct ChangeArguments<'a> {
        rights: &'a str,
        queue: &'a str,
        role: &'a str,
        consumer_group: Option<&'a str>,
    }
}

impl<'a> ChangeArguments<'a> {
    fn checked(self) -> Result<Change<'a>> {
        let rights = Right::parse_list(self.rights)?;
        names::check_queue(self.queue)?;
        self.consumer_group.map(names::check_group).transpose()?;
        if rights == [Right::Push] && self.consumer_group.is_some() {
            let problem = "the right push applies to all consumer groups of a queue; leave out consumer_group";
            return Err(error(ErrorKind::InvalidArgument, problem));
        }
        let role = Role::named(self.role).unwrap_or_else(|| refuse_missing_role(self.role));
        Ok(Change { rights, queue: self.queue, role, group: self.consumer_group })
    }
}

fn refuse_missing_role(name: &str) -> ! {
    let problem = format!("role \"{}\" does not exist", names::cut(name, 64));
    fail(PgSqlErrorCode::ERRCODE_UNDEFINED_OBJECT, problem);
}

pub fn grant(call: &Call, args: ChangeArguments<'_>) -> Result<Datum> {
    Ok(call.value(Value::Int4(args.checked()?.grant()? as i32)))
}

pub fn revoke(call: &Call, args: ChangeArguments<'_>) -> Result<Datum> {
    Ok(call.value(Value::Int4(args.checked()?.revoke()? as i32)))
}

arguments! {
    pub struct QuestionArguments<'a> {
        privilege: &'a str,
        queue: &'a str,
        role: Option<&'a str>,
        consumer_group: Option<&'a str>,
    }
}

pub fn has_privilege(call: &Call, args: QuestionArguments<'_>) -> Result<Datum> {
    names::check_queue(args.queue)?;
    let need = Need::new(Right::parse(args.privilege)?, args.queue, Some(arguments::group(args.consumer_group)?));
    let role = args.role.map_or_else(|| Some(caller::acting_role()), Role::named);
    if caller::service().is_some_and(|own| role != Some(own)) {
        return Err(error(ErrorKind::PermissionDenied, "permission denied: a service may ask only about its own role")
            .with_hint("Leave out the argument role, or ask as a member of queen_viewer."));
    }
    Ok(call.value(Value::Bool(role.map_or(Ok(false), |role| manage::has_privilege(role, need))?)))
}

arguments! {
    pub struct LimitArguments<'a> {
        role: &'a str,
        push_to: Option<Vec<Option<&'a str>>>,
    }
}

pub fn limit_to(_: &Call, args: LimitArguments<'_>) -> Result<Datum> {
    let _caller = caller::limit_transaction(args.role)?;
    for queue in args.push_to.unwrap_or_default() {
        rights::require_push(queue.ok_or_else(|| null_argument("an element of push_to"))?)?;
    }
    Ok(Datum::null())
}

arguments! {
    pub struct SelectionArguments<'a> {
        privilege: &'a str,
        queue: Option<&'a str>,
        consumer_group: Option<&'a str>,
    }
}

pub fn require_grant(_: &Call, args: SelectionArguments<'_>) -> Result<Datum> {
    rights::operate::require_for_selection(Right::parse(args.privilege)?, args.queue, args.consumer_group)?;
    Ok(Datum::null())
}

/// The trigger function of `queen.queue_grant`.
pub fn grants_changed(_: &Call, _: NoArguments) -> Result<Datum> {
    invalidation::grants_changed();
    Ok(Datum::null())
}

arguments! {
    pub struct GranteeArguments<'a> {
        name: TypeInput<'a>,
    }
}

/// The input function of `queen.grantee`. It reads what the type prints: a name, in quotes if it needs them.
pub fn grantee_in(_: &Call, args: GranteeArguments<'_>) -> Result<Datum> {
    let TypeInput(text) = args.name;
    let name = match text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(quoted) => quoted.replace("\"\"", "\""),
        // Logical replication sends the number of a dropped role, which another role can have in this cluster.
        None if text.parse::<u32>().is_ok() => return Ok(Role::MISSING.oid().into()),
        None => text.to_owned(),
    };
    let role = Role::named(&name).unwrap_or_else(|| {
        // A subscription tries again until the role has been created.
        if client::is_logical_replication() {
            refuse_missing_role(&name);
        }
        report::warning!(
            "role \"{}\" does not exist, so its permission for a queue is not restored; see queen.checkup()",
            names::cut(&name, 64)
        );
        Role::MISSING
    });
    Ok(role.oid().into())
}
