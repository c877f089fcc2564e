//! SQL functions that deliver messages to consumers.

use crate::api::arguments;
use crate::broker::consume::choose_partitions::Search;
use crate::broker::consume::claim::{Batch, ClaimRequest};
use crate::broker::consume::payloads::Payloads;
use crate::broker::consume::pop_notices;
use crate::broker::consume::read::POP_BYTES;
use crate::broker::queues::declare_jobs;
use crate::broker::storage::segment_cache;
use crate::error::{ErrorKind, Result, error};
use crate::pg::clock;
use crate::pg::datum::Value;
use crate::pg::function_arguments::arguments;
use crate::pg::function_call::{Call, Rows};
use crate::pg::statement_snapshot::StatementSnapshot;
use crate::pg::table::Tables;
use crate::pg::timestamp::iso;
use crate::settings;
use crate::tables::subscription::Start;
use pgrx::pg_sys::Datum;
use queen_core::options::Interface;
use queen_core::segment::Frame;
use queen_core::{id, names};
use std::cell::RefCell;
use std::fmt::Write;

arguments! {
    pub struct PopTarget<'a> {
        queue: &'a str,
        consumer_group: Option<&'a str>,
        batch: Option<i32>,
        partition: Option<&'a str>,
    }
}

arguments! {
    pub struct MatchingTarget<'a> {
        namespace: Option<&'a str>,
        task: Option<&'a str>,
        consumer_group: Option<&'a str>,
        batch: Option<i32>,
    }
}

arguments! {
    pub struct PopOptions<'a> {
        max_partitions: Option<i32>,
        lease_seconds: Option<i32>,
        auto_ack: Option<bool>,
        subscription_mode: Option<&'a str>,
        subscription_from: Option<&'a str>,
    }
}

arguments! {
    pub struct RowOptions {
        jsonb_payload: Option<bool>,
        conflation: Option<bool>,
    }
}

arguments! {
    pub struct EachOptions<'a> {
        lease_seconds: Option<i32>,
        subscription_mode: Option<&'a str>,
        subscription_from: Option<&'a str>,
    }
}

arguments! {
    pub struct JsonOptions {
        conflation: Option<bool>,
        max_bytes: Option<i32>,
    }
}

pub fn pop(call: &Call, (target, options, output): (PopTarget<'_>, PopOptions<'_>, RowOptions)) -> Result<Datum> {
    repeat_pop(call, Pops::plain(1), &target, &options, &output)
}

pub fn pop_each(
    call: &Call,
    (mut target, options, output): (PopTarget<'_>, EachOptions<'_>, RowOptions),
) -> Result<Datum> {
    let EachOptions { lease_seconds, subscription_mode, subscription_from } = options;
    let options =
        PopOptions { max_partitions: None, lease_seconds, auto_ack: None, subscription_mode, subscription_from };
    let pops = Pops::plain(arguments::at_least_one(target.batch.replace(1), "batch", 1)?);
    repeat_pop(call, pops, &target, &options, &output)
}

arguments! {
    pub struct JobsArguments<'a> {
        queue: &'a str,
        consumer_group: Option<&'a str>,
        batch: Option<i32>,
        lease_seconds: Option<i32>,
        own_leases: Option<bool>,
        settings: Option<&'a str>,
    }
}

pub fn pop_jobs(call: &Call, args: JobsArguments<'_>) -> Result<Datum> {
    let JobsArguments { queue, consumer_group, batch, lease_seconds, own_leases, settings: wishes } = args;
    let (tables, caller) = (Tables::default(), StatementSnapshot::of_caller());
    names::check_queue(queue)?;
    let (group, batch) = (arguments::group(consumer_group)?, arguments::at_least_one(batch, "batch", 1)?);
    let may_share = declare_jobs::before_pop(&tables, settings::tenant()?, queue, group, wishes)?;
    let (pops, batch) = if may_share && own_leases != Some(true) { (1, batch) } else { (batch, 1) };
    let target = PopTarget { queue, consumer_group, batch: Some(batch), partition: None };
    let options = PopOptions {
        max_partitions: Some(0),
        lease_seconds,
        auto_ack: None,
        subscription_mode: Some("all"),
        subscription_from: None,
    };
    let output = RowOptions { jsonb_payload: Some(false), conflation: None };
    repeat_pop(call, Pops { count: pops, caller, is_for_jobs: true }, &target, &options, &output)
}

struct Pops {
    count: i32,
    caller: StatementSnapshot,
    is_for_jobs: bool,
}

impl Pops {
    fn plain(count: i32) -> Self {
        Self { count, caller: StatementSnapshot::of_caller(), is_for_jobs: false }
    }
}

