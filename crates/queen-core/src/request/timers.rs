//! Reads the timer operations of the Queen MQ API from JSON. A timer is a message that is stored later.

use crate::names::{self, MAX_SHOWN_CHARS};
use crate::payload::{MAX_TIMER_PAYLOAD_BYTES, PayloadError, check_json, raw};
use crate::types::Micros;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::HashSet;
use zstd::zstd_safe::{self, zstd_sys::ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall};

/// Maximum number of timer operations in one request.
pub const MAX_TIMER_OPERATIONS: usize = 256;

/// Schedules or cancels a message. Names and transaction id were not checked yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TimerOperation<'a> {
    /// Name of the queue.
    pub queue: Cow<'a, str>,
    /// Key of the timer. A queue has at most one timer with this key.
    pub key: Cow<'a, str>,
    /// Transaction id of the message. Never `None` if `message` is set.
    pub transaction_id: Option<Cow<'a, str>>,
    /// The message to schedule. `None` means to cancel the timer.
    pub message: Option<TimerMessage<'a>>,
}

/// A message to store later.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TimerMessage<'a> {
    /// Name of the partition.
    pub partition: Cow<'a, str>,
    /// The payload, which is valid JSON.
    pub payload: String,
    /// Time until the message is stored. Can be negative.
    pub delay: Micros,
}

#[derive(Deserialize)]
struct Request<'a> {
    #[serde(borrow)]
    operations: &'a RawValue,
}

/// The fields of an operation. Refuses all others, because a client that sends, for example, `deliverAt` or
/// `messageId` expects an effect.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Fields<'a> {
    #[serde(borrow)]
    op: Option<&'a RawValue>,
    #[serde(borrow)]
    queue: Option<&'a RawValue>,
    #[serde(borrow)]
    timer_key: Option<&'a RawValue>,
    #[serde(borrow)]
    partition: Option<&'a RawValue>,
    #[serde(borrow)]
    delay_ms: Option<&'a RawValue>,
    #[serde(borrow)]
    txn: Option<&'a RawValue>,
    #[serde(borrow)]
    payload: Option<&'a RawValue>,
    #[serde(borrow)]
    payload_zstd: Option<&'a RawValue>,
}

fn invalid(problem: impl Into<Cow<'static, str>>) -> PayloadError {
    PayloadError::Timers { problem: problem.into() }
}

/// Reads a request with timer operations: an array of operations, or an object with the key `operations`.
///
/// # Errors
/// Returns [`PayloadError::Timers`] if the text has another form, if an operation is malformed, or if two operations
/// have the same queue and key. Returns [`PayloadError::TimerTooLarge`] if a payload exceeds
/// [`MAX_TIMER_PAYLOAD_BYTES`].
pub fn parse_timers(json: &str) -> Result<Vec<TimerOperation<'_>>, PayloadError> {
    let list = if json.trim_start().starts_with('{') {
        let request: Request<'_> =
            serde_json::from_str(json).map_err(|_| invalid("the request needs an array operations"))?;
        request.operations.get()
    } else {
        json
    };
    raw::check_length(list, "the list of timers")?;
    let list: Vec<&RawValue> =
        serde_json::from_str(list).map_err(|_| invalid("the timer operations must be an array of objects"))?;
    if list.len() > MAX_TIMER_OPERATIONS {
        return Err(invalid(format!("{} timer operations, the limit is {MAX_TIMER_OPERATIONS}", list.len())));
    }
    let mut operations = Vec::with_capacity(list.len());
    let mut keys = HashSet::new();
    for (index, raw) in list.into_iter().enumerate() {
        let operation = operation(raw.get()).map_err(|error| match error {
            PayloadError::Timers { problem } => invalid(format!("timer operation {index}: {problem}")),
            other => other,
        })?;
        if !keys.insert((operation.queue.clone(), operation.key.clone())) {
            return Err(invalid(format!(
                "timer operation {index}: an earlier operation has the same queue and timerKey"
            )));
        }
        operations.push(operation);
    }
    Ok(operations)
}

