//! `/api/v1/dlq…`: lists, deletes and replays dead letters, with routes that are compatible with the broker Queen MQ.

use super::context::{Context, HandlerResult, ok};
use crate::database::{Statement, sql_file};
use crate::error::{CallError, Problem};
use crate::http::{ids, json_body};
use crate::state::Shared;
use axum::extract::Path;
use axum::http::StatusCode;
use bytes::Bytes;
use queen_core::names;
use serde_json::{Value, json};
use uuid::Uuid;

const LIST: Statement = sql_file!("dlq.sql");
const PURGE: Statement = "SELECT queen.dlq_purge($1, $2)::text";
const MOVE: Statement = "SELECT queen.dlq_move_json($1, $2, $3)";

pub async fn list(context: Context) -> HandlerResult {
    let (limit, offset) = context.page(100);
    let (queue, group, is_redacted) = (context.text("queue"), context.text("consumerGroup"), context.is_redacted()?);
    context.query(LIST, &[&queue, &group, &limit, &offset, &is_redacted]).await
}

pub async fn purge(context: Context) -> HandlerResult {
    let Some(queue) = context.text("queue") else {
        return Err(Problem::bad_request("").with_body(json!({
            "success": false, "error": "queue is required", "message": "Bulk DLQ purge requires an exact queue name",
        })));
    };
    let group = context.text("consumerGroup");
    let deleted = context.change(PURGE, &[&queue, &group]).await?;
    Ok(ok(&json!({ "success": true, "deleted": deleted, "queue": queue, "consumerGroup": group })))
}

pub async fn replay(context: Context, Path(id): Path<String>, body: Bytes) -> HandlerResult {
    let [queue, partition] = destination(&context, &body).map_err(|error| {
        Problem::bad_request("").with_body(json!({
            "success": false, "error": error,
            "message": "The body is optional: {\"queue\": …, \"partition\": …}, each a name",
        }))
    })?;
    check_maintenance_mode(&context.app)?;
    let gone = || {
        Problem::new(StatusCode::NOT_FOUND, "").with_body(json!({
            "success": false, "result": "gone", "dlqId": id, "error": "Message not found",
            "message": "No dead-letter row with this id — it was already replayed or purged",
        }))
    };
    replay_record(&context, ids::parse(&id).ok_or_else(gone)?, [queue, partition]).await?.ok_or_else(gone)
}

/// Reads from the request body the queue and partition into which to replay a dead letter. By default, a message is
/// replayed to its original queue and partition.
fn destination(context: &Context, body: &Bytes) -> Result<[Option<String>; 2], String> {
    let fields = context.members(body, &["queue", "partition", "ifOvertaken"]).map_err(|p| p.text().to_owned())?;
    if fields[2].is_some_and(|decision| decision != r#""replay""#) {
        return Err("this route replays even an overtaken dead letter; ifOvertaken is for plans and repairs".to_owned());
    }
    let queue = json_body::string(fields[0], "queue").map_err(|p| p.text().to_owned())?;
    let partition = json_body::partition(fields[1]).map_err(|p| p.text().to_owned())?;
    // The database trims the names, unless the spaces belong to the name of a queue.
    queue.as_deref().map(str::trim).map_or(Ok(()), names::check_queue).map_err(|e| e.to_string())?;
    partition.as_deref().map(str::trim).map_or(Ok(()), names::check_partition).map_err(|e| e.to_string())?;
    Ok([queue, partition])
}

/// Returns 503 while pushes are paused for maintenance, because replayed messages cannot be buffered on disk.
pub fn check_maintenance_mode(app: &Shared) -> Result<(), Problem> {
    if !app.maintenance_mode.pushes_paused() {
        return Ok(());
    }
    Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "").with_body(json!({
        "success": false, "result": "maintenance", "error": "push maintenance is on", "dlqRowRemoved": false,
        "message": "Nothing was replayed, because pushes are stored on disk; try again when push maintenance is off",
    })))
}

pub async fn replay_record(
    context: &Context,
    record: Uuid,
    [queue, partition]: [Option<String>; 2],
) -> Result<Option<axum::response::Response>, Problem> {
    let moved = context.change(MOVE, &[&record, &queue, &partition]).await.map_err(replay_failed)?;
    let is_moved = match moved["result"].as_str() {
        Some("moved") => true,
        Some("duplicate") => false,
        _ => return Ok(None),
    };
    let mut answer = json!({
        "success": true,
        "result": moved["result"],
        "queue": moved["queue"],
        "partition": moved["partition"],
        "consumerGroup": moved["consumerGroup"],
        "dlqId": moved["dlqId"],
        "originalTransactionId": moved["originalTransactionId"],
        "replayedAs": {
            "index": 0,
            "message_id": if is_moved { moved["messageId"].clone() } else { json!(Uuid::nil()) },
            "transaction_id": moved["transactionId"],
            "queueName": moved["queue"],
            "status": if is_moved { "queued" } else { "duplicate" },
            "offset": moved["offset"],
        },
        "dlqRowRemoved": is_moved,
    });
    if let Some(warning) = moved.get("warning") {
        answer["warning"] = warning.clone();
    }
    Ok(Some(ok(&answer)))
}

/// Builds the response for a failed attempt to replay a dead letter, saying whether the dead letter still exists.
fn replay_failed(error: CallError) -> Problem {
    if matches!(error, CallError::NoConnection | CallError::Denied { .. }) {
        return error.into();
    }
    let (is_removed, message) = match error {
        CallError::Lost => (Value::Null, "The outcome of this replay is unknown: look for the dead letter"),
        _ => (Value::from(false), "Nothing was replayed — the dead-letter row is untouched"),
    };
    let body = json!({
        "success": false, "error": error.to_string(), "dlqRowRemoved": is_removed, "message": message,
    });
    Problem::from(error).with_body(body)
}
