//! SQL functions that acknowledge messages.

use crate::broker::settle::ack_batch::{self, Acknowledged};
use crate::broker::settle::acks::Ack;
use crate::broker::settle::lease;
use crate::error::{Error, ErrorKind, Result, error};
use crate::pg::calls::function_arguments::{Interval, Json, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use pgrx::pg_sys::Datum;
use queen_core::delivery::ack::{AckResult, PAUSE_NEEDS_DELAY, Status};
use queen_core::jobs::outcome::JobResult;
use queen_core::names;
use queen_core::request::{self, AckItem};
use queen_core::types::{LeaseId, Micros, PartitionId};

fn columns<'a>(index: i32, transaction_id: &'a str, result: &AckResult) -> [Value<'a>; 9] {
    [
        Value::Int4(index),
        Value::Text(transaction_id),
        Value::Bool(result.success),
        Value::opt_text(result.error),
        Value::Bool(result.lease_released),
        Value::Bool(result.dlq),
        Value::Bool(result.dropped),
        Value::Bool(result.noop),
        Value::Int8(result.settled),
    ]
}

fn unknown_status(status: &str) -> Error {
    let message = format!(
        "unknown status \"{}\"; use completed, failed, retry, release, pause_key or dlq",
        names::cut(status, 64)
    );
    error(ErrorKind::InvalidArgument, message)
}

fn parse_status(status: Option<&str>) -> Result<Status> {
    Status::parse(status).ok_or_else(|| unknown_status(status.unwrap_or_default()))
}

/// Returns the time until a message is delivered again.
fn parse_delay(status: Status, delay: Option<Interval>) -> Result<Option<Micros>> {
    let now = clock::now();
    match delay.map(|delay| delay.after(now).saturating_since(now)) {
        Some(delay) if delay < Micros::ZERO => Err(error(ErrorKind::InvalidArgument, "delay must not be negative")),
        None if status == Status::PauseKey => Err(error(ErrorKind::InvalidArgument, PAUSE_NEEDS_DELAY)),
        delay => Ok(delay),
    }
}

/// Without it, an acknowledgment could settle the messages of another consumer or group.
fn missing_lease(name: &str) -> Error {
    error(ErrorKind::InvalidArgument, format!("an acknowledgment needs {name}"))
        .with_hint("Pass the lease_id that the pop has returned with the message.")
}

fn check_error_has_status(text: Option<&str>, has_status: bool) -> Result<()> {
    if has_status || text.is_none_or(str::is_empty) {
        return Ok(());
    }
    Err(error(ErrorKind::InvalidArgument, "an acknowledgment with an error needs a status")
        .with_hint("Add the status failed, retry, release or dlq. Without one, the message would be completed."))
}

/// Refuses what only Queen MQ's protocol allows, and so only the functions for the sidecar accept. `names_lease` says whether the
/// request has a lease id outside of the item.
pub(super) fn check_item(item: &AckItem, names_lease: bool) -> Result<()> {
    if let Some(status) = &item.unknown_status {
        return Err(unknown_status(status));
    }
    if item.lease_id.is_none() && !names_lease {
        return Err(missing_lease("leaseId"));
    }
    check_error_has_status(item.error.as_deref(), item.has_status)
}

arguments! {
    pub struct AckArguments<'a> {
        partition_id: PartitionId,
        transaction_id: &'a str,
        status: Option<&'a str>,
        consumer_group: Option<&'a str>,
        lease_id: Option<LeaseId>,
        error: Option<&'a str>,
        reason: Option<&'a str>,
        delay: Option<Interval>,
    }
}

pub fn ack(call: &Call, args: AckArguments<'_>) -> Result<Datum> {
    let AckArguments { partition_id, transaction_id, error, reason, .. } = args;
    let status = parse_status(args.status)?;
    let delay = parse_delay(status, args.delay)?;
    args.consumer_group.map(names::check_group).transpose()?;
    let lease_id = args.lease_id.ok_or_else(|| missing_lease("lease_id"))?;
    check_error_has_status(error, args.status.is_some())?;
    let ack = Ack {
        transaction_id,
        status,
        error,
        reason,
        delay,
        job: None,
        traceback: None,
        own_retries: None,
        result: None,
        received_at: None,
    };
    let (tables, tenant) = (Tables::default(), settings::tenant()?);
    let result = match args.consumer_group {
        None => lease::settle_by_lease(&tables, tenant, partition_id, lease_id, ack)?,
        Some(group) => lease::settle_one(&tables, tenant, partition_id, group, lease_id, ack)?,
    };
    Ok(call.row(&columns(0, transaction_id, &result)))
}

