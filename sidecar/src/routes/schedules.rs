//! `/api/v1/schedules…`: declares, lists, runs and removes schedules.

use super::context::{Context, HandlerResult, ok};
use super::inputs;
use crate::database::{Statement, sql, sql_file};
use crate::error::Problem;
use crate::http::json_body;
use axum::extract::Path;
use axum::http::StatusCode;
use bytes::Bytes;
use serde_json::json;

const LIST: Statement = sql_file!("schedules.sql");
const RUNS: Statement = sql_file!("schedule_runs.sql");
const DECLARE: Statement = sql!(
    "SELECT json_build_object('status', s.status, 'nextRunAt', iso_us(s.next_run_at))::text \
      FROM queen.schedule($1, $2, $3, $4::text::jsonb, $5, \
        CASE WHEN $8 THEN coalesce($6::text::jsonb, '{}') || '{\"x-skip-if-unfinished\": true}' ELSE $6::text::jsonb END, $7) s"
);
const REMOVE: Statement = "SELECT queen.unschedule($1, $2)::text";
const RUN: Statement = "SELECT coalesce(to_json(queen.run_schedule($1, $2)), 'null')::text";
const NO_SCHEDULE: &str = "the queue has no schedule with this name";

type Key = Path<(String, String)>;

pub async fn list(context: Context) -> HandlerResult {
    context.query(LIST, &[&context.text("queue"), &context.flag("ended")?]).await
}

pub async fn runs(context: Context, Path((queue, name)): Key) -> HandlerResult {
    context.find(RUNS, &[&queue, &name], NO_SCHEDULE).await
}

pub async fn declare(context: Context, Path((queue, name)): Key, body: Bytes) -> HandlerResult {
    // A misspelt `runs` or `partition` would go unnoticed until a run.
    let [cron, payload, partition, headers, runs, skips] =
        json_body::strict_object(&body, &["cron", "payload", "partition", "headers", "runs", "skipIfUnfinished"])?;
    let skips = json_body::flag(skips, "skipIfUnfinished")?;
    let cron = json_body::string(cron, "cron")?.ok_or_else(|| Problem::bad_request("cron is required"))?;
    let payload = payload.ok_or_else(|| Problem::bad_request("payload is required, and must not be null"))?;
    let (partition, runs) = (json_body::partition(partition)?, inputs::integer::<i32>(runs, "runs")?);
    Ok(ok(&context.change(DECLARE, &[&queue, &name, &cron, &payload, &partition, &headers, &runs, &skips]).await?))
}

pub async fn remove(context: Context, Path((queue, name)): Key) -> HandlerResult {
    Ok(ok(&json!({ "removed": context.change(REMOVE, &[&queue, &name]).await? })))
}

pub async fn run(context: Context, Path((queue, name)): Key, body: Bytes) -> HandlerResult {
    context.ignore_body(&body)?;
    let message_id = context.change(RUN, &[&queue, &name]).await?;
    if message_id.is_null() {
        return Err(Problem::new(StatusCode::NOT_FOUND, NO_SCHEDULE));
    }
    Ok(ok(&json!({ "messageId": message_id })))
}
