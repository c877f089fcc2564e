//! `POST /api/v1/transaction`

use super::ack::status_warning;
use super::context::{Context, HandlerResult, json};
use crate::database::Statement;
use crate::database::lock_waits::LockingCall;
use crate::error::{CallError, Problem};
use crate::http::json_body;
use axum::http::StatusCode;
use bytes::Bytes;
use queen_core::request::{Operation, parse_transaction};
use uuid::Uuid;

const TRANSACTION: Statement = "SELECT queen.transaction_json($1, $2)";

pub async fn transaction(context: Context, body: Bytes) -> HandlerResult {
    let text = json_body::text(&body)?;
    json_body::check_json(text)?;
    check_lengths(text)?;
    let call =
        LockingCall { scope: &context.caller.scope(), sql: TRANSACTION, params: &[&text, &context.caller.subject] };
    match Box::pin(context.app.transactions.call(call)).await {
        Ok(result) => {
            context.app.metrics.transacted(context.caller.tenant);
            review(&context, text);
            Ok(json(StatusCode::OK, result))
        }
        Err(error @ (CallError::Refused { .. } | CallError::WrongVersion(_))) => {
            let body = serde_json::json!({
                "transactionId": Uuid::now_v7(),
                "success": false,
                "reason": if error.is_callers() { "bad_request" } else { "db_error" },
                "error": error.to_string(),
                "results": [],
            });
            Err(Problem::from(error).with_body(body))
        }
        Err(error) => Err(error.into()),
    }
}

/// Notes the queues that a transaction may have created, and names its unknown statuses.
fn review(Context { app, caller, .. }: &Context, text: &str) {
    for operation in parse_transaction(text).map(|request| request.operations).unwrap_or_default() {
        match operation {
            Operation::Push(item) => app.samples.note_name(caller.tenant, &item.queue),
            Operation::Ack { item, .. } => status_warning(&item).iter().for_each(|text| caller.remarks.warn(text)),
        }
    }
}

/// Returns an error if the request's list `operations` or `requiredLeases` has too many elements. The sidecar leaves
/// most validation of a transaction request to PostgreSQL.
fn check_lengths(text: &str) -> Result<(), Problem> {
    const LISTS: [&str; 2] = ["operations", "requiredLeases"];
    if text.trim_start().starts_with('[') {
        return json_body::check_length(text, LISTS[0]);
    }
    let lists = queen_core::payload::read_object(text, &LISTS).unwrap_or_default();
    LISTS.iter().zip(lists).try_for_each(|(name, list)| json_body::check_length(list.unwrap_or_default(), name))
}
