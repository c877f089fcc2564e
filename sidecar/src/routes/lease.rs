//! `POST /api/v1/lease/{leaseId}/extend`

use super::context::{Context, HandlerResult, ok};
use crate::database::Statement;
use crate::http::{ids, json_body};
use axum::extract::Path;
use bytes::Bytes;
use queen_core::options::MAX_LEASE_SECONDS;

const EXTEND: Statement = "SELECT queen.renew_lease_json($1, $2)";
const DEFAULT_SECONDS: i64 = 60;

pub async fn extend(context: Context, Path(lease): Path<String>, body: Bytes) -> HandlerResult {
    // If the request body is invalid, renew the lease for `DEFAULT_SECONDS`, as the broker Queen MQ does.
    let [seconds] = json_body::optional_object(&body, &["seconds"]).unwrap_or_default();
    let seconds = seconds.and_then(|seconds| seconds.parse().ok()).unwrap_or(DEFAULT_SECONDS);
    let seconds = seconds.clamp(1, MAX_LEASE_SECONDS.into()) as i32;
    // Respond to a malformed lease id as if the lease had ended.
    let mut renewed = context.change(EXTEND, &[&ids::parse(&lease).unwrap_or_default(), &seconds]).await?;
    renewed["leaseId"] = lease.into();
    Ok(ok(&renewed))
}