/// Pops up to `count` times, and returns all rows.
fn repeat_pop(
    call: &Call,
    Pops { count, caller, is_for_jobs }: Pops,
    target: &PopTarget<'_>,
    options: &PopOptions<'_>,
    output: &RowOptions,
) -> Result<Datum> {
    let (tables, mut rows) = (Tables::default(), call.rows());
    let mut bytes = 0;
    for n in 0..count {
        let mut request = request(target.batch, options, None, caller)?;
        request.is_for_jobs = is_for_jobs;
        let search = pop_queue(&tables, target, options, output.conflation, request, Interface::Sql)?;
        if search.found.is_empty() {
            if n == 0 && target.partition.is_none() {
                pop_notices::explain_no_messages(&tables, &search, settings::tenant()?, target.queue)?;
            }
            break;
        }
        bytes += put_rows(&mut rows, &search.found, output)?;
        if bytes >= POP_BYTES {
            break;
        }
    }
    rows.done()
}

pub fn pop_json(call: &Call, (target, options, output): (PopTarget<'_>, PopOptions<'_>, JsonOptions)) -> Result<Datum> {
    let tables = Tables::default();
    let request = request(target.batch, &options, output.max_bytes, StatementSnapshot::of_caller())?;
    let search = pop_queue(&tables, &target, &options, output.conflation, request, Interface::QueenMq)?;
    return_json(call, &search)
}

pub fn pop_matching(
    call: &Call,
    (target, options, output): (MatchingTarget<'_>, PopOptions<'_>, RowOptions),
) -> Result<Datum> {
    let tables = Tables::default();
    let search = pop_matching_queues(&tables, &target, &options, output.conflation, None)?;
    let mut rows = call.rows();
    put_rows(&mut rows, &search.found, &output)?;
    rows.done()
}

pub fn pop_matching_json(
    call: &Call,
    (target, options, output): (MatchingTarget<'_>, PopOptions<'_>, JsonOptions),
) -> Result<Datum> {
    let tables = Tables::default();
    let search = pop_matching_queues(&tables, &target, &options, output.conflation, output.max_bytes)?;
    return_json(call, &search)
}

fn pop_queue<'a>(
    tables: &'a Tables,
    target: &PopTarget<'a>,
    options: &PopOptions<'_>,
    conflation: Option<bool>,
    request: ClaimRequest,
    interface: Interface,
) -> Result<Search<'a>> {
    names::check_queue(target.queue)?;
    let mut search = search(tables, target.consumer_group, request, options, conflation)?;
    match target.partition {
        Some(partition) => {
            names::check_partition(partition)?;
            search.named(settings::tenant()?, target.queue, partition)?;
        }
        None => search.any(settings::tenant()?, target.queue, interface)?,
    }
    warn_of_unused_start(&search);
    Ok(search)
}

fn pop_matching_queues<'a>(
    tables: &'a Tables,
    target: &MatchingTarget<'a>,
    options: &PopOptions<'_>,
    conflation: Option<bool>,
    max_bytes: Option<i32>,
) -> Result<Search<'a>> {
    if target.namespace.is_none() && target.task.is_none() {
        return Err(error(ErrorKind::InvalidArgument, "namespace or task is required"));
    }
    let request = request(target.batch, options, max_bytes, StatementSnapshot::of_caller())?;
    let mut search = search(tables, target.consumer_group, request, options, conflation)?;
    search.matching(settings::tenant()?, target.namespace, target.task)?;
    warn_of_unused_start(&search);
    Ok(search)
}

fn request(
    batch: Option<i32>,
    options: &PopOptions<'_>,
    max_bytes: Option<i32>,
    caller: StatementSnapshot,
) -> Result<ClaimRequest> {
    let batch = arguments::at_least_one(batch, "batch", 1)?;
    let lease_seconds = options.lease_seconds.map(arguments::lease_seconds).transpose()?;
    let max_bytes = match max_bytes {
        None => None,
        bytes => Some(arguments::at_least_one(bytes, "max_bytes", 1)? as usize),
    };
    let mut request = ClaimRequest::new(batch, lease_seconds, options.auto_ack.unwrap_or(false), max_bytes);
    request.budget.caller = caller;
    Ok(request)
}

fn search<'a>(
    tables: &'a Tables,
    consumer_group: Option<&'a str>,
    request: ClaimRequest,
    options: &PopOptions<'_>,
    conflation: Option<bool>,
) -> Result<Search<'a>> {
    let group = arguments::group(consumer_group)?;
    Search::new(
        tables,
        group,
        request,
        start(options.subscription_mode, options.subscription_from),
        options.max_partitions.unwrap_or(1),
        conflation,
    )
}

