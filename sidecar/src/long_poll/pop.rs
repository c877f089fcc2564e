//! Runs one pop in PostgreSQL, and builds the HTTP response.

use crate::database::{Database, Param, Statement};
use crate::error::CallError;
use crate::http::scope::Scope;
use crate::iso_time;
use crate::json;
use crate::memory::MemoryPermit;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::fmt::Write;
use std::time::Duration;
use uuid::Uuid;

/// SQLSTATE of the error with which PostgreSQL refuses a pop whose response would be too long.
pub const RESPONSE_TOO_LONG: &str = "22012";

/// If a pop's result is too large, the statement deliberately divides by zero to roll the pop back. A consumer group
/// that the pop creates also gets the messages pushed while the client waited (the last `$13` seconds).
macro_rules! pop_sql {
    ($function_and_target:literal) => {
        concat!(
            "SELECT CASE WHEN octet_length(body) <= $12 THEN body ELSE (octet_length(body) / 0)::text END FROM (SELECT ",
            $function_and_target,
            ", consumer_group => $3, batch => $4, max_partitions => $5, lease_seconds => $6, auto_ack => $7, \
             subscription_mode => $8, \
             subscription_from => coalesce($9, 'now - ' || ($13::float8 * 1e6)::bigint || ' us'), \
             conflation => $10, max_bytes => $11) AS body OFFSET 0) popped"
        )
    };
}
const POP: Statement = pop_sql!("queen.pop_json(queue => $1, partition => $2");
const POP_MATCHING: Statement = pop_sql!("queen.pop_matching_json(namespace => $1, task => $2");

/// Memory per message of a pop response, in bytes, excluding the payload and the queue, partition and group names.
const MESSAGE_OVERHEAD: usize = 640;
/// Bytes of metadata that PostgreSQL returns with each popped message, not counted in the pop's `max_bytes` limit.
const RESULT_OVERHEAD: usize = 200;
/// Estimated length of a queue or partition name, in bytes, if the pop request does not give the name.
const UNKNOWN_NAME_BYTES: usize = 256;

/// The queues from which a pop takes messages.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Target {
    Queue(String),
    Partition {
        queue: String,
        partition: String,
    },
    /// Selects all queues that are labelled with the given `namespace` and `task` in their queue options.
    Matching {
        namespace: Option<String>,
        task: Option<String>,
    },
}

impl Target {
    /// Returns the name of the queue, or an empty string if the pop selects queues by `namespace` or `task`.
    pub fn queue(&self) -> &str {
        match self {
            Target::Queue(queue) | Target::Partition { queue, .. } => queue,
            Target::Matching { .. } => "",
        }
    }
}

#[derive(Clone, Debug)]
pub struct PopRequest {
    pub scope: Scope,
    pub target: Target,
    pub group: String,
    pub batch: i32,
    pub partitions: i32,
    /// Duration of the lease in seconds, or `None` to use the queue's option `leaseTime`.
    pub lease_seconds: Option<i32>,
    pub auto_ack: bool,
    /// Whether a new consumer group gets `all` messages of the queue, or only `new` messages.
    pub subscription_mode: &'static str,
    /// If set, a consumer group that this pop creates gets the messages pushed since this time (`now` or a timestamp).
    pub subscription_from: Option<String>,
    pub conflation: Option<bool>,
}

/// Limits for the result of a pop, so that the response fits into the reserved memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ResponseLimit {
    messages: i32,
    /// Maximum length of the JSON text that PostgreSQL returns for the pop, in bytes.
    result_bytes: i32,
    /// Maximum total size of the popped messages, in bytes.
    max_bytes: i32,
}