fn operation(json: &str) -> Result<TimerOperation<'_>, PayloadError> {
    if !json.starts_with('{') {
        return Err(invalid("it must be an object"));
    }
    // All fields are raw values, so the error can only name a field, and never quotes a value.
    let fields: Fields<'_> =
        serde_json::from_str(json).map_err(|error| invalid(names::cut(&error.to_string(), 2 * MAX_SHOWN_CHARS)))?;
    let queue = text(fields.queue, "queue must be a string")?.ok_or(invalid("queue is missing"))?;
    let key = text(fields.timer_key, "timerKey must be a string")?.ok_or(invalid("timerKey is missing"))?;
    let transaction_id = text(fields.txn, "txn must be a string")?;
    let message = match text(fields.op, "op must be a string")?.as_deref() {
        Some("cancel") => None,
        Some("schedule" | "reschedule") if transaction_id.is_none() => return Err(invalid("txn is missing")),
        Some("schedule" | "reschedule") => Some(TimerMessage {
            partition: raw::partition_or_default(fields.partition.map(RawValue::get)).map_err(invalid)?,
            payload: payload(fields.payload, fields.payload_zstd.is_some_and(|raw| raw.get() == "true"))?,
            delay: delay(fields.delay_ms)?,
        }),
        _ => return Err(invalid("op must be schedule, reschedule or cancel")),
    };
    Ok(TimerOperation { queue, key, transaction_id, message })
}

fn text<'a>(raw: Option<&'a RawValue>, problem: &'static str) -> Result<Option<Cow<'a, str>>, PayloadError> {
    raw::not_null(raw.map(RawValue::get)).map(|raw| raw::text(raw).ok_or(invalid(problem))).transpose()
}

fn delay(raw: Option<&RawValue>) -> Result<Micros, PayloadError> {
    let milliseconds = raw.and_then(|raw| raw.get().parse::<f64>().ok());
    // The conversion replaces numbers out of range by the nearest limit.
    milliseconds.map(|ms| Micros::new((ms * 1000.0) as i64)).ok_or(invalid("delayMs must be a number of milliseconds"))
}

fn payload(raw: Option<&RawValue>, is_compressed: bool) -> Result<String, PayloadError> {
    let encoded = text(raw, "payload must be a string")?.ok_or(invalid("payload is missing"))?;
    // The program `base64` and MIME encoders break lines.
    let encoded: Vec<u8> = encoded.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    let mut bytes = STANDARD.decode(encoded).map_err(|_| invalid("payload is not valid base64"))?;
    if is_compressed {
        bytes = decompress(&bytes)?;
    }
    if bytes.len() > MAX_TIMER_PAYLOAD_BYTES {
        return Err(PayloadError::TimerTooLarge);
    }
    let json = String::from_utf8(bytes).map_err(|_| invalid("payload is not valid UTF-8"))?;
    check_json(&json, MAX_TIMER_PAYLOAD_BYTES).map_err(|error| invalid(error.to_string()))?;
    Ok(json)
}

