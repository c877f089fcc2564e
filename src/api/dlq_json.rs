//! Lists dead letters as JSON, for the sidecar and the command `queen dlq`.

use crate::api::arguments;
use crate::api::dlq::{FilterArguments, PageArguments, list, redaction};
use crate::broker::dead_letters::view::{PayloadReader, VisiblePayload};
use crate::error::Result;
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::Call;
use crate::pg::values::datum::Value;
use crate::pg::values::timestamp::iso;
use crate::settings;
use crate::tables::dead_letters::dead_letter_record::Record;
use crate::tables::dead_letters::{blocked_key, dead_letter};
use pgrx::pg_sys::Datum;
use queen_core::id;
use queen_core::types::{DeadLetterId, Offset};
use serde_json::value::RawValue;
use std::fmt::Write;

/// Maximum size in bytes of a page of listed dead letters. A dead letter that exceeds the page size gets a page of its
/// own.
const PAGE_BYTES: usize = 16 << 20;

arguments! {
    pub struct PreviewArguments {
        payload_chars: Option<i32>,
    }
}

impl PreviewArguments {
    /// Returns the length to which payloads are shortened, or `None` if the caller wants whole payloads.
    fn max_chars(&self) -> Result<Option<usize>> {
        let chars = arguments::not_negative(self.payload_chars, "payload_chars", 0)? as usize;
        Ok(self.payload_chars.map(|_| chars))
    }
}

pub fn dlq_list_json(
    call: &Call,
    (filter, page, preview): (FilterArguments<'_>, PageArguments<'_>, PreviewArguments),
) -> Result<Datum> {
    let max_chars = preview.max_chars()?;
    let records = list(&filter, &page, None)?;
    let mut reader = PayloadReader::new(redaction(page.redacted));
    let mut out = String::from("{\"records\":[");
    let (mut written, mut last) = (0, None);
    records.each(|mut record| {
        let (record, payload) = reader.show(&mut record)?;
        let json = as_json(record, &payload, max_chars);
        if written > 0 {
            if out.len() + json.len() > PAGE_BYTES {
                return Ok(false);
            }
            out.push(',');
        }
        out.push_str(&json);
        written += 1;
        last = Some(record.page_cursor());
        Ok(true)
    })?;
    let limit = page.limit()? as usize;
    let may_have_more = limit > 0 && (records.len() == limit || written < records.len());
    let next = serde_json::Value::from(last.filter(|_| may_have_more));
    _ = write!(out, "],\"next\":{next}}}");
    Ok(call.value(Value::Text(&out)))
}

arguments! {
    pub struct DlqRecordJsonArguments {
        dlq_id: DeadLetterId,
        redacted: Option<bool>,
    }
}

pub fn dlq_record_json(call: &Call, (args, preview): (DlqRecordJsonArguments, PreviewArguments)) -> Result<Datum> {
    let max_chars = preview.max_chars()?;
    let Some(mut record) = dead_letter::find(settings::tenant()?, args.dlq_id) else { return Ok(call.null()) };
    let (record, payload) = PayloadReader::new(redaction(args.redacted)).show(&mut record)?;
    Ok(call.value(Value::Text(&as_json(record, &payload, max_chars))))
}

/// Writes a dead letter as JSON. Copies the payload byte for byte instead of using jsonb, because jsonb cannot
/// represent some valid JSON texts. If `max_chars` is set, writes only the beginning of the payload, as a string.
fn as_json(record: &Record, payload: &VisiblePayload<'_>, max_chars: Option<usize>) -> String {
    let raw = |text: &str| -> Box<RawValue> {
        RawValue::from_string(text.to_owned()).unwrap_or_else(|_| {
            // A payload that could not be decrypted is not JSON, so write it as a JSON string.
            serde_json::value::to_raw_value(text).unwrap_or_else(|_| RawValue::NULL.to_owned())
        })
    };
    let headers = record.headers.as_deref().and_then(|h| std::str::from_utf8(h).ok());
    #[derive(serde::Serialize)]
    #[serde(rename_all = "camelCase")]
    struct RecordJson<'a> {
        id: String,
        queue: &'a str,
        partition: &'a str,
        partition_id: String,
        consumer_group: &'a str,
        offset: Offset,
        message_id: String,
        transaction_id: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        data: Option<Box<RawValue>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        payload_text: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        payload_bytes: Option<usize>,
        headers: Option<Box<RawValue>>,
        trace_id: Option<String>,
        producer: Option<&'a str>,
        error: Option<&'a str>,
        reason: &'a str,
        retry_count: i32,
        enqueued_at: String,
        first_failed_at: String,
        failed_at: String,
        is_encrypted: bool,
        failure_class: &'a str,
        error_code: &'a str,
        fingerprint: &'a str,
        payload_hash: Option<&'a str>,
        attempts: i32,
        retry_policy: Box<RawValue>,
        traceparent: Option<&'a str>,
        redaction: &'a str,
        status: &'a str,
        hops: i32,
        job: Option<&'a str>,
        traceback: Option<&'a str>,
        stored_encrypted: bool,
        blocks_key: bool,
    }
    let json = RecordJson {
        id: id::format(record.id),
        queue: &record.queue,
        partition: &record.partition,
        partition_id: id::format(record.partition_id),
        consumer_group: &record.group,
        offset: record.offset,
        message_id: id::format(record.message_id),
        transaction_id: &record.transaction_id,
        data: max_chars.is_none().then(|| raw(&payload.text)),
        payload_text: max_chars.map(|chars| payload.text.chars().take(chars).collect()),
        payload_bytes: max_chars.map(|_| payload.text.len()),
        headers: headers.map(raw),
        trace_id: record.trace_id.map(id::format),
        producer: record.producer.as_deref(),
        error: record.error.as_deref(),
        reason: &record.reason,
        retry_count: record.retry_count,
        enqueued_at: iso(record.enqueued_at),
        first_failed_at: iso(record.first_failed_at),
        failed_at: iso(record.failed_at),
        is_encrypted: payload.is_encrypted,
        failure_class: &record.class,
        error_code: &record.code,
        fingerprint: &record.fingerprint,
        payload_hash: record.payload_hash.as_deref(),
        attempts: record.attempts,
        retry_policy: raw(&record.retry_policy),
        traceparent: record.traceparent.as_deref(),
        redaction: &record.redaction,
        status: &record.status,
        hops: record.hops,
        job: record.job.as_deref(),
        traceback: record.traceback.as_deref(),
        stored_encrypted: record.is_encrypted,
        blocks_key: blocked_key::is_blocked_by(record),
    };
    // Serializing the dead letter cannot fail, because all its fields are texts, numbers, booleans or valid JSON.
    serde_json::to_string(&json).unwrap_or_default()
}