fn warn_of_unused_start(search: &Search<'_>) {
    if let Err(invalid) = &search.start {
        warn_once(format!("{}; the pop ignores it, but a new group would fail", invalid.message));
    }
}

/// A consumer repeats its arguments in each pop, and must not fill the log.
fn warn_once(warning: String) {
    thread_local! {
        static LAST: RefCell<String> = RefCell::default();
    }
    if LAST.replace(warning.clone()) != warning {
        pgrx::warning!("{warning}");
    }
}

/// Returns where in the queue a new consumer group starts: at the oldest message, at the end, or at a given time.
pub(super) fn start(mode: Option<&str>, from: Option<&str>) -> Result<Start> {
    if let Some(from) = from {
        if from.trim().eq_ignore_ascii_case("now") {
            return Ok(Start::New);
        }
        // The sidecar says so how long a request for new messages has waited there.
        if let Some(micros) = from.strip_prefix("now - ").and_then(|rest| rest.strip_suffix(" us")?.parse::<u64>().ok())
        {
            return Ok(Start::NewSince(clock::now().saturating_sub_unsigned(micros).max(0)));
        }
        let (time, warning) = super::times::read_quietly(from, "subscription_from")?;
        if let Some(warning) = warning {
            warn_once(warning);
        }
        return Ok(Start::At(time));
    }
    let (source, mode) = match mode {
        Some(mode) => ("subscription_mode", mode),
        None => ("the setting queen.default_subscription_mode", settings::default_subscription_mode()),
    };
    match queen_core::input::subscription_mode::read(mode) {
        Some("all") => Ok(Start::All),
        Some(_) => Ok(Start::New),
        None => {
            let mode = names::cut(mode, 64);
            let message =
                format!("{source} must be all or new, got \"{mode}\"; for a timestamp, use subscription_from");
            Err(error(ErrorKind::InvalidArgument, message))
        }
    }
}

