//! SQL functions that push, acknowledge, schedule and cancel messages in one call.

use crate::api::ack::check_item;
use crate::api::timer;
use crate::broker::produce::message::new_id;
use crate::broker::rights::caller;
use crate::broker::transaction::{Done, Undone, run};
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::{Json, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::calls::privilege;
use crate::pg::process::clock;
use crate::pg::values::datum::Value;
use crate::settings;
use pgrx::pg_sys::Datum;
use queen_core::options::Interface;
use queen_core::request::{Operation, TransactionRequest, parse_transaction};
use queen_core::{id, names};
use serde_json::json;

arguments! {
    pub struct TransactionArguments<'a> {
        operations: Json<'a>,
    }
}

pub fn transaction(call: &Call, args: TransactionArguments<'_>) -> Result<Datum> {
    for function in ["push", "ack"] {
        if !privilege::may_execute(function) {
            return Err(error(
                ErrorKind::PermissionDenied,
                format!("queen.transaction needs the right to execute queen.{function}"),
            )
            .with_hint("Grant the caller queen_service and its queues (see queen.grant), or both queen_producer and queen_consumer."));
        }
    }
    let _caller = caller::enter_as_push_and_ack();
    let request = parse_transaction(args.operations.0)?;
    for operation in &request.operations {
        if let Operation::Ack { item, .. } = operation {
            check_item(item, !request.required_leases.is_empty())?;
        }
    }
    let result = respond(request, None, Interface::Sql)?;
    Ok(call.value(Value::Jsonb(&result)))
}

arguments! {
    pub struct TransactionJsonArguments<'a> {
        operations: &'a str,
        producer: Option<&'a str>,
    }
}

pub fn transaction_json(call: &Call, args: TransactionJsonArguments<'_>) -> Result<Datum> {
    if let Some(producer) = args.producer {
        names::check_producer(producer)?;
    }
    let request = parse_transaction(args.operations)?;
    Ok(call.value(Value::Text(&respond(request, args.producer, Interface::QueenMq)?)))
}

/// Pushes, acknowledges, schedules and cancels the messages of a request atomically. Returns the results as JSON, in
/// the format of the HTTP API.
fn respond(request: TransactionRequest<'_>, producer: Option<&str>, interface: Interface) -> Result<String> {
    let transaction_id = id::format(new_id::<()>(clock::now()));
    let response = match run(settings::tenant()?, request, producer, interface) {
        Ok(results) => {
            let results: serde_json::Value = results.into_iter().enumerate().map(as_json).collect();
            json!({"transactionId": transaction_id, "success": true, "results": results})
        }
        Err(Undone { refusal: Some(refusal), .. }) => return Err(refusal),
        Err(Undone { reason, error, .. }) => {
            json!({"transactionId": transaction_id, "success": false, "reason": reason, "error": error, "results": []})
        }
    };
    Ok(response.to_string())
}

fn as_json((index, done): (usize, Done)) -> serde_json::Value {
    match done {
        Done::Acknowledged { transaction_id, result } => json!({
            "index": index, "type": "ack", "success": true, "transactionId": transaction_id, "error": null,
            "dlq": result.dlq, "settled": result.settled, "noop": result.noop,
        }),
        Done::Timer { position, applied } => {
            let mut result = timer::as_json(&applied);
            result["type"] = "timer".into();
            result["index"] = index.into();
            result["opIndex"] = position.into();
            result
        }
        Done::Pushed { queue, message_id, transaction_id, duplicate } => {
            let message_id = id::format(message_id);
            let mut item = json!({
                "index": index, "type": "push", "success": true, "messageId": message_id, "queueName": queue,
                "transactionId": transaction_id.as_ref().unwrap_or(&message_id),
            });
            if duplicate {
                item["duplicate"] = true.into();
            }
            item
        }
    }
}
