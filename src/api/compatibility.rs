//! SQL functions that read and choose the behaviour and the defaults of the database.

use crate::broker::rights::{self, Right};
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::{NoArguments, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::calls::privilege;
use crate::pg::commit::transaction;
use crate::pg::rows::invalidation;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings::{self, DEFAULT_TENANT};
use crate::tables::database::compatible_release;
use crate::tables::dead_letters::setup_event;
use crate::tables::queues::queue;
use pgrx::pg_sys::Datum;
use queen_core::compatibility::Compatibility;
use queen_core::defaults::Defaults;
use serde_json::json;

pub fn compatibility(call: &Call, _: NoArguments) -> Result<Datum> {
    Ok(call.value(Value::opt_text(compatible_release::read().release())))
}

arguments! {
    pub struct SetCompatibilityArguments<'a> {
        release: Option<&'a str>,
    }
}

pub fn set_compatibility(call: &Call, args: SetCompatibilityArguments<'_>) -> Result<Datum> {
    require_all_tenants("set_compatibility")?;
    let compatibility = Compatibility::of_release(args.release)?;
    compatible_release::write(compatibility);
    Ok(call.value(Value::opt_text(compatibility.release())))
}

fn require_all_tenants(function: &str) -> Result<()> {
    if settings::tenant()? != DEFAULT_TENANT && !privilege::may_set(c"queen.tenant") {
        let message = format!("queen.{function} affects all tenants, but this login is bound to one tenant");
        return Err(error(ErrorKind::PermissionDenied, message)
            .with_hint("Call it as an admin of the default tenant, or as a role that may set queen.tenant."));
    }
    Ok(())
}

arguments! {
    pub struct UseDefaultsArguments<'a> {
        version: Option<&'a str>,
    }
}

pub fn use_defaults(call: &Call, args: UseDefaultsArguments<'_>) -> Result<Datum> {
    require_all_tenants("use_defaults")?;
    let (old, new) = (compatible_release::defaults(), args.version.map(Defaults::parse).transpose()?);
    if new != old {
        compatible_release::write_defaults(new);
        if compatible_release::defaults() != new {
            transaction::fail_to_serialize("another transaction has chosen the defaults");
        }
        // In a blank database, the choice is a part of the installation.
        if !setup_event::is_database_blank() {
            setup_event::note("defaults_chosen", None, &json!({"from": old, "to": new}));
        }
    }
    let first = match new {
        Some(new) => format!("The defaults are those of {}.", new.version()),
        None => "The defaults are the original ones.".to_owned(),
    };
    let mut rows = call.texts();
    rows.put(&[Value::Text(&format!(
        "{first} Existing queues and explicit values stay, and workers follow when they start."
    ))]);
    new.into_iter().flat_map(Defaults::describe).for_each(|line| rows.put(&[Value::Text(&line)]));
    rows.done()
}

arguments! {
    pub struct DefaultsArguments<'a> {
        queue: Option<&'a str>,
    }
}

pub fn defaults(call: &Call, args: DefaultsArguments<'_>) -> Result<Datum> {
    args.queue.map(|name| rights::require(&Right::ALL, name, None)).transpose()?;
    let queue =
        args.queue.map(|name| queue::find(&Tables::default(), settings::tenant()?, name)).transpose()?.flatten();
    let defaults = queue.map_or_else(compatible_release::defaults, |queue| queue.setup.defaults);
    Ok(defaults.map_or_else(|| call.null(), |defaults| call.value(Value::Jsonb(&defaults.to_json().to_string()))))
}

arguments! {
    pub struct FollowsRuleArguments<'a> {
        rule: &'a str,
    }
}

pub fn follows_rule(call: &Call, args: FollowsRuleArguments<'_>) -> Result<Datum> {
    let rule: queen_core::defaults::Rule = serde_json::from_value(args.rule.into())
        .map_err(|problem| error(ErrorKind::InvalidArgument, format!("rule: {problem}")))?;
    Ok(call.value(Value::Bool(rule.holds_with(compatible_release::defaults()))))
}

/// The trigger function of `queen.compatible_release`.
pub fn compatibility_changed(_: &Call, _: NoArguments) -> Result<Datum> {
    invalidation::compatibility_changed();
    // A trigger function returns "no row" as a null pointer, and not as SQL's NULL.
    Ok(Datum::null())
}
