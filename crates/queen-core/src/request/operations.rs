//! Reads the operations of a transaction from JSON.

use super::acks::{AckItem, parse_acks};
use super::items::{PUSH_OPTIONS, PushItem};
use super::timers::{TimerOperation, parse_timers};
use crate::jobs::outcome::JobResult;
use crate::limits;
use crate::payload::{PayloadError, raw};
use crate::slips::{self, Misplaced};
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

const OPERATION_KEYS: Misplaced = Misplaced { names: &["consumerGroup"], advice: "put it into each acknowledgment" };

/// Returns an error if the list `kv` is neither missing nor empty. Only Queen MQ supports this list.
fn check_no_kv(list: Option<&str>) -> Result<(), PayloadError> {
    let text = list.unwrap_or("[]");
    let problem = match text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(inside) if inside.trim().is_empty() => return Ok(()),
        Some(_) => "kv is not supported",
        None => "kv must be an array",
    };
    Err(PayloadError::Operations { problem: Cow::Borrowed(problem) })
}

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
        let no_body =
            |problem: &str| PayloadError::Operations { problem: format!("not a transaction body: {problem}").into() };
        let keys = &["operations", "requiredLeases", "kv", "timers"];
        let (fields, slip) = raw::read_checked(json, keys, &[OPERATION_KEYS, PUSH_OPTIONS])
            .map_err(|error| no_body(&error.to_string()))?;
        if let Some(problem) = slip {
            return Err(PayloadError::Slip { problem });
        }
        let [operations, leases, kv, timers] = fields.map(raw::not_null);
        let leases = leases.unwrap_or("[]");
        raw::check_length(leases, "requiredLeases")?;
        let leases = serde_json::from_str(leases);
        let leases = leases.map_err(|_| no_body("requiredLeases must be an array of strings"))?;
        check_no_kv(kv)?;
        (operations.unwrap_or("[]"), leases, timers.map_or(Ok(Vec::new()), parse_timers)?)
    };
    raw::check_length(list, "operations")?;
    let elements: Vec<&RawValue> = serde_json::from_str(list).map_err(|error| no_list(raw::unquoted(&error)))?;
    let mut operations = Vec::new();
    for (index, element) in elements.iter().enumerate() {
        operations.extend(operation(index, element.get())?);
        limits::check_element_count("operations", operations.len())?;
    }
    if elements.is_empty() && timers.is_empty() {
        return Err(NO_OPERATIONS);
    }
    Ok(TransactionRequest { operations, required_leases, timers })
}

fn no_list(problem: String) -> PayloadError {
    PayloadError::NotAList { what: "operations", problem }
}

fn operation(index: usize, json: &str) -> Result<Vec<Operation<'_>>, PayloadError> {
    const KEYS: [&str; 9] =
        ["type", "items", "queue", "payload", "data", "partition", "transactionId", "traceId", "headers"];
    let ([kind, items, message @ ..], slip) = raw::read_checked(json, &KEYS, &[PUSH_OPTIONS])
        .map_err(|_| no_list(format!("element {index} is no object")))?;
    match kind.and_then(raw::text).as_deref() {
        Some("push") => match (slip, raw::not_null(items)) {
            (Some(problem), _) => Err(raw::slip_in("operations", index, &problem)),
            (None, None) => push(index, message).map(|push| vec![push]),
            // Each item has its own queue, so one beside them cannot be lost.
            (None, Some(_)) if message[1..].iter().flatten().any(|json| !slips::is_empty(json)) => {
                let problem =
                    "a push with items takes payload, partition, transactionId, traceId and headers only from those";
                Err(raw::slip_in("operations", index, problem))
            }
            (None, Some(list)) => raw::list_without(list, "items", &PUSH_KEYS, &[PUSH_OPTIONS], push),
        },
        Some("ack") => ack(index, json),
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

/// Reads an acknowledgment with all the keys that [`parse_acks`] knows.
fn ack(index: usize, json: &str) -> Result<Vec<Operation<'_>>, PayloadError> {
    let ([group], slip) = raw::read_checked(json, &["consumerGroup"], &[])?;
    if let Some(problem) = slip {
        return Err(raw::slip_in("operations", index, &problem));
    }
    let no_name = PayloadError::Item { what: "operation", index, problem: "consumerGroup must be a string" };
    let group = raw::not_null(group).map(|raw| raw::text(raw).map(Cow::into_owned).ok_or(no_name)).transpose()?;
    let items = parse_acks(&format!("[{json}]")).map_err(|error| match error {
        PayloadError::Item { what, problem, .. } => PayloadError::Item { what, index, problem },
        PayloadError::Slip { problem } => {
            raw::slip_in("operations", index, problem.split_once(": ").map_or(&problem, |(_place, problem)| problem))
        }
        error => error,
    })?;
    let items = items.into_iter().map(|item| AckItem { result: item.result.map(JobResult::of_committed_work), ..item });
    Ok(items.map(|item| Operation::Ack { item, consumer_group: group.clone() }).collect())
}

const PUSH_KEYS: [&str; 7] = ["queue", "payload", "data", "partition", "transactionId", "traceId", "headers"];

fn push<'a>(index: usize, fields: [Option<&'a str>; 7]) -> Result<Operation<'a>, PayloadError> {
    let [queue, payload, data, partition, transaction_id, trace_id, headers] = fields;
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
        transaction_id: text(transaction_id, "transactionId must be a string")?,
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
    fn an_acknowledgment_has_the_keys_of_any_other() {
        let json = r#"[{"type":"ack","status":"failed","delay":1.5,"class":"permanent","code":"c","reason":"r"}]"#;
        let item = parse_acks(json).unwrap().remove(0);
        assert!(item.delay.is_some());
        assert_eq!(operations(json), [Operation::Ack { item, consumer_group: None }]);
    }

    #[test]
    fn the_error_of_an_acknowledgment_names_its_operation() {
        let second = |members: &str| error(&format!(r#"[{{"type":"ack"}},{{"type":"ack",{members}}}]"#));
        assert!(second(r#""delay":-1"#).starts_with("ack item 1: delay"));
        assert_eq!(second(r#""lease_id":"l""#), r#"operations[1]: unknown key "lease_id"; did you mean "leaseId"?"#);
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
