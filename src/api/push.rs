//! SQL functions that push messages.

use crate::broker::produce::message::{TransactionPhase, UniqueUntil};
use crate::broker::produce::pending;
use crate::broker::produce::push::{checked, push_at_commit, push_now};
use crate::broker::produce::timer;
use crate::error::{Error, ErrorKind, Result, error};
use crate::pg::datum::Value;
use crate::pg::function_arguments::{Interval, Json, Jsonb, NoArguments, Timestamp, arguments};
use crate::pg::function_call::Call;
use crate::pg::table::Tables;
use crate::pg::{clock, schedule};
use crate::settings;
use pgrx::pg_sys::Datum;
use queen_core::options::Interface;
use queen_core::payload::{DEFAULT_PARTITION, PushItem};
use queen_core::{id, payload};
use std::cell::Cell;
use std::fmt::Write;

/// Returns a row of the SQL type `queen.push_result`. The argument `place` is the partition's id and the message's
/// offset, or `None` if the message is not stored yet.
fn columns<'a>(
    position: usize,
    message_id: u128,
    transaction_id: &'a str,
    queue: &'a str,
    place: Option<(u128, i64)>,
    status: &'a str,
) -> [Value<'a>; 7] {
    [
        Value::Int4(position as i32),
        Value::Uuid(message_id),
        Value::Text(transaction_id),
        Value::Text(queue),
        Value::opt_uuid(place.map(|(partition_id, _)| partition_id)),
        Value::Text(status),
        Value::opt_int8(place.map(|(_, offset)| offset)),
    ]
}

fn status(is_duplicate: bool) -> &'static str {
    if is_duplicate { "duplicate" } else { "queued" }
}

pub fn null_payload(argument: &str) -> Error {
    error(ErrorKind::InvalidPayload, format!("{argument} is missing: it must not be NULL (JSON null is allowed)"))
}

arguments! {
    pub struct PushArguments<'a> {
        queue: &'a str,
        payload: Option<Jsonb<'a>>,
        partition: Option<&'a str>,
        transaction_id: Option<&'a str>,
        trace_id: Option<u128>,
        headers: Option<Jsonb<'a>>,
        delay: Option<Interval>,
        deliver_at: Option<Timestamp>,
        timer_key: Option<&'a str>,
        unique_until: Option<&'a str>,
    }
}

/// Returns the time for which the message is scheduled, or `None` for an ordinary push.
fn deliver_at(args: &PushArguments<'_>) -> Result<Option<i64>> {
    match (args.delay, args.deliver_at) {
        (None, None) if args.timer_key.is_some() => {
            Err(error(ErrorKind::InvalidArgument, "timer_key needs delay or deliver_at"))
        }
        (None, None) => Ok(None),
        (Some(delay), None) => Ok(Some(delay.after(clock::now()))),
        (None, Some(Timestamp(time))) => Ok(Some(time)),
        (Some(_), Some(_)) => Err(error(ErrorKind::InvalidArgument, "pass only one of delay and deliver_at")),
    }
}

fn unique_until(args: &PushArguments<'_>) -> Result<Option<UniqueUntil>> {
    let until = match args.unique_until {
        None => return Ok(None),
        Some("settled") => UniqueUntil::Settled,
        Some("started") => UniqueUntil::Started,
        Some(_) => return Err(error(ErrorKind::InvalidArgument, "unique_until must be 'settled' or 'started'")),
    };
    if args.transaction_id.is_none() {
        return Err(error(ErrorKind::InvalidArgument, "unique_until needs a transaction_id"));
    }
    if args.delay.is_some() || args.deliver_at.is_some() {
        return Err(error(ErrorKind::InvalidArgument, "unique_until cannot be combined with delay or deliver_at")
            .with_hint("Use timer_key instead: a push replaces the scheduled message with the same key."));
    }
    Ok(Some(until))
}

/// Sends a NOTICE, once per session, if queen is not in `shared_preload_libraries`, because no background worker then
/// delivers scheduled messages.
pub fn report_missing_workers() {
    thread_local! {
        static IS_REPORTED: Cell<bool> = const { Cell::new(false) };
    }
    if !schedule::has_launcher() && !IS_REPORTED.replace(true) {
        pgrx::notice!(
            "no background worker delivers scheduled messages here: add queen to shared_preload_libraries and restart \
             PostgreSQL, run queen's HTTP server, or let a consumer call queen.wait"
        );
    }
}

