//! SQL functions that read and choose the defaults.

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
use crate::tables::database::http_preset;
use crate::tables::dead_letters::setup_event;
use crate::tables::queues::queue;
use pgrx::pg_sys::Datum;
use queen_core::defaults::{Preset, VERSION, check_version, to_json};
use serde_json::json;

arguments! {
    pub struct UseDefaultsArguments<'a> {
        version: Option<&'a str>,
    }
}

pub fn use_defaults(call: &Call, args: UseDefaultsArguments<'_>) -> Result<Datum> {
    if settings::tenant()? != DEFAULT_TENANT && !privilege::may_set(c"queen.tenant") {
        let message = "queen.use_defaults affects all tenants, but this login is bound to one tenant";
        return Err(error(ErrorKind::PermissionDenied, message)
            .with_hint("Call it as an admin of the default tenant, or as a role that may set queen.tenant."));
    }
    args.version.map(check_version).transpose()?;
    let (old, new) = (http_preset::read(), if args.version.is_some() { Preset::Recommended } else { Preset::QueenMq });
    if new != old {
        http_preset::write(new);
        if http_preset::read() != new {
            transaction::fail_to_serialize("another transaction has chosen the defaults");
        }
        // In a blank database, the choice is a part of the installation.
        if !setup_event::is_database_blank() {
            let version = |preset| (preset == Preset::Recommended).then_some(VERSION);
            setup_event::note("defaults_chosen", None, &json!({"from": version(old), "to": version(new)}));
        }
    }
    let mut rows = call.texts();
    rows.put(&[Value::Text(match new {
        Preset::Recommended => {
            "Queues that HTTP creates get the recommended defaults. Existing queues keep their options."
        }
        Preset::QueenMq => "Queues that HTTP creates get the defaults of Queen MQ. Existing queues keep their options.",
    })]);
    rows.done()
}

arguments! {
    pub struct DefaultsArguments<'a> {
        queue: Option<&'a str>,
    }
}

pub fn defaults(call: &Call, args: DefaultsArguments<'_>) -> Result<Datum> {
    let preset = match args.queue {
        None => Preset::Recommended,
        Some(name) => {
            rights::require(&Right::ALL, name, None)?;
            let queue = queue::find(&Tables::default(), settings::tenant()?, name)?;
            queue.map_or_else(http_preset::read, |queue| queue.setup.preset)
        }
    };
    Ok(match preset {
        Preset::Recommended => call.value(Value::Jsonb(&to_json().to_string())),
        Preset::QueenMq => call.null(),
    })
}

/// The trigger function of `queen.compatible_release`.
pub fn http_preset_changed(_: &Call, _: NoArguments) -> Result<Datum> {
    invalidation::http_preset_changed();
    // A trigger function returns "no row" as a null pointer, and not as SQL's NULL.
    Ok(Datum::null())
}
