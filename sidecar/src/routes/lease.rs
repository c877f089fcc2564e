//! `POST /api/v1/lease/{leaseId}/extend`

use super::context::{Context, HandlerResult, ok};
use crate::database::Statement;
use crate::error::CallError;
use crate::http::{ids, json_body};
use axum::extract::Path;
use bytes::Bytes;
use queen_core::input::number;
use queen_core::options::MAX_LEASE_SECONDS;
use serde_json::Value;

const EXTEND: Statement = "SELECT queen.renew_lease_json($1, $2)";
const DEFAULT_SECONDS: i64 = 60;

pub async fn extend(context: Context, Path(lease): Path<String>, body: Bytes) -> HandlerResult {
    // Queen MQ renews the lease even if it cannot read the body, and a worker must not lose its lease over that.
    let remarks = &context.caller.remarks;
    let is_object = json_body::optional_object(&body, &[]).inspect_err(|_| remarks.ignore("body")).is_ok();
    let [asked] = if is_object { context.members(&body, &["seconds"])? } else { [None] };
    let seconds = asked.and_then(|asked| {
        whole_seconds(asked).or_else(|| {
            remarks.ignore_value("seconds", asked);
            None
        })
    });
    let seconds = seconds.unwrap_or(DEFAULT_SECONDS);
    let seconds = seconds.clamp(1, MAX_LEASE_SECONDS.into()) as i32;
    // Respond to a malformed lease id as if the lease had ended.
    let id = ids::parse(&lease).unwrap_or_default();
    let renewed = context.app.database.call(context.caller.scope(), EXTEND, &[&id, &seconds]).await?;
    let mut renewed: Value = serde_json::from_str(&renewed).map_err(|_| CallError::Lost)?;
    renewed["leaseId"] = lease.into();
    Ok(ok(&renewed))
}

/// Rounds a fraction up, because a lease must not be shorter than asked.
fn whole_seconds(json: &str) -> Option<i64> {
    number::integer_of_json(json).ok().or_else(|| Some(number::decimal_of_json(json).ok()?.ceil() as i64))
}