pub fn push(call: &Call, args: PushArguments<'_>) -> Result<Datum> {
    let PushArguments { queue, transaction_id, trace_id, .. } = args;
    let deliver_at = deliver_at(&args)?;
    let Jsonb(payload) = args.payload.ok_or_else(|| null_payload("payload"))?;
    let item = PushItem {
        transaction_id: transaction_id.map(Into::into),
        trace_id,
        headers: args.headers.map(|Jsonb(headers)| headers),
        ..PushItem::new(queue, args.partition.unwrap_or(DEFAULT_PARTITION), payload)
    };
    let tables = Tables::default();
    let mut push = checked(&tables, settings::tenant()?, item, Interface::Sql)?;
    push.unique_until = unique_until(&args)?;
    let (message_id, original, status) = match deliver_at {
        Some(time) => {
            let scheduled = timer::schedule(&tables, &push, args.timer_key, time)?;
            report_missing_workers();
            let status = if scheduled.replaced { "rescheduled" } else { "scheduled" };
            (scheduled.message_id, None, if scheduled.duplicate { "duplicate" } else { status })
        }
        None => {
            let pushed = push_at_commit(&tables, push)?;
            (pushed.message_id, pushed.original, status(pushed.duplicate))
        }
    };
    let mut buffer = [0; 36];
    let transaction_id = transaction_id.unwrap_or_else(|| id::write(message_id, &mut buffer));
    Ok(call.row(&columns(0, message_id, transaction_id, queue, original, status)))
}

arguments! {
    pub struct PushManyArguments<'a> {
        queue: &'a str,
        payloads: Vec<Option<Jsonb<'a>>>,
        partition: Option<&'a str>,
        transaction_ids: Option<Vec<Option<&'a str>>>,
    }
}

pub fn push_many(call: &Call, args: PushManyArguments<'_>) -> Result<Datum> {
    let PushManyArguments { queue, payloads, .. } = args;
    let partition = args.partition.unwrap_or(DEFAULT_PARTITION);
    let transaction_ids = args.transaction_ids.unwrap_or_else(|| vec![None; payloads.len()]);
    if transaction_ids.len() != payloads.len() {
        return Err(error(
            ErrorKind::InvalidArgument,
            format!(
                "transaction_ids must have as many elements as payloads ({}), but has {}",
                payloads.len(),
                transaction_ids.len()
            ),
        ));
    }
    let (tables, tenant) = (Tables::default(), settings::tenant()?);
    let mut rows = call.rows();
    for (n, (payload, transaction_id)) in payloads.into_iter().zip(transaction_ids).enumerate() {
        let Jsonb(payload) = payload.ok_or_else(|| null_payload(&format!("payloads[{}]", n + 1)))?;
        let item =
            PushItem { transaction_id: transaction_id.map(Into::into), ..PushItem::new(queue, partition, payload) };
        let pushed = push_at_commit(&tables, checked(&tables, tenant, item, Interface::Sql)?)?;
        let mut buffer = [0; 36];
        let transaction_id = transaction_id.unwrap_or_else(|| id::write(pushed.message_id, &mut buffer));
        rows.put(&columns(n, pushed.message_id, transaction_id, queue, pushed.original, status(pushed.duplicate)));
    }
    rows.done()
}

arguments! {
    pub struct PushBatchArguments<'a> {
        items: Json<'a>,
    }
}

pub fn push_batch(call: &Call, args: PushBatchArguments<'_>) -> Result<Datum> {
    let items = payload::parse_push_items(args.items.0)?;
    let results = push_now(&Tables::default(), settings::tenant()?, items, Interface::Sql)?;
    let mut rows = call.rows();
    for (n, (push, pushed)) in results.iter().enumerate() {
        let mut buffer = [0; 36];
        let transaction_id = match &push.transaction_id {
            Some(transaction_id) => transaction_id,
            None => id::write(pushed.message_id, &mut buffer),
        };
        let place = Some((pushed.partition_id, pushed.offset));
        rows.put(&columns(n, pushed.message_id, transaction_id, &push.queue, place, status(pushed.duplicate)));
    }
    rows.done()
}

arguments! {
    pub struct PushBatchJsonArguments<'a> {
        items: &'a str,
    }
}

pub fn push_batch_json(call: &Call, args: PushBatchJsonArguments<'_>) -> Result<Datum> {
    let items = payload::parse_items_with_producer(args.items)?;
    let results = push_now(&Tables::default(), settings::tenant()?, items, Interface::QueenMq)?;
    let mut out = String::with_capacity(results.len() * 80 + 2);
    out.push('[');
    for (n, (_, pushed)) in results.iter().enumerate() {
        out.push_str(if n > 0 { ",{\"messageId\":\"" } else { "{\"messageId\":\"" });
        out.push_str(id::write(pushed.message_id, &mut [0; 36]));
        _ = write!(out, "\",\"offset\":{}", pushed.offset);
        out.push_str(if pushed.duplicate { ",\"duplicate\":true}" } else { "}" });
    }
    out.push(']');
    Ok(call.value(Value::Text(&out)))
}

pub fn flush(call: &Call, _: NoArguments) -> Result<Datum> {
    let stored = pending::append_all(TransactionPhase::Running)?;
    Ok(call.value(Value::Int8(stored)))
}
