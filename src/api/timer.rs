//! SQL functions that read, create and cancel scheduled messages, and append them to their queues when they are due.
//! `queen.push` also schedules a message if it gets the argument `delay` or `deliver_at`.

use crate::api::arguments;
use crate::api::messages::{ContentReader, StoredContent};
use crate::broker::due_work;
use crate::broker::produce::timer::{self, Applied};
use crate::broker::rights;
use crate::error::Result;
use crate::pg::calls::function_arguments::{Jsonb, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::calls::procedure;
use crate::pg::process::{clock, interrupts};
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::pg::values::timestamp::iso;
use crate::settings;
use crate::tables;
use pgrx::pg_sys::Datum;
use queen_core::options::Interface;
use queen_core::request::parse_timers;
use queen_core::types::Micros;
use queen_core::{id, names};
use serde_json::json;

arguments! {
    pub struct CancelTimerArguments<'a> {
        queue: &'a str,
        timer_key: &'a str,
        transaction_id: Option<&'a str>,
    }
}

pub fn cancel_timer(call: &Call, args: CancelTimerArguments<'_>) -> Result<Datum> {
    rights::require_push(args.queue)?;
    let cancelled = timer::cancel(settings::tenant()?, args.queue, args.timer_key, args.transaction_id);
    Ok(call.value(Value::Bool(cancelled.is_some())))
}

arguments! {
    pub struct TimerArguments<'a> {
        queue: &'a str,
        timer_key: &'a str,
        redacted: Option<bool>,
    }
}

/// Returns a scheduled message as a row of the type `queen.stored_message`.
pub fn timer(call: &Call, args: TimerArguments<'_>) -> Result<Datum> {
    let tenant = settings::tenant()?;
    let Some(timer) = timer::find(tenant, args.queue, args.timer_key) else {
        return Ok(call.null());
    };
    // If the queue does not exist yet, it has no redaction options, so no field of the scheduled message is hidden.
    let queue = tables::queues::queue::find(&Tables::default(), tenant, &timer.queue)?;
    let content = ContentReader::new(args.redacted, None)?.read_content(&StoredContent {
        queue: queue.as_ref(),
        payload: timer.payload.as_bytes(),
        is_encrypted: timer.is_encrypted,
        headers: timer.headers.as_deref(),
    });
    let mut buffer = [0; 36];
    Ok(call.row(&[
        Value::Text(&timer.queue),
        Value::Text(&timer.partition),
        Value::Null,
        Value::Null,
        timer.message_id.into(),
        Value::Text(timer.transaction_id.as_deref().unwrap_or_else(|| id::write(timer.message_id, &mut buffer))),
        Value::Jsonb(&content.payload),
        Value::Text(&content.payload),
        content.headers.as_deref().map_or(Value::Null, Value::Jsonb),
        timer.trace_id.into(),
        Value::opt_text(timer.producer.as_deref()),
        Value::Time(timer.deliver_at),
        Value::Text("scheduled"),
        Value::Bool(content.is_encrypted),
        Value::Null,
        Value::Int8(content.payload_bytes as i64),
        Value::Bool(content.is_redacted),
        Value::Null,
        Value::Bool(timer.is_encrypted),
    ]))
}

arguments! {
    pub struct RunTimersArguments<'a> {
        max_ms: Option<i32>,
        all_tenants: Option<bool>,
        _result: Option<Jsonb<'a>>,
    }
}

pub fn run_timers(call: &Call, args: RunTimersArguments<'_>) -> Result<Datum> {
    call.require_commits(
        "queen.run_timers",
        "Call queen.run_timers as a statement of its own, because it commits after each batch.",
    )?;
    let max_ms = arguments::not_negative(args.max_ms, "max_ms", 1000)?;
    let tenant = arguments::tenant_unless_all(args.all_tenants)?;
    let end = clock::steady() + Micros::from_millis(i64::from(max_ms));
    let next = procedure::with_commits(|commits| {
        loop {
            let next = commits.background_work(|| due_work::run(tenant));
            if !next.is_zero() || clock::steady() >= end {
                return next;
            }
            interrupts::check();
        }
    });
    // Round up the time until the next message is due, so that the caller does not call `queen.run_timers` too early.
    let result = json!({"nextMs": next.as_micros().div_ceil(1000) as u64});
    Ok(call.row(&[Value::Jsonb(&result.to_string())]))
}

arguments! {
    pub struct TimersJsonArguments<'a> {
        operations: &'a str,
        producer: Option<&'a str>,
    }
}

pub fn timers_json(call: &Call, args: TimersJsonArguments<'_>) -> Result<Datum> {
    if let Some(producer) = args.producer {
        names::check_producer(producer)?;
    }
    let operations = parse_timers(args.operations)?;
    let applied = timer::apply(&Tables::default(), settings::tenant()?, operations, args.producer, Interface::QueenMq)?;
    let results: serde_json::Value = applied.iter().map(as_json).collect();
    Ok(call.value(Value::Text(&json!({"results": results}).to_string())))
}

/// Returns the result of scheduling or cancelling a message as JSON, in the format of the HTTP API.
pub fn as_json(applied: &Applied) -> serde_json::Value {
    let Applied { queue, key, transaction_id, scheduled, existed } = applied;
    let status = match (scheduled, existed) {
        (Some(_), false) => "scheduled",
        (Some(_), true) => "rescheduled",
        (None, true) => "cancelled",
        (None, false) => "absent",
    };
    let mut result = json!({
        "ok": status != "absent", "status": status, "queue": queue, "timerKey": key, "txn": transaction_id,
    });
    if let Some(scheduled) = scheduled {
        result["messageId"] = id::format(scheduled.message_id).into();
        result["deliverAt"] = iso(scheduled.deliver_at).into();
    }
    result
}