fn each_message(batches: &[Batch], mut visit: impl FnMut(&Batch, i64, i64, &Frame<'_>) -> Result<()>) -> Result<()> {
    for batch in batches {
        for segment in &batch.segments {
            segment_cache::each_frame(batch.partition.pid, segment, batch.first, batch.last, |offset, frame| {
                visit(batch, offset, segment.created_at, frame)
            })?;
        }
    }
    Ok(())
}

/// Returns the size of the payloads.
fn put_rows(rows: &mut Rows, batches: &[Batch], options: &RowOptions) -> Result<usize> {
    let mut bytes = 0;
    let with_jsonb = options.jsonb_payload.unwrap_or(true);
    let mut payloads = Payloads::new();
    each_message(batches, |batch, offset, created_at, frame| {
        let (text, _) = payloads.open(batch, frame)?;
        bytes += text.len();
        let mut buffer = [0; 36];
        rows.put(&[
            Value::Text(&batch.queue),
            Value::Text(&batch.partition.name),
            Value::Uuid(batch.partition.id),
            Value::Int8(offset),
            Value::Uuid(frame.id),
            Value::Text(frame.transaction_id.unwrap_or_else(|| id::write(frame.id, &mut buffer))),
            if with_jsonb { Value::Jsonb(&text) } else { Value::Null },
            Value::Text(&text),
            frame.headers.and_then(|h| std::str::from_utf8(h).ok()).map_or(Value::Null, Value::Jsonb),
            Value::opt_uuid(frame.trace_id),
            Value::opt_text(frame.producer),
            Value::Time(created_at),
            Value::opt_uuid(batch.lease),
            Value::Text(&batch.group),
            Value::Int4(batch.attempt),
            Value::Int4(if offset == batch.first { batch.failures } else { 0 }),
            Value::Int4(if offset == batch.first { batch.deferrals } else { 0 }),
        ]);
        Ok(())
    })?;
    payloads.finish();
    Ok(bytes)
}

/// Returns the messages as a JSON array of objects, whose keys are column names of the type `queen.message`.
pub(super) fn messages_json(batches: &[Batch]) -> Result<String> {
    let mut payloads = Payloads::new();
    let mut out = String::with_capacity(4096);
    out.push('[');
    for batch in batches {
        let mut start = String::from("{\"partition\":");
        push_string(&mut start, &batch.partition.name);
        start.push_str(",\"partition_id\":");
        push_id(&mut start, Some(batch.partition.id));
        start.push_str(",\"offset\":");
        for segment in &batch.segments {
            let (created_at, attempt) = (iso(segment.created_at), batch.attempt);
            let end = format!(",\"created_at\":\"{created_at}\",\"delivery_attempt\":{attempt},\"failures\":");
            segment_cache::each_frame(batch.partition.pid, segment, batch.first, batch.last, |offset, frame| {
                if out.len() > 1 {
                    out.push(',');
                }
                out.push_str(&start);
                _ = write!(out, "{offset}");
                let mut buffer = [0; 36];
                let id = id::write(frame.id, &mut buffer);
                out.extend([",\"message_id\":\"", id, "\",\"transaction_id\":"]);
                match frame.transaction_id {
                    Some(transaction_id) => push_string(&mut out, transaction_id),
                    None => out.extend(["\"", id, "\""]),
                }
                let (payload, _) = payloads.open(batch, frame)?;
                let headers = frame.headers.and_then(|h| std::str::from_utf8(h).ok()).unwrap_or("null");
                out.extend([",\"payload\":", &payload, ",\"headers\":", headers, &end]);
                if offset == batch.first {
                    _ = write!(out, "{}}}", batch.failures);
                } else {
                    out.push_str("0}");
                }
                Ok(())
            })?;
        }
    }
    out.push(']');
    payloads.finish();
    Ok(out)
}

/// Returns the messages as JSON for the sidecar. The JSON contains shared values, such as the creation time, only once
/// for messages that were stored together. Copies payloads byte for byte, because parsing JSON would change numbers and
/// the order of keys.
fn return_json(call: &Call, search: &Search<'_>) -> Result<Datum> {
    let batches = &search.found;
    let mut payloads = Payloads::new();
    let mut out = String::with_capacity(4096);
    out.push_str("{\"leaseId\":");
    push_id(&mut out, batches.first().and_then(|b| b.lease));
    out.push_str(",\"batches\":[");
    for (n, batch) in batches.iter().enumerate() {
        out.push_str(if n > 0 { ",{\"queue\":" } else { "{\"queue\":" });
        push_string(&mut out, &batch.queue);
        out.push_str(",\"partition\":");
        push_string(&mut out, &batch.partition.name);
        out.push_str(",\"partitionId\":");
        push_id(&mut out, Some(batch.partition.id));
        out.push_str(",\"consumerGroup\":");
        push_string(&mut out, &batch.group);
        _ = write!(out, ",\"deliveryAttempt\":{},\"segments\":[", batch.attempt);
        // Messages that were stored together share one JSON object, which contains their creation time.
        let mut segment = None;
        each_message(std::slice::from_ref(batch), |_, offset, created_at, frame| {
            if segment != Some(created_at) {
                out.push_str(if segment.is_some() { "]},{" } else { "{" });
                segment = Some(created_at);
                _ = write!(out, "\"createdAt\":\"{}\",\"offset\":{offset},\"messages\":[", iso(created_at));
            } else {
                out.push(',');
            }
            out.push_str("{\"id\":");
            push_id(&mut out, Some(frame.id));
            if let Some(transaction_id) = frame.transaction_id {
                out.push_str(",\"transactionId\":");
                push_string(&mut out, transaction_id);
            }
            if frame.trace_id.is_some() {
                out.push_str(",\"traceId\":");
                push_id(&mut out, frame.trace_id);
            }
            if let Some(producer) = frame.producer {
                out.push_str(",\"producerSub\":");
                push_string(&mut out, producer);
            }
            if let Some(headers) = frame.headers.and_then(|h| std::str::from_utf8(h).ok()) {
                out.push_str(",\"headers\":");
                out.push_str(headers);
            }
            let (text, is_encrypted) = payloads.open(batch, frame)?;
            if is_encrypted {
                out.push_str(",\"isEncrypted\":true");
            }
            out.push_str(",\"data\":");
            out.push_str(&text);
            out.push('}');
            Ok(())
        })?;
        out.push_str(if segment.is_some() { "]}]}" } else { "]}" });
    }
    out.push(']');
    if search.conflating.is_none() {
        out.push_str(",\"subscribed\":false");
    }
    if search.conflates() {
        out.push_str(",\"conflation\":true");
    }
    if search.conflict {
        out.push_str(",\"conflationConflict\":true");
    }
    out.push('}');
    payloads.finish();
    Ok(call.value(Value::Text(&out)))
}

fn push_id(out: &mut String, id: Option<u128>) {
    match id {
        None => out.push_str("null"),
        Some(id) => {
            out.push('"');
            out.push_str(id::write(id, &mut [0; 36]));
            out.push('"');
        }
    }
}

fn push_string(out: &mut String, text: &str) {
    out.push_str(&serde_json::to_string(text).unwrap_or_default());
}