arguments! {
    pub struct NackArguments<'a> {
        lease_id: LeaseId,
        transaction_id: &'a str,
        error: Option<&'a str>,
        status: Option<&'a str>,
        reason: Option<&'a str>,
        delay: Option<Interval>,
        job: Option<&'a str>,
        traceback: Option<&'a str>,
    }
}

pub fn nack(call: &Call, args: NackArguments<'_>) -> Result<Datum> {
    let NackArguments { lease_id, transaction_id, error, status, reason, delay, job, traceback } = args;
    let status = parse_status(status.or(Some("failed")))?;
    let delay = parse_delay(status, delay)?;
    let ack = Ack {
        transaction_id,
        status,
        error,
        reason,
        delay,
        job,
        traceback,
        own_retries: None,
        result: None,
        received_at: None,
    };
    let result = lease::settle_in_lease(&Tables::default(), settings::tenant()?, lease_id, ack)?;
    Ok(call.row(&columns(0, transaction_id, &result)))
}

arguments! {
    pub struct ResultArguments<'a> {
        lease_id: LeaseId,
        transaction_id: &'a str,
        result: Option<&'a str>,
    }
}

pub fn ack_with_result(call: &Call, args: ResultArguments<'_>) -> Result<Datum> {
    let (transaction_id, result) = (args.transaction_id, JobResult::new(args.result.unwrap_or("null")));
    let (status, result) = (Status::Completed, Some(&result));
    let ack = Ack {
        transaction_id,
        status,
        result,
        error: None,
        reason: None,
        delay: None,
        job: None,
        traceback: None,
        own_retries: None,
        received_at: None,
    };
    let answer = lease::settle_in_lease(&Tables::default(), settings::tenant()?, args.lease_id, ack)?;
    Ok(call.row(&columns(0, transaction_id, &answer)))
}

arguments! {
    pub struct AckBatchArguments<'a> {
        acknowledgments: Json<'a>,
        consumer_group: Option<&'a str>,
    }
}

pub fn ack_batch(call: &Call, args: AckBatchArguments<'_>) -> Result<Datum> {
    let items = request::parse_acks(args.acknowledgments.0)?;
    items.iter().try_for_each(|item| check_item(item, false))?;
    let (tables, tenant) = (Tables::default(), settings::tenant()?);
    let results = match args.consumer_group {
        None => ack_batch::settle_batch_by_lease(&tables, tenant, &items)?,
        Some(group) => {
            names::check_group(group)?;
            ack_batch::settle_batch(&tables, tenant, group, &items)?
        }
    };
    let mut rows = call.rows();
    for (n, Acknowledged { transaction_id, result }) in results.iter().enumerate() {
        // Replace NUL characters in the client's `transaction_id`, because JSON allows them, but SQL text does not.
        rows.put(&columns(n as i32, &transaction_id.replace('\0', "\u{fffd}"), result));
    }
    rows.done()
}

fn as_json(results: &[Acknowledged]) -> serde_json::Value {
    let item = |(n, Acknowledged { transaction_id, result }): (usize, &Acknowledged)| {
        let mut item = serde_json::json!({
            "index": n, "transactionId": transaction_id, "success": result.success, "error": result.error,
            "leaseReleased": result.lease_released, "dlq": result.dlq, "noop": result.noop,
        });
        if result.dropped {
            item["dropped"] = true.into();
        }
        if let Some(superseded) = result.conflated {
            item["conflated"] = superseded.into();
        }
        item
    };
    results.iter().enumerate().map(item).collect()
}

arguments! {
    pub struct AckManyJsonArguments<'a> {
        requests: &'a str,
    }
}

pub fn ack_many_json(call: &Call, args: AckManyJsonArguments<'_>) -> Result<Datum> {
    let requests = request::parse_ack_requests(args.requests)?;
    let results = ack_batch::settle_requests(&Tables::default(), settings::tenant()?, &requests)?;
    let results: serde_json::Value = results.iter().map(|results| as_json(results)).collect();
    Ok(call.value(Value::Text(&results.to_string())))
}
