//! SQL functions that run maintenance, which deletes expired messages and unused rows, and that tell how much room is left.

use crate::api::arguments;
use crate::broker::housekeeping::retention::Removed;
use crate::broker::housekeeping::round;
use crate::broker::housekeeping::round::Tidied;
use crate::error::Result;
use crate::pg::calls::function_arguments::{Jsonb, NoArguments, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::calls::procedure;
use crate::pg::process::{clock, interrupts};
use crate::pg::rows::reserve;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use pgrx::pg_sys::Datum;
use queen_core::types::Micros;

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
    let end = clock::steady() + Micros::from_millis(i64::from(max_ms));
    let mut next = std::time::Duration::ZERO;
    procedure::with_commits(|commits| {
        loop {
            next = commits.background_work(round::step);
            interrupts::check();
            if !next.is_zero() || clock::steady() >= end {
                break;
            }
        }
    });
    let result = serde_json::json!({"nextMs": next.as_millis() as u64});
    Ok(call.row(&[Value::Jsonb(&result.to_string())]))
}

pub fn disk_space(call: &Call, _: NoArguments) -> Result<Datum> {
    let mut rows = call.rows();
    if let Some(disk) = reserve::disk_of_messages() {
        let level = disk.level(settings::low_disk_percent());
        let severity = match level {
            "ok" => None,
            "low" => Some("warning"),
            _ => Some("critical"),
        };
        let bytes = |bytes: u64| Value::Int8(i64::try_from(bytes).unwrap_or(i64::MAX));
        rows.put(&[bytes(disk.free_bytes), bytes(disk.total_bytes), Value::Text(level), Value::opt_text(severity)]);
    }
    rows.done()
}
