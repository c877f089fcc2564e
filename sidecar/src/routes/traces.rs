//! `/api/v1/traces…`: stores and lists traces, which are notes that consumers attach to messages.

use super::ack::QUEUE_MODE;
use super::context::{Context, HandlerResult, json};
use crate::database::{Param, Statement, sql_file};
use crate::error::Problem;
use crate::http::{ids, json_body};
use axum::extract::Path;
use axum::http::StatusCode;
use bytes::Bytes;

const RECORD: Statement = "SELECT queen.record_trace($1, $2, $3::text::json, $4, $5, $6)::text";
const OF_MESSAGE: Statement = sql_file!("traces.sql");
const BY_NAME: Statement = sql_file!("traces_by_name.sql");
const NAMES: Statement = sql_file!("trace_names.sql");

pub async fn record(context: Context, body: Bytes) -> HandlerResult {
    const KEYS: [&str; 6] = ["transactionId", "partitionId", "consumerGroup", "eventType", "data", "traceNames"];
    json_body::check_json(json_body::text(&body)?)?;
    let fields = context.members(&body, &KEYS)?;
    let text = |n: usize| Ok::<_, Problem>(json_body::string(fields[n], KEYS[n])?.filter(|text| !text.is_empty()));
    let (Some(transaction_id), Some(partition)) = (text(0)?, text(1)?) else {
        return Err(Problem::bad_request("transactionId and partitionId are required"));
    };
    let group = text(2)?.unwrap_or_else(|| QUEUE_MODE.to_owned());
    let event = text(3)?.unwrap_or_else(|| "info".to_owned());
    let data = fields[4].ok_or_else(|| Problem::bad_request("data is required"))?;
    let names = fields[5].map(trace_names).transpose()?;
    let no_message = || {
        let body = serde_json::json!({ "success": false, "error": "Message not found" });
        Problem::new(StatusCode::NOT_FOUND, "").with_body(body)
    };
    let partition = ids::parse(&partition).ok_or_else(no_message)?;
    let trace: [Param<'_>; 6] = [&partition, &transaction_id, &data, &group, &event, &names];
    match context.app.database.call(context.caller.scope(), RECORD, &trace).await {
        Ok(id) => Ok(json(StatusCode::CREATED, serde_json::json!({ "success": true, "traceId": id }).to_string())),
        Err(error) if error.status() == StatusCode::NOT_FOUND => Err(no_message()),
        Err(error) => Err(error.into()),
    }
}

/// Reads trace names from JSON: a list of names, or a single name.
fn trace_names(raw: &str) -> Result<Vec<String>, Problem> {
    let names = serde_json::from_str(raw).or_else(|_| serde_json::from_str(raw).map(|name| vec![name]));
    names.map_err(|_| Problem::bad_body("traceNames must be a list of strings"))
}

pub async fn of_message(context: Context, Path((partition, transaction_id)): Path<(String, String)>) -> HandlerResult {
    // If the partition id is invalid, respond as for an unknown partition: with an empty list of traces.
    context.query(OF_MESSAGE, &[&ids::parse(&partition).unwrap_or_default(), &transaction_id]).await
}

pub async fn by_name(context: Context, Path(name): Path<String>) -> HandlerResult {
    let (limit, offset) = context.page(100);
    context.query(BY_NAME, &[&name, &limit, &offset]).await
}

pub async fn names(context: Context) -> HandlerResult {
    let (limit, offset) = context.page(50);
    context.query(NAMES, &[&limit, &offset]).await
}
