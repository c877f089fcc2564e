//! SQL functions that read and choose the release whose behaviour the database has.

use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::{NoArguments, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::calls::privilege;
use crate::pg::rows::invalidation;
use crate::pg::values::datum::Value;
use crate::settings::{self, DEFAULT_TENANT};
use crate::tables::compatible_release;
use pgrx::pg_sys::Datum;
use queen_core::compatibility::Compatibility;

pub fn compatibility(call: &Call, _: NoArguments) -> Result<Datum> {
    Ok(call.value(Value::opt_text(compatible_release::read().release())))
}

arguments! {
    pub struct SetCompatibilityArguments<'a> {
        release: Option<&'a str>,
    }
}

pub fn set_compatibility(call: &Call, args: SetCompatibilityArguments<'_>) -> Result<Datum> {
    if settings::tenant()? != DEFAULT_TENANT && !privilege::may_set(c"queen.tenant") {
        let message = "queen.set_compatibility affects all tenants, but this login is bound to one tenant";
        return Err(error(ErrorKind::PermissionDenied, message)
            .with_hint("Call it as an admin of the default tenant, or as a role that may set queen.tenant."));
    }
    let compatibility = Compatibility::of_release(args.release)?;
    compatible_release::write(compatibility);
    Ok(call.value(Value::opt_text(compatibility.release())))
}

/// The trigger function of `queen.compatible_release`.
pub fn compatibility_changed(_: &Call, _: NoArguments) -> Result<Datum> {
    invalidation::compatibility_changed();
    // A trigger function returns "no row" as a null pointer, and not as SQL's NULL.
    Ok(Datum::null())
}
