//! Reads the messages of a push from JSON.

use crate::names;
use crate::payload::{PayloadError, raw};
use crate::slips::Misplaced;
use crate::types::{FlowId, Micros, TraceId};
use std::borrow::Cow;
use std::cell::OnceCell;

/// One message of a push, whose names, transaction id and producer were not checked yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PushItem<'a> {
    /// Name of the queue.
    pub queue: Cow<'a, str>,
    /// Name of the partition.
    pub partition: Cow<'a, str>,
    /// The payload, which is valid JSON, byte for byte as in the request.
    pub payload: &'a str,
    /// Transaction id of the message.
    pub transaction_id: Option<Cow<'a, str>>,
    /// Trace id of the message.
    pub trace_id: Option<TraceId>,
    /// The headers, which are a JSON object, byte for byte as in the request.
    pub headers: Option<&'a str>,
    /// Name of the producer, or `None` unless the message was read by [`parse_items_with_producer`].
    pub producer: Option<Cow<'a, str>>,
}

impl<'a> PushItem<'a> {
    /// Creates a message without any of the optional fields.
    pub fn new(queue: impl Into<Cow<'a, str>>, partition: impl Into<Cow<'a, str>>, payload: &'a str) -> Self {
        let (queue, partition) = (queue.into(), partition.into());
        Self { queue, partition, payload, transaction_id: None, trace_id: None, headers: None, producer: None }
    }
}

/// The keys of [`PushOptions`] in their spellings. Only [`parse_items_with_options`] reads them, and other pushes refuse them.
pub const PUSH_OPTIONS: Misplaced = Misplaced {
    names: &["delaySeconds", "delay", "delayMs", "deliverAt", "timerKey", "uniqueUntil", "flowId"],
    advice: "use queen.push_items in SQL, or for a later message a timer of /api/v1/timers or of a transaction",
};

/// Reads a JSON array of objects with the keys `queue`, `payload`, `partition`, `transactionId`, `traceId` and
/// `headers`. Only `queue` and `payload` are required. Refuses [`PUSH_OPTIONS`] and misspelt keys, and ignores others.
/// Treats the value null like a missing key, except for the payload, which can be null. Returns [`PayloadError`] if the
/// text is not a valid array of messages. If a message is invalid, the error contains its index.
pub fn parse_push_items(json: &str) -> Result<Vec<PushItem<'_>>, PayloadError> {
    const KEYS: [&str; 6] = ["queue", "payload", "partition", "transactionId", "traceId", "headers"];
    raw::list_without(json, "items", &KEYS, &[PUSH_OPTIONS], |index, fields| item(index, fields, None))
}

/// Reads the messages of a push like [`parse_push_items`], and also the key `producer`. The caller must have
/// authenticated the producer.
pub fn parse_items_with_producer(json: &str) -> Result<Vec<PushItem<'_>>, PayloadError> {
    const KEYS: [&str; 7] = ["queue", "payload", "partition", "transactionId", "traceId", "headers", "producer"];
    raw::list_without(json, "items", &KEYS, &[PUSH_OPTIONS], |index, [fields @ .., producer]| {
        item(index, fields, producer)
    })
}

/// Reads the messages of a push like [`parse_push_items`], but ignores `traceId`, as Queen MQ does. If a message
/// has the key `data` instead of `payload`, the error says that pushes need `payload`.
pub fn parse_http_items(json: &str) -> Result<Vec<PushItem<'_>>, PayloadError> {
    const KEYS: [&str; 6] = ["queue", "payload", "partition", "transactionId", "data", "headers"];
    raw::list_without(json, "items", &KEYS, &[PUSH_OPTIONS], |index, mut fields| {
        let data = fields[4].take();
        match item(index, fields, None) {
            Err(PayloadError::NoPayload { index }) if data.is_some() => {
                let problem = "payload is missing (the key data, which pops return, is called payload here)";
                Err(PayloadError::Item { what: "push", index, problem })
            }
            result => result,
        }
    })
}

/// When a message is stored, and how long it is unique. Only the types of the values are checked.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct PushOptions<'a> {
    /// The delay. One beyond the range of the type is cut to it.
    pub delay: Option<Micros>,
    /// The time at which the message is stored.
    pub deliver_at: Option<Cow<'a, str>>,
    /// Name of the timer.
    pub timer_key: Option<Cow<'a, str>>,
    /// Until when a message with the same transaction id is a duplicate.
    pub unique_until: Option<Cow<'a, str>>,
    /// Whether the status tells if the message with the same key is a job of another type.
    pub checks_job_type: bool,
    /// The flow of which the message is a member.
    pub flow_id: Option<FlowId>,
}