#[derive(Debug, Default)]
pub struct Popped {
    /// The body of the response, or `None` for an empty response with status 204.
    pub body: Option<String>,
    pub messages: usize,
    pub lease: Option<Uuid>,
    /// The queue of the first popped message, for statistics, or `None` if the request itself names the queue.
    pub queue: Option<String>,
    pub lag: Option<Duration>,
    /// The memory that is reserved for the response body, or `None` if the body has at most 64 KiB.
    pub memory: Option<MemoryPermit>,
    /// Whether the consumer group skips all but the newest message of each partition, or `None` if this is unknown.
    pub conflation: Option<bool>,
    /// True if the pop's consumer group does not exist yet. A consumer group can still be missing after its first pop
    /// if the requested partition does not exist, or if the group's creation has not been committed yet.
    pub is_unsubscribed: bool,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase")]
struct Claimed<'a> {
    lease_id: Option<&'a str>,
    #[serde(borrow)]
    batches: Vec<Batch<'a>>,
    #[serde(default)]
    conflation: bool,
    #[serde(default)]
    conflation_conflict: bool,
    subscribed: Option<bool>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Batch<'a> {
    #[serde(borrow)]
    queue: &'a RawValue,
    partition: &'a RawValue,
    partition_id: &'a str,
    delivery_attempt: i32,
    segments: Vec<Segment<'a>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Segment<'a> {
    created_at: &'a str,
    /// Offset of `messages[0]` in its partition; the other messages follow without gaps.
    offset: i64,
    #[serde(borrow)]
    messages: Vec<Message<'a>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Message<'a> {
    #[serde(default)]
    failures: i32,
    #[serde(borrow)]
    id: &'a RawValue,
    transaction_id: Option<&'a RawValue>,
    trace_id: Option<&'a RawValue>,
    producer_sub: Option<&'a RawValue>,
    headers: Option<&'a RawValue>,
    // The payload is not an `Option`, because serde would then treat the valid payload `null` as missing.
    data: &'a RawValue,
}

impl PopRequest {
    /// Runs the pop, and returns a response that fits into `memory` bytes. If the pop creates a consumer group for new
    /// messages only, with no start time, the group also gets those pushed while the request was held up in the sidecar
    /// (`waited`). Fails with [`RESPONSE_TOO_LONG`], and leases nothing, if a single message needs more than `memory`
    /// bytes.
    pub async fn pop(&self, database: &Database, memory: usize, waited: Option<Duration>) -> Result<Popped, CallError> {
        let starts_now = self.subscription_mode != "all" && self.subscription_from.is_none();
        // A time is a choice, whatever the mode says.
        let mode = if self.subscription_from.is_some() { "new" } else { self.subscription_mode };
        let waited_seconds = waited.filter(|_| starts_now).map(|waited| waited.as_secs_f64());
        let limit = self.response_limit(memory);
        let (statement, target) = match &self.target {
            Target::Queue(queue) => (POP, [Some(queue), None]),
            Target::Partition { queue, partition } => (POP, [Some(queue), Some(partition)]),
            Target::Matching { namespace, task } => (POP_MATCHING, [namespace.as_ref(), task.as_ref()]),
        };
        let params: [Param<'_>; 13] = [
            &target[0],
            &target[1],
            &self.group,
            &limit.messages,
            &self.partitions,
            &self.lease_seconds,
            &self.auto_ack,
            &mode,
            &self.subscription_from,
            &self.conflation,
            &limit.max_bytes,
            &limit.result_bytes,
            &waited_seconds,
        ];
        let result = database.call(self.scope.clone(), statement, &params).await?;
        // Treat invalid JSON from PostgreSQL like a lost connection, because the pop may have claimed messages.
        let claimed = serde_json::from_str(&result).map_err(|_| CallError::Lost)?;
        Ok(self.popped(&claimed))
    }

    /// Computes a pop's size limits, so that PostgreSQL's result plus the HTTP response fit into `memory` bytes.
    fn response_limit(&self, memory: usize) -> ResponseLimit {
        // Each message in the response repeats the names of queue, partition and group, so budget twice their length to
        // allow for JSON escapes.
        let names = 2 * self.group.len()
            + match &self.target {
                Target::Queue(_) => UNKNOWN_NAME_BYTES,
                Target::Partition { partition, .. } => 2 * partition.len(),
                Target::Matching { .. } => 2 * UNKNOWN_NAME_BYTES,
            };
        let to_i32 = |bytes: usize| i32::try_from(bytes).unwrap_or(i32::MAX);
        let messages = self.batch.min(to_i32(memory / 2 / (MESSAGE_OVERHEAD + names))).max(1);
        let result_bytes = memory.saturating_sub(messages as usize * (MESSAGE_OVERHEAD + names)) / 2;
        let max_bytes = to_i32(result_bytes.saturating_sub(messages as usize * RESULT_OVERHEAD)).max(1);
        ResponseLimit { messages, result_bytes: to_i32(result_bytes), max_bytes }
    }

    fn popped(&self, claimed: &Claimed<'_>) -> Popped {
        let messages = claimed.batches.iter().flat_map(|b| &b.segments).map(|s| s.messages.len()).sum();
        let first = claimed.batches.first();
        let is_queue_named = !matches!(self.target, Target::Matching { .. });
        Popped {
            body: (messages > 0 || claimed.conflation || claimed.conflation_conflict).then(|| self.body(claimed)),
            messages,
            lease: claimed.lease_id.and_then(|id| id.parse().ok()),
            queue: first.filter(|_| !is_queue_named).and_then(|batch| serde_json::from_str(batch.queue.get()).ok()),
            lag: first.and_then(|batch| batch.segments.first()).and_then(|s| iso_time::age(s.created_at)),
            memory: None,
            conflation: Some(claimed.conflation),
            is_unsubscribed: claimed.subscribed == Some(false),
        }
    }

    /// Returns the response of a pop that has found no messages. `conflation` says whether the consumer group skips all
    /// but the newest message of each partition, if that is known.
    pub fn nothing(&self, conflation: Option<bool>) -> Popped {
        let conflates = conflation.or(self.conflation).unwrap_or(false);
        let conflation_conflict = self.conflation.is_some_and(|requested| requested != conflates);
        let popped = self.popped(&Claimed { conflation: conflates, conflation_conflict, ..Claimed::default() });
        Popped { conflation, ..popped }
    }

    /// Builds the response body of a pop. Copies payloads, headers and ids byte for byte from PostgreSQL's result.
    fn body(&self, claimed: &Claimed<'_>) -> String {
        let (group, lease) = (json::string(&self.group), claimed.lease_id.unwrap_or_default());
        let first = claimed.batches.first();
        let mut body = format!(
            r#"{{"success":true,"queue":{},"partition":{},"partitionId":"{}","leaseId":"{lease}","consumerGroup":{group},"partitionsClaimed":{}{}{},"messages":["#,
            json::string(self.target.queue()),
            first.map_or("\"\"", |batch| batch.partition.get()),
            first.map_or("", |batch| batch.partition_id),
            claimed.batches.len(),
            if claimed.conflation { ",\"conflation\":true" } else { "" },
            if claimed.conflation_conflict { ",\"conflationConflict\":true" } else { "" },
        );
        let segments =
            claimed.batches.iter().flat_map(|batch| batch.segments.iter().map(move |segment| (batch, segment)));
        for (batch, segment) in segments {
            for (offset, message) in (segment.offset..).zip(&segment.messages) {
                let text = |value: Option<&'_ RawValue>| value.map_or("null", RawValue::get).to_owned();
                _ = write!(
                    body,
                    r#"{{"id":{},"transactionId":{},"traceId":{},"producerSub":{},"createdAt":"{}","partitionId":"{}","partition":{},"leaseId":"{lease}","consumerGroup":{group},"deliveryAttempt":{},"failures":{},"offset":{offset}"#,
                    message.id,
                    message.transaction_id.unwrap_or(message.id),
                    text(message.trace_id),
                    text(message.producer_sub),
                    segment.created_at,
                    batch.partition_id,
                    batch.partition,
                    batch.delivery_attempt,
                    message.failures,
                );
                if let Target::Matching { .. } = self.target {
                    _ = write!(body, ",\"queue\":{}", batch.queue);
                }
                if let Some(headers) = message.headers {
                    _ = write!(body, ",\"headers\":{headers}");
                }
                _ = write!(body, ",\"data\":{}}},", message.data);
            }
        }
        if body.ends_with(',') {
            body.pop();
        }
        body.push_str("]}");
        body
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::tenant::Tenant;
    use crate::memory::{MEDIUM, SMALL};

    fn request() -> PopRequest {
        PopRequest {
            scope: Tenant::default().into(),
            target: Target::Queue("orders".to_owned()),
            group: "billing".to_owned(),
            batch: 10,
            partitions: 1,
            lease_seconds: None,
            auto_ack: false,
            subscription_mode: "new",
            subscription_from: None,
            conflation: None,
        }
    }

    #[test]
    fn payloads_and_ids_are_returned_byte_for_byte() {
        let result = r#"{"leaseId":"01a28418-21c0-7e52-9142-09828ab9f254","batches":[{"queue":"orders","partition":"p\"1","partitionId":"i","consumerGroup":"billing","deliveryAttempt":2,"segments":[{"createdAt":"t","offset":7,"messages":[{"id":"a","failures":1,"data":null},{"id":"b","transactionId":"x\u0041","traceId":"r","producerSub":"s","headers":{"h" : 1},"data":{"b":1.50, "a":2}}]}]}]}"#;
        let popped = request().popped(&serde_json::from_str(result).unwrap());
        assert_eq!((popped.messages, popped.lease.is_some()), (2, true));
        assert_eq!(
            popped.body.unwrap(),
            r#"{"success":true,"queue":"orders","partition":"p\"1","partitionId":"i","leaseId":"01a28418-21c0-7e52-9142-09828ab9f254","consumerGroup":"billing","partitionsClaimed":1,"messages":[{"id":"a","transactionId":"a","traceId":null,"producerSub":null,"createdAt":"t","partitionId":"i","partition":"p\"1","leaseId":"01a28418-21c0-7e52-9142-09828ab9f254","consumerGroup":"billing","deliveryAttempt":2,"failures":1,"offset":7,"data":null},{"id":"b","transactionId":"x\u0041","traceId":"r","producerSub":"s","createdAt":"t","partitionId":"i","partition":"p\"1","leaseId":"01a28418-21c0-7e52-9142-09828ab9f254","consumerGroup":"billing","deliveryAttempt":2,"failures":0,"offset":8,"headers":{"h" : 1},"data":{"b":1.50, "a":2}}]}"#
        );
    }

    #[test]
    fn a_response_needs_no_more_than_the_reserved_memory() {
        for memory in [SMALL, MEDIUM, 64 << 20] {
            for batch in [1, 200, 1_000_000] {
                for group in ["g".to_owned(), "g".repeat(1000)] {
                    let limit = PopRequest { batch, group: group.clone(), ..request() }.response_limit(memory);
                    let each = MESSAGE_OVERHEAD + 2 * group.len() + UNKNOWN_NAME_BYTES;
                    let needed = 2 * limit.result_bytes as usize + limit.messages as usize * each;
                    assert!(needed <= memory && needed + 2 >= memory, "{limit:?}");
                    assert!(limit.messages >= 1 && limit.max_bytes as usize >= memory / 12, "{limit:?}");
                }
            }
        }
    }

    #[test]
    fn an_empty_response_has_a_body_only_for_conflation() {
        assert!(request().nothing(None).body.is_none());
        assert!(request().nothing(Some(false)).body.is_none());
        let conflating = PopRequest { conflation: Some(true), ..request() };
        let body = conflating.nothing(None).body.unwrap();
        assert!(body.contains("\"conflation\":true") && body.ends_with("\"messages\":[]}"), "{body}");
        let body = conflating.nothing(Some(false)).body.unwrap();
        assert!(body.contains("\"conflationConflict\":true") && !body.contains("\"conflation\":true"), "{body}");
    }
}
