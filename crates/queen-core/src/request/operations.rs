//! Reads the operations of a transaction from JSON.

use super::acks::{self, AckItem};
use super::items::PushItem;
use super::timers::{TimerOperation, parse_timers};
use crate::payload::{PayloadError, raw};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::borrow::Cow;

/// A request to push, acknowledge, schedule and cancel messages in one call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionRequest<'a> {
    /// The operations, in order.
    pub operations: Vec<Operation<'a>>,
    /// Ids of the leases that the client has, according to its request, which were not checked yet.
    pub required_leases: Vec<String>,
    /// Messages to schedule or cancel.
    pub timers: Vec<TimerOperation<'a>>,
}

/// One operation of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Operation<'a> {
    /// A message to push.
    Push(PushItem<'a>),
    /// A message to acknowledge.
    Ack {
        /// The acknowledgment.
        item: AckItem,
        /// Name of the consumer group, or `None` for `__QUEUE_MODE__`, the group of consumers that do not name a group.
        consumer_group: Option<String>,
    },
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Body<'a> {
    #[serde(borrow)]
    operations: Option<&'a RawValue>,
    #[serde(default)]
    required_leases: Option<Vec<String>>,
    #[serde(borrow)]
    kv: Option<&'a RawValue>,
    #[serde(borrow)]
    timers: Option<&'a RawValue>,
}

/// Returns an error if the list `kv` is neither missing nor empty. Only Queen MQ supports this list.
fn check_no_kv(list: Option<&RawValue>) -> Result<(), PayloadError> {
    let text = list.map_or("[]", RawValue::get);
    let problem = match text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(inside) if inside.trim().is_empty() => return Ok(()),
        Some(_) => "kv is not supported",
        None => "kv must be an array",
    };
    Err(PayloadError::Operations { problem: Cow::Borrowed(problem) })
}

const KEYS: [&str; 20] = [
    "type",
    "items",
    "queue",
    "payload",
    "data",
    "partition",
    "transactionId",
    "traceId",
    "headers",
    "partitionId",
    "status",
    "consumerGroup",
    "leaseId",
    "error",
    "reason",
    "transaction_id",
    "job",
    "traceback",
    "jobResult",
    "jobResultError",
];

/// Reads a transaction of the Queen MQ API: an array of operations, or an object with the keys `operations`,
/// `requiredLeases` and `timers` (see [`parse_timers`]).
///
/// A push has either the fields of one message, or an array `items`. The payload of a message is the value of `payload`
/// or, if this key is missing, of `data`. If `payload` and `data` are missing, the payload is `{}`.
///
/// # Errors
/// Returns [`PayloadError`] if there are neither operations nor timers, if an operation is malformed or of an unknown
/// type, or if `kv` is not empty.
pub fn parse_transaction(json: &str) -> Result<TransactionRequest<'_>, PayloadError> {
    const NO_OPERATIONS: PayloadError = PayloadError::Operations {
        problem: Cow::Borrowed("transaction requires an operations array (or a top-level kv/timers array)"),
    };
    let (list, required_leases, timers) = if json.trim_start().starts_with('[') {
        (json, Vec::new(), Vec::new())
    } else {
        let body: Body<'_> = serde_json::from_str(json).map_err(|e| PayloadError::Operations {
            problem: Cow::Owned(format!("not a transaction body: {}", raw::unquoted(&e))),
        })?;
        check_no_kv(body.kv)?;
        let timers = body.timers.map_or(Ok(Vec::new()), |list| parse_timers(list.get()))?;
        (body.operations.map_or("[]", RawValue::get), body.required_leases.unwrap_or_default(), timers)
    };
    let operations = raw::list(list, "operations", &KEYS, operation)?;
    if operations.is_empty() && timers.is_empty() {
        return Err(NO_OPERATIONS);
    }
    Ok(TransactionRequest { operations: operations.into_iter().flatten().collect(), required_leases, timers })
}

fn operation<'a>(index: usize, fields: [Option<&'a str>; 20]) -> Result<Vec<Operation<'a>>, PayloadError> {
    let [
        kind,
        items,
        queue,
        payload,
        data,
        partition,
        transaction_id,
        trace_id,
        headers,
        partition_id,
        status,
        consumer_group,
        lease_id,
        error,
        reason,
        snake_case_id,
        job,
        traceback,
        result,
        result_error,
    ] = fields;
    match kind.and_then(raw::text).as_deref() {
        Some("push") => {
            let flat = [queue, payload, data, partition, transaction_id, trace_id, headers, snake_case_id];
            match raw::not_null(items) {
                Some(list) => raw::list(list, "items", &PUSH_KEYS, push),
                None => push(index, flat).map(|p| vec![p]),
            }
        }
        Some("ack") => {
            let fields = [transaction_id, partition_id, status, lease_id, error, reason, job, traceback];
            let item = AckItem { result: acks::result(result, result_error), ..acks::item(index, fields)? };
            let consumer_group = match raw::not_null(consumer_group) {
                Some(raw) => {
                    let problem = "consumerGroup must be a string";
                    let name = raw::text(raw).ok_or(PayloadError::Item { what: "operation", index, problem })?;
                    Some(name.into_owned())
                }
                None => None,
            };
            Ok(vec![Operation::Ack { item, consumer_group }])
        }
        Some("") | None => Err(PayloadError::Operations {
            problem: Cow::Borrowed("every transaction operation needs a `type` of push or ack"),
        }),
        Some(other) => Err(PayloadError::Operations {
            problem: Cow::Owned(format!(
                "segments transaction supports only push and ack operations, got `{}`",
                crate::names::cut(other, crate::names::MAX_SHOWN_CHARS)
            )),
        }),
    }
}

