//! Writes the messages of a pop as rows, or as JSON.

use crate::broker::consume::choose_partitions::Search;
use crate::broker::consume::claim::Batch;
use crate::broker::consume::payloads;
use crate::broker::storage::encryption::Opener;
use crate::broker::storage::segment_cache;
use crate::error::Result;
use crate::pg::calls::function_call::{Call, Rows};
use crate::pg::values::datum::Value;
use crate::pg::values::timestamp::iso;
use pgrx::pg_sys::Datum;
use queen_core::id;
use queen_core::segment::Frame;
use queen_core::types::{Id, Offset, Timestamp};
use std::fmt::Write;

fn each_message(
    batches: &[Batch],
    mut visit: impl FnMut(&Batch, Offset, Timestamp, &Frame<'_>) -> Result<()>,
) -> Result<()> {
    for batch in batches {
        for segment in &batch.segments {
            segment_cache::each_frame(segment, batch.first, batch.last, |offset, frame| {
                visit(batch, offset, segment.created_at, frame)
            })?;
        }
    }
    Ok(())
}

/// Returns the size of the payloads.
pub(super) fn put_rows(rows: &mut Rows, batches: &[Batch], jsonb_payload: Option<bool>) -> Result<usize> {
    let mut bytes = 0;
    let with_jsonb = jsonb_payload.unwrap_or(true);
    let opener = Opener::new();
    each_message(batches, |batch, offset, created_at, frame| {
        let text = payloads::open(&opener, batch, frame)?;
        bytes += text.len();
        let mut buffer = [0; 36];
        rows.put(&[
            Value::Text(&batch.queue),
            Value::Text(&batch.partition.name),
            batch.partition.id.into(),
            offset.into(),
            frame.id.into(),
            Value::Text(frame.transaction_id.unwrap_or_else(|| id::write(frame.id, &mut buffer))),
            if with_jsonb { Value::Jsonb(&text) } else { Value::Null },
            Value::Text(&text),
            frame.headers.and_then(|h| std::str::from_utf8(h).ok()).map_or(Value::Null, Value::Jsonb),
            frame.trace_id.into(),
            Value::opt_text(frame.producer),
            Value::Time(created_at),
            batch.lease.into(),
            Value::Text(&batch.group),
            Value::Int4(batch.attempt),
            Value::Int4(if offset == batch.first { batch.failures } else { 0 }),
            Value::Int4(if offset == batch.first { batch.deferrals } else { 0 }),
        ]);
        Ok(())
    })?;
    Ok(bytes)
}

/// Returns the messages as a JSON array of objects, whose keys are column names of the type `queen.message`.
pub(super) fn messages_json(batches: &[Batch]) -> Result<String> {
    let opener = Opener::new();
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
            segment_cache::each_frame(segment, batch.first, batch.last, |offset, frame| {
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
                let payload = payloads::open(&opener, batch, frame)?;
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
    Ok(out)
}

/// Returns the messages as JSON for the sidecar. The JSON contains shared values, such as the creation time, only once
/// for messages that were stored together. Copies payloads byte for byte, because parsing JSON would change numbers and
/// the order of keys.
pub(super) fn return_json(call: &Call, search: &Search<'_>) -> Result<Datum> {
    let batches = &search.found;
    let opener = Opener::new();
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
            if offset == batch.first && batch.failures > 0 {
                _ = write!(out, ",\"failures\":{}", batch.failures);
            }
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
            let text = payloads::open(&opener, batch, frame)?;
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
    Ok(call.value(Value::Text(&out)))
}

fn push_id<Of>(out: &mut String, id: Option<Id<Of>>) {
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