/// Reads the messages of a push like [`parse_push_items`], and also the keys `delaySeconds`, `deliverAt`, `timerKey`,
/// `uniqueUntil`, `checkJobType` and `flowId`. Refuses other keys, because a misspelled one would change when or how often
/// a message is delivered.
pub fn parse_items_with_options(json: &str) -> Result<Vec<(PushItem<'_>, PushOptions<'_>)>, PayloadError> {
    const KEYS: [&str; 12] = [
        "queue",
        "payload",
        "partition",
        "transactionId",
        "traceId",
        "headers",
        "delaySeconds",
        "deliverAt",
        "timerKey",
        "uniqueUntil",
        "checkJobType",
        "flowId",
    ];
    let (unknown, mut complete) = (OnceCell::new(), 0);
    let keys = raw::Keys { known: &KEYS, others: raw::Others::Reported(&unknown) };
    let items = raw::list_with(json, "items", keys, |index, fields| {
        if let Some(key) = unknown.get() {
            return Err(unknown_key(index, key, &KEYS));
        }
        complete += 1;
        let [queue, payload, partition, id, trace_id, headers, options @ ..] = fields;
        let item = item(index, [queue, payload, partition, id, trace_id, headers], None)?;
        Ok((item, push_options(index, options)?))
    });
    items.map_err(|error| match error {
        PayloadError::NotAList { what, problem } if json.trim_start().starts_with('[') => {
            PayloadError::NotAList { what, problem: format!("item {complete}: {problem}") }
        }
        PayloadError::NotAList { what, .. } => {
            let problem = match json.trim_start().bytes().next() {
                Some(b'{') => "it is one object; put it between [ and ]",
                Some(b'"') => "it is a JSON string; was it encoded twice?",
                _ => "it must begin with [",
            };
            PayloadError::NotAList { what, problem: problem.to_owned() }
        }
        error => error,
    })
}

fn unknown_key(index: usize, key: &str, known: &[&str]) -> PayloadError {
    let shown = names::cut(key, names::MAX_SHOWN_CHARS);
    let advice = match names::nearest(&shown, known.iter().copied()) {
        Some(similar) => format!("did you mean \"{similar}\"?"),
        None => format!("the keys are {}", known.join(", ")),
    };
    PayloadError::UnknownKey { index, shown, advice }
}

fn push_options(index: usize, fields: [Option<&str>; 6]) -> Result<PushOptions<'_>, PayloadError> {
    let [delay, deliver_at, timer_key, unique_until, check, flow_id] = fields;
    let read_id = |raw| raw::text(raw).and_then(|text| crate::input::id::read(&text).ok()).map(FlowId::from);
    let no_id = || PayloadError::Item { what: "push", index, problem: "flowId must be a UUID" };
    let flow_id = raw::not_null(flow_id).map(|raw| read_id(raw).ok_or_else(no_id)).transpose()?;
    let problem = "checkJobType must be true or false";
    let check = raw::not_null(check).map(str::parse).transpose();
    let checks_job_type = check.map_err(|_| PayloadError::Item { what: "push", index, problem })?.unwrap_or(false);
    let seconds = raw::not_null(delay).map(str::parse::<f64>).transpose();
    let seconds =
        seconds.map_err(|_| PayloadError::Item { what: "push", index, problem: "delaySeconds must be a number" })?;
    Ok(PushOptions {
        checks_job_type,
        flow_id,
        delay: seconds.map(|seconds| Micros::new((seconds * 1e6).round() as i64)),
        deliver_at: optional_text(index, deliver_at, "deliverAt must be a string")?,
        timer_key: optional_text(index, timer_key, "timerKey must be a string")?,
        unique_until: optional_text(index, unique_until, "uniqueUntil must be a string")?,
    })
}

#[inline]
fn optional_text<'a>(
    index: usize,
    raw: Option<&'a str>,
    problem: &'static str,
) -> Result<Option<Cow<'a, str>>, PayloadError> {
    let Some(raw) = raw::not_null(raw) else { return Ok(None) };
    raw::text(raw).map(Some).ok_or(PayloadError::Item { what: "push", index, problem })
}

fn item<'a>(
    index: usize,
    fields: [Option<&'a str>; 6],
    producer: Option<&'a str>,
) -> Result<PushItem<'a>, PayloadError> {
    let [queue, payload, partition, transaction_id, trace_id, headers] = fields;
    let invalid = |problem| PayloadError::Item { what: "push", index, problem };
    let text = |raw, problem| optional_text(index, raw, problem);
    let queue = text(queue, "queue must be a string")?.ok_or(invalid("queue is missing"))?;
    let payload = payload.ok_or(PayloadError::NoPayload { index })?;
    let partition = raw::partition_or_default(partition).map_err(invalid)?;
    let transaction_id = text(transaction_id, "transactionId must be a string")?;
    let trace_id = match text(trace_id, "traceId must be a string")? {
        Some(text) => match crate::input::id::read(&text) {
            Ok(id) => Some(id.into()),
            Err(_) => {
                let shown = names::cut(&text, names::MAX_SHOWN_CHARS);
                return Err(PayloadError::TraceId { index, shown });
            }
        },
        None => None,
    };
    let headers = raw::not_null(headers);
    if headers.is_some_and(|raw| !raw.starts_with('{')) {
        return Err(PayloadError::Headers { index });
    }
    Ok(PushItem {
        queue,
        partition,
        payload,
        transaction_id,
        trace_id,
        headers,
        producer: text(producer, "producer must be a string")?,
    })
}

#[cfg(test)]
mod tests;
