//! `/api/v1/jobs/matching…`: lists, counts, cancels, fails and runs the unfinished jobs that match a filter.

use super::context::{Context, HandlerResult, ok};
use crate::database::{CallKind, Statement};
use crate::error::Problem;
use crate::http::json_body;
use bytes::Bytes;
use serde_json::{Map, Value};

const LIST: Statement = "SELECT queen.list_jobs($1::text::jsonb, $2, $3, redacted => $4)::text";
const COUNT: Statement = "SELECT queen.count_jobs($1::text::jsonb, 2000, $2)::text";
const CANCEL: Statement = "SELECT queen.cancel_jobs($1::text::jsonb, $2, $3, $4)::text";
const FAIL: Statement = "SELECT queen.fail_jobs($1::text::jsonb, $2, $3, $4)::text";
const RUN: Statement = "SELECT queen.run_jobs_now($1::text::jsonb, $2, $3, $4)::text";

pub async fn list(context: Context) -> HandlerResult {
    let filter = filter_in_query(&context).await?;
    let limit = context.limit()?.clamp(1, super::jobs::MAX_LIST);
    context.query(LIST, &[&filter, &context.text("after"), &limit, &context.is_redacted()?]).await
}

pub async fn count(context: Context) -> HandlerResult {
    context.query(COUNT, &[&filter_in_query(&context).await?, &context.is_redacted()?]).await
}

pub async fn cancel(context: Context, body: Bytes) -> HandlerResult {
    change(&context, CANCEL, &body).await
}

pub async fn fail(context: Context, body: Bytes) -> HandlerResult {
    change(&context, FAIL, &body).await
}

pub async fn run(context: Context, body: Bytes) -> HandlerResult {
    change(&context, RUN, &body).await
}

async fn filter_in_query(context: &Context) -> Result<String, Problem> {
    let texts = ["queue", "consumerGroup", "partition", "job", "text", "flowId", "upToOffset"]
        .map(|name| (name, context.text(name)));
    let [from, to] = context.time_span().await?;
    let given = texts.into_iter().chain([("from", from), ("to", to)]);
    let mut filter: Map<String, Value> =
        given.filter_map(|(name, text)| Some((name.to_owned(), text?.into()))).collect();
    if let Some(states) = context.text("state") {
        filter.insert("state".to_owned(), states.split(',').map(str::trim).collect());
    }
    Ok(Value::Object(filter).to_string())
}

async fn change(context: &Context, statement: Statement, body: &Bytes) -> HandlerResult {
    let [filter, dry_run, reason, redacted] =
        json_body::strict_object(body, &["filter", "dryRun", "reason", "redacted"])?;
    let filter = filter.ok_or_else(|| Problem::bad_body("filter is required, and must name a queue"))?;
    let filter = context.filter(Some(filter)).await?;
    let (is_dry_run, is_redacted) = (json_body::flag(dry_run, "dryRun")?, json_body::flag(redacted, "redacted")?);
    let reason = json_body::any_text(reason, "reason")?;
    let mut answer =
        context.call(CallKind::Expensive, statement, &[&filter.json, &is_dry_run, &reason, &is_redacted]).await?;
    filter.repeat_time_span(&mut answer);
    Ok(ok(&answer))
}
