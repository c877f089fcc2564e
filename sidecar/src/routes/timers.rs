//! `/api/v1/timers…`: schedules messages for later, and lists and cancels scheduled messages.

use super::context::{Context, HandlerResult, json};
use crate::database::{Param, Statement, sql_file};
use crate::error::{CallError, Problem};
use crate::http::json_body;
use axum::extract::Path;
use axum::http::StatusCode;
use bytes::Bytes;

const APPLY: Statement = "SELECT queen.timers_json($1, $2)";
const CANCEL: Statement = "SELECT queen.timers_json(json_build_array(json_build_object( \
        'op', 'cancel', 'queue', $1::text, 'timerKey', $2::text, 'txn', $3::text))::text)::json #>> '{results,0}'";
const FIND: Statement = sql_file!("timer.sql");
const LIST: Statement = sql_file!("timers.sql");
const COUNT: Statement = sql_file!("timer_count.sql");
/// Maximum number of scheduled messages in a response.
const MAX_LIST: i32 = 1000;

pub async fn apply(context: Context, body: Bytes) -> HandlerResult {
    let text = json_body::text(&body)?;
    json_body::check_json(text)?;
    call(&context, APPLY, &[&text, &context.caller.subject]).await
}

pub async fn cancel(context: Context, Path((queue, key)): Path<(String, String)>) -> HandlerResult {
    call(&context, CANCEL, &[&queue, &key, &context.text("txn")]).await
}

async fn call(context: &Context, statement: Statement, params: &[Param<'_>]) -> HandlerResult {
    let result = context.app.database.call(context.caller.scope(), statement, params).await;
    Ok(json(StatusCode::OK, result.map_err(with_code)?))
}

/// Adds the field `code` to an error about a scheduled message, because clients written for the broker Queen MQ
/// recognise errors by this field.
fn with_code(error: CallError) -> Problem {
    match error.kind() {
        Some(kind) => Problem::from(error).with_code(kind.verdict()),
        None => error.into(),
    }
}

pub async fn find(context: Context, Path((queue, key)): Path<(String, String)>) -> HandlerResult {
    context.query(FIND, &[&queue, &key, &context.is_redacted()?]).await
}

pub async fn list_or_count(context: Context, Path(queue): Path<String>) -> HandlerResult {
    let refuse = |text| Err(Problem::bad_request(text).with_code("timers_bad_request"));
    match context.param("mode") {
        None => {
            let limit = context.limit()?.clamp(1, MAX_LIST);
            context.query(LIST, &[&queue, &context.text("after"), &limit]).await
        }
        Some("count") if context.param("after").or(context.param("limit")).is_some() => {
            refuse("mode=count returns no pages; remove the parameters after and limit")
        }
        Some("count") => match context.text("prefix") {
            Some(prefix) => context.query(COUNT, &[&queue, &prefix]).await,
            None => refuse("mode=count needs the parameter prefix, the beginning of the keys to count"),
        },
        Some(_) => refuse("mode must be count; omit it to list the scheduled messages"),
    }
}