fn decompress(bytes: &[u8]) -> Result<Vec<u8>, PayloadError> {
    let mut json = vec![0; MAX_TIMER_PAYLOAD_BYTES];
    match zstd_safe::decompress(json.as_mut_slice(), bytes) {
        Ok(length) => {
            json.truncate(length);
            Ok(json)
        }
        // zstd returns errors as negative numbers.
        Err(code) if code == (ZSTD_error_dstSize_tooSmall as usize).wrapping_neg() => Err(PayloadError::TimerTooLarge),
        Err(_) => Err(invalid("payload is not valid zstd, although payloadZstd is true")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;

    fn schedule(change: &str) -> String {
        let payload = STANDARD.encode(r#"{"a":1}"#);
        // If a key occurs twice, serde refuses the object, so the change replaces the key.
        let mut fields: serde_json::Map<String, serde_json::Value> = serde_json::from_value(serde_json::json!({
            "op": "schedule", "queue": "q", "timerKey": "k", "delayMs": 1.5, "txn": "t", "payload": payload,
        }))
        .unwrap();
        fields.extend(serde_json::from_str::<serde_json::Map<_, _>>(change).unwrap());
        fields.retain(|_, value| !value.is_null());
        serde_json::Value::from(fields).to_string()
    }

    fn error(change: &str) -> PayloadError {
        parse_timers(&format!("[{}]", schedule(change))).unwrap_err()
    }

    #[test]
    fn operations_are_read_in_order() {
        let json = format!(
            r#"{{"operations":[{},{{"op":"cancel","queue":"q","timerKey":"other"}}]}}"#,
            schedule(r#"{"partition":"p"}"#)
        );
        let operations = parse_timers(&json).unwrap();
        let message = operations[0].message.as_ref().unwrap();
        assert_eq!(
            (message.payload.as_str(), message.partition.as_ref(), message.delay.raw()),
            (r#"{"a":1}"#, "p", 1500)
        );
        assert_eq!(operations[0].transaction_id.as_deref(), Some("t"));
        assert_eq!((operations[1].key.as_ref(), &operations[1].message), ("other", &None));
        assert_eq!(parse_timers("[]"), Ok(vec![]));
    }

    #[test]
    fn errors_name_the_operation_and_the_problem() {
        for (change, problem) in [
            (r#"{"op":null}"#, "op must be"),
            (r#"{"op":"push"}"#, "op must be"),
            (r#"{"queue":null}"#, "queue is missing"),
            (r#"{"timerKey":null}"#, "timerKey is missing"),
            (r#"{"txn":null}"#, "txn is missing"),
            (r#"{"payload":null}"#, "payload is missing"),
            (r#"{"payload":"secret!"}"#, "not valid base64"),
            (r#"{"payload":"aGVsbG8="}"#, "not valid JSON"),
            (r#"{"payloadZstd":true}"#, "not valid zstd"),
            (r#"{"delayMs":null}"#, "delayMs must be"),
            (r#"{"delayMs":"5"}"#, "delayMs must be"),
            (r#"{"deliverAt":"2030-01-01"}"#, "unknown field `deliverAt`"),
            (r#"{"_messageId":"x"}"#, "unknown field `_messageId`"),
        ] {
            let error = error(change);
            let text = error.to_string();
            assert!(text.starts_with("timer operation 0: ") && text.contains(problem), "{change}: {text}");
            assert!(!text.contains("secret"), "{text}");
            assert_eq!(error.kind(), ErrorKind::TimersBadRequest);
        }
        for json in ["", "{}", "7", r#"{"operations":null}"#, r#"["secret"]"#] {
            let text = parse_timers(json).unwrap_err().to_string();
            assert!(!text.contains("secret"), "{text}");
        }
    }

    #[test]
    fn a_key_occurs_only_once() {
        let twice = format!("[{0},{0}]", schedule("{}"));
        assert!(parse_timers(&twice).unwrap_err().to_string().contains("operation 1: an earlier operation"));
        assert!(parse_timers(&format!("[{},{}]", schedule("{}"), schedule(r#"{"queue":"r"}"#))).is_ok());
        let many = vec![schedule("{}"); MAX_TIMER_OPERATIONS + 1].join(",");
        assert!(parse_timers(&format!("[{many}]")).unwrap_err().to_string().contains("the limit is 256"));
    }

    #[test]
    fn delays_out_of_range_become_the_nearest_limit() {
        for (delay, micros) in [("1e300", i64::MAX), ("-10000", -10_000_000), ("0.0004", 0)] {
            let json = format!("[{}]", schedule(&format!(r#"{{"delayMs":{delay}}}"#)));
            assert_eq!(parse_timers(&json).unwrap()[0].message.as_ref().unwrap().delay, Micros::new(micros));
        }
    }

    #[test]
    fn payloads_are_limited_after_decompression() {
        let compressed = |json: &[u8]| {
            let payload = STANDARD.encode(zstd::bulk::compress(json, 1).unwrap());
            format!(r#"{{"payloadZstd":true,"payload":"{payload}"}}"#)
        };
        let json = format!("[{}]", schedule(&compressed(b"[1]")));
        assert_eq!(parse_timers(&json).unwrap()[0].message.as_ref().unwrap().payload, "[1]");
        let long = vec![b'1'; MAX_TIMER_PAYLOAD_BYTES + 1];
        let plain = format!(r#"{{"payload":"{}"}}"#, STANDARD.encode(&long));
        for change in [plain, compressed(&long), compressed(&vec![0; 64 << 20])] {
            assert_eq!(error(&change).kind(), ErrorKind::PayloadTooLarge);
        }
    }
}
