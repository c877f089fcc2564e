//! SQL functions that run maintenance, which deletes expired messages and unused rows.

use crate::api::arguments;
use crate::broker::housekeeping::retention::Removed;
use crate::broker::housekeeping::round;
use crate::broker::housekeeping::round::Tidied;
use crate::error::Result;
use crate::pg::calls::function_arguments::{Jsonb, NoArguments, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::calls::procedure;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use pgrx::pg_sys::Datum;

pub fn maintain(call: &Call, _: NoArguments) -> Result<Datum> {
    let done = round::run_all(&Tables::default(), settings::tenant()?)?;
    let skipped = done.is_none();
    let (Removed { segments, messages, .. }, Tidied { orphans, processed }) = done.unwrap_or_default();
    let result = serde_json::json!({
        "segmentsRemoved": segments, "messagesRemoved": messages, "orphansRemoved": orphans,
        "processedForgotten": processed, "skipped": skipped,
    });
    Ok(call.value(Value::Jsonb(&result.to_string())))
}

arguments! {
    pub struct RunMaintenanceArguments<'a> {
        max_ms: Option<i32>,
        _result: Option<Jsonb<'a>>,
    }
}

pub fn run_maintenance(call: &Call, args: RunMaintenanceArguments<'_>) -> Result<Datum> {
    call.require_commits("queen.run_maintenance", "Inside a transaction block, call queen.maintain().")?;
    let max_ms = arguments::not_negative(args.max_ms, "max_ms", 1000)?;
    let end = clock::steady() + i64::from(max_ms) * 1000;
    let mut next = std::time::Duration::ZERO;
    procedure::with_commits(|commits| {
        loop {
            next = commits.background_work(round::step);
            pgrx::check_for_interrupts!();
            if !next.is_zero() || clock::steady() >= end {
                break;
            }
        }
    });
    let result = serde_json::json!({"nextMs": next.as_millis() as u64});
    Ok(call.row(&[Value::Jsonb(&result.to_string())]))
}
