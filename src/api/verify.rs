//! SQL functions that check and decode stored data.

use crate::broker::inspect::verify;
use crate::broker::produce::cron;
use crate::broker::storage::encryption::required_keys;
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::{NoArguments, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::database::added_columns::{self, AddedColumn};
use pgrx::pg_sys::Datum;
use queen_core::id;
use queen_core::secrets::envelope::is_envelope;
use queen_core::segment::Segment;
use std::cell::LazyCell;
use std::collections::BTreeMap;

/// The uncompressed size at which 0.1.0 and 0.0.1 began another segment.
const LARGEST_SEGMENT_BYTES: usize = 32 << 20;

arguments! {
    pub struct VerifyArguments<'a> {
        queue: Option<&'a str>,
    }
}

pub fn verify(call: &Call, args: VerifyArguments<'_>) -> Result<Datum> {
    let mut rows = call.rows();
    verify::verify(&Tables::default(), settings::tenant()?, args.queue, |problem| {
        rows.put(&[problem.partition_id.into(), problem.base.into(), Value::Text(&problem.text)]);
    })?;
    for (queue, problem) in cron::missing_keys(settings::tenant()?) {
        if args.queue.is_none_or(|only| only == queue) {
            rows.put(&[Value::Null, Value::Null, Value::Text(&problem)]);
        }
    }
    rows.done()
}

arguments! {
    pub struct KeysOfArguments<'a> {
        value: &'a [u8],
        is_encrypted: Option<bool>,
    }
}

pub fn keys_of(call: &Call, args: KeysOfArguments<'_>) -> Result<Datum> {
    let (keys, mut counts) = (LazyCell::new(required_keys), BTreeMap::<Option<&str>, i64>::new());
    let mut count = |payload: &[u8], is_encrypted: bool| -> Result<()> {
        let text = std::str::from_utf8(payload).unwrap_or_default();
        if is_encrypted || is_envelope(text) {
            let key = keys.as_ref().map_err(Clone::clone)?.key_of(text);
            if is_encrypted || key.is_some() {
                *counts.entry(key).or_default() += 1;
            }
        }
        Ok(())
    };
    if let Some(is_encrypted) = args.is_encrypted {
        count(args.value, is_encrypted)?;
    } else {
        let segment = Segment::parse(args.value)?;
        let opened = segment.decompress()?;
        for i in 0..segment.len() {
            let frame = opened.frame(i)?;
            count(frame.payload, frame.encrypted)?;
        }
    }
    let mut rows = call.lateral_rows();
    counts.into_iter().for_each(|(key, payloads)| rows.put(&[Value::opt_text(key), Value::Int8(payloads)]));
    rows.done()
}

pub fn added_columns(call: &Call, _: NoArguments) -> Result<Datum> {
    let mut rows = call.rows();
    for AddedColumn { table, column } in added_columns::all() {
        let problem = format!(
            "table {table} has the added column {column}, so a restored dump would lack its rows, and the column can \
             block an update of queen: ALTER TABLE {table} DROP COLUMN {column}"
        );
        rows.put(&[Value::Text(&table), Value::Text(&problem)]);
    }
    rows.done()
}

arguments! {
    pub struct DecodeSegmentArguments<'a> {
        segment: &'a [u8],
    }
}

/// Decodes a segment, the binary value that stores consecutive messages, and returns the messages. Does not decrypt
/// payloads, because this function does not check whether the caller may read them.
pub fn decode_segment(call: &Call, args: DecodeSegmentArguments<'_>) -> Result<Datum> {
    let segment = Segment::parse(args.segment)?;
    // Check the uncompressed size of the segment before decompressing it, because a forged segment of a few kilobytes
    // can claim to contain 1 GiB.
    let limit = settings::max_payload_bytes() + LARGEST_SEGMENT_BYTES;
    if segment.raw_len() > limit {
        let message = format!("the segment has {} bytes uncompressed, at most {limit} are decoded", segment.raw_len());
        return Err(error(ErrorKind::InvalidArgument, message).with_hint(
            "Raise queen.max_payload_bytes. The maximum size of a decoded segment is this setting plus 32 MiB.",
        ));
    }
    let opened = segment.decompress()?;
    let mut rows = call.rows();
    for i in 0..segment.len() {
        let frame = opened.frame(i)?;
        let text = std::str::from_utf8(frame.payload).map_err(|_| {
            error(ErrorKind::CorruptSegment, format!("the payload of message {i} in the segment is not UTF-8"))
        })?;
        let created_at = id::time_of(frame.id);
        rows.put(&[
            Value::Int4(i as i32),
            frame.id.into(),
            Value::Text(&frame.transaction_id_text()),
            Value::Jsonb(text),
            Value::Text(text),
            frame.headers.and_then(|h| std::str::from_utf8(h).ok()).map_or(Value::Null, Value::Jsonb),
            frame.trace_id.into(),
            Value::opt_text(frame.producer),
            Value::opt_time(created_at),
            Value::Bool(frame.encrypted),
        ]);
    }
    rows.done()
}