const PUSH_KEYS: [&str; 8] =
    ["queue", "payload", "data", "partition", "transactionId", "traceId", "headers", "transaction_id"];

fn push<'a>(index: usize, fields: [Option<&'a str>; 8]) -> Result<Operation<'a>, PayloadError> {
    let [queue, payload, data, partition, transaction_id, trace_id, headers, snake_case_id] = fields;
    let text = |raw: Option<&'a str>, problem| match raw::not_null(raw) {
        Some(raw) => raw::text(raw).map(Some).ok_or(PayloadError::Item { what: "push", index, problem }),
        None => Ok(None),
    };
    let queue = text(queue, "queue must be a string")?.ok_or(PayloadError::Item {
        what: "push",
        index,
        problem: "queue is missing",
    })?;
    let headers = raw::not_null(headers);
    if headers.is_some_and(|raw| !raw.starts_with('{')) {
        return Err(PayloadError::Headers { index });
    }
    Ok(Operation::Push(PushItem {
        queue,
        partition: raw::partition_or_default(partition).map_err(|problem| PayloadError::Item {
            what: "push",
            index,
            problem,
        })?,
        payload: payload.or(data).unwrap_or("{}"),
        transaction_id: text(transaction_id, "transactionId must be a string")?
            .or_else(|| raw::snake_case_id(snake_case_id)),
        // Ignore a trace id that is not a UUID, as the Queen MQ API does.
        trace_id: raw::not_null(trace_id)
            .and_then(raw::text)
            .and_then(|t| crate::input::id::read(&t).ok())
            .map(Into::into),
        headers,
        producer: None,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operations(json: &str) -> Vec<Operation<'_>> {
        parse_transaction(json).unwrap().operations
    }

    fn error(json: &str) -> String {
        parse_transaction(json).unwrap_err().to_string()
    }

    #[test]
    fn push_has_its_fields_itself_or_in_items() {
        let json = r#"{"operations":[
            {"type":"push","queue":"q","payload":{"a":1}},
            {"type":"push","items":[{"queue":"q","data":2},{"queue":"r","partition":"p"}]},
            {"type":"ack","transactionId":"t","partitionId":"x","consumerGroup":"g"}],"requiredLeases":["l"]}"#;
        let request = parse_transaction(json).unwrap();
        assert_eq!(request.required_leases, ["l"]);
        let payloads: Vec<_> = request
            .operations
            .iter()
            .filter_map(|operation| match operation {
                Operation::Push(p) => Some((p.queue.as_ref(), p.partition.as_ref(), p.payload)),
                Operation::Ack { .. } => None,
            })
            .collect();
        assert_eq!(payloads, [("q", "Default", r#"{"a":1}"#), ("q", "Default", "2"), ("r", "p", "{}")]);
        assert!(matches!(&request.operations[3], Operation::Ack { consumer_group: Some(g), .. } if g == "g"));
    }

    #[test]
    fn operations_can_be_an_array_without_an_object() {
        assert_eq!(operations(r#"[{"type":"push","queue":"q"}]"#).len(), 1);
    }

    #[test]
    fn errors_explain_the_problem() {
        for (json, why) in [
            ("{}", "requires an operations array"),
            ("[]", "requires an operations array"),
            (r#"[{"type":"kv"}]"#, "got `kv`"),
            (r#"[{"queue":"q"}]"#, "needs a `type`"),
            (r#"[{"type":"push"}]"#, "queue is missing"),
            ("nonsense", "not a transaction body"),
            (r#"{"operations":[{"type":"push","queue":"q"}],"kv":[1]}"#, "kv is not supported"),
            (r#"{"timers":[{}]}"#, "timer operation 0: queue is missing"),
            (r#"{"timers":7}"#, "must be an array"),
            (r#"{"kv":{},"operations":[{"type":"push","queue":"q"}]}"#, "kv must be an array"),
            (r#"{"kv":[],"timers":null}"#, "requires an operations array (or a top-level kv/timers array)"),
            (r#"{"operations":null}"#, "requires an operations array"),
            (r#"[{"type":""}]"#, "every transaction operation needs a `type` of push or ack"),
        ] {
            assert!(error(json).contains(why), "{json}: {}", error(json));
        }
    }

    #[test]
    fn empty_kv_and_timers_are_ignored() {
        let json = r#"{"operations":[{"type":"push","queue":"q"}],"kv":[ ],"timers":null}"#;
        assert_eq!(operations(json).len(), 1);
    }

    #[test]
    fn operations_can_be_missing_if_there_are_timers() {
        let json = r#"{"timers":[{"op":"cancel","queue":"q","timerKey":"k"}]}"#;
        let request = parse_transaction(json).unwrap();
        assert_eq!((request.operations.len(), request.timers.len()), (0, 1));
    }

    #[test]
    fn trace_id_that_is_not_a_uuid_is_ignored() {
        let json = r#"[{"type":"push","queue":"q","traceId":"nope"}]"#;
        assert!(matches!(&operations(json)[0], Operation::Push(p) if p.trace_id.is_none()));
    }
}
