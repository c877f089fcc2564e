//! SQL functions that hold background work back during a restore, and report why it does not run.

use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::NoArguments;
use crate::pg::calls::function_call::Call;
use crate::pg::process::extension_version;
use crate::pg::shared::worker_times;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::database::hold;
use crate::tables::flows::flow_wait;
use pgrx::pg_sys::Datum;

/// Works with an older version of the extension too, because a dump is restored into the version that wrote it.
pub fn note_restore(call: &Call, _: NoArguments) -> Result<Datum> {
    let table = call
        .trigger_table()
        .ok_or_else(|| error(ErrorKind::InvalidArgument, "only a trigger can call queen.note_restore"))?;
    hold::begin_load(&table);
    if table == "flow" && extension_version::require_current().is_ok() {
        flow_wait::wake_restored();
    }
    // A statement trigger returns a null pointer, but not the SQL value NULL.
    Ok(Datum::null())
}

pub fn begin_background_work(call: &Call, _: NoArguments) -> Result<Datum> {
    Ok(call.value(Value::Bool(hold::begin_work().is_ok())))
}

pub fn background_problems(call: &Call, _: NoArguments) -> Result<Datum> {
    let mut rows = call.rows();
    if let Some(hold) = hold::current() {
        rows.put(&[Value::Text("held_back"), Value::Text(&hold.explain())]);
    }
    if settings::background_worker() && worker_times::lacks_worker_slot() {
        let problem = "No background worker can start, because all max_worker_processes are in use. Without a \
                       sidecar, housekeeping and replays do not run. Raise the setting, and restart PostgreSQL.";
        rows.put(&[Value::Text("no_worker_slot"), Value::Text(problem)]);
    }
    if settings::background_worker() && worker_times::has_launcher() && !worker_times::serves_this_database() {
        let problem = "This database gets no background worker, because it is a template, or the server has over 1,024 \
                       databases. Without a sidecar, housekeeping and replays do not run.";
        rows.put(&[Value::Text("no_worker_slot"), Value::Text(problem)]);
    }
    rows.done()
}

pub fn finish_restore(_: &Call, _: NoArguments) -> Result<Datum> {
    hold::finish_restore();
    Ok(Datum::null())
}
