//! The JSON of a job in a stored message. The crate `queuey` writes the same JSON.

use super::floats::parse;
use super::no_arguments::without_absent_arguments;
use crate::job::Job;
use serde::Deserialize;
use serde_json::value::RawValue;
use uuid::Uuid;

/// A job as it is stored in a message.
///
/// Only `job_type` and `payload` are required in the JSON, so SQL can enqueue jobs, too:
///
/// ```sql
/// SELECT queen.push('emails', '{"job_type": "send_email", "payload": {"to": "ada@example.com"}}');
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Envelope {
    /// The id of the job. Unless the JSON has one, this is the id of the message.
    pub job_id: Uuid,
    /// The name of the job type. Empty if the message is not a job.
    pub job_type: String,
    /// The queue of the message.
    pub queue: String,
    /// The number of this attempt, from 1.
    pub attempt: u32,
    /// When the job was enqueued, in milliseconds since 1970.
    pub enqueued_at_ms: u64,
    /// How often a handler has deferred the job.
    pub deferrals: u32,
    /// An id that the producer has chosen to connect the job with other work.
    pub correlation_id: Option<String>,
    /// The JSON of the job. If the message is not a job, this is the whole message.
    pub payload: Box<RawValue>,
}

/// The properties of a message that the broker stores beside its body.
pub(crate) struct Origin<'a> {
    pub message_id: Uuid,
    pub queue: &'a str,
    pub stored_at_ms: u64,
    pub failures: u32,
    pub deferrals: u32,
}

#[derive(Deserialize)]
struct Body<'a> {
    job_type: String,
    #[serde(borrow)]
    payload: &'a RawValue,
    job_id: Option<Uuid>,
    attempt: Option<u32>,
    enqueued_at_ms: Option<u64>,
    deferrals: Option<u32>,
    correlation_id: Option<String>,
}

impl Envelope {
    /// Reads the body of a message. Returns `None` if the body is not a job.
    pub(crate) fn parse(body: &str, origin: &Origin<'_>) -> Option<Self> {
        // serde would also accept an array with the members in order.
        let is_object = body.trim_start().starts_with('{');
        let body: Body<'_> = is_object.then(|| serde_json::from_str(body).ok()).flatten()?;
        // The broker counts the failures of this message. The body has the attempts of earlier messages for the same job.
        let first_attempt = body.attempt.unwrap_or(1).max(1);
        Some(Self {
            job_id: body.job_id.unwrap_or(origin.message_id),
            job_type: body.job_type,
            queue: origin.queue.to_owned(),
            attempt: first_attempt.saturating_add(origin.failures),
            enqueued_at_ms: body.enqueued_at_ms.unwrap_or(origin.stored_at_ms),
            deferrals: body.deferrals.unwrap_or(0).saturating_add(origin.deferrals),
            correlation_id: body.correlation_id,
            payload: body.payload.to_owned(),
        })
    }

    /// Returns an envelope for a message that is not a job.
    pub(crate) fn of_other(body: Box<RawValue>, origin: &Origin<'_>) -> Self {
        Self {
            job_id: origin.message_id,
            job_type: String::new(),
            queue: origin.queue.to_owned(),
            attempt: origin.failures.saturating_add(1),
            enqueued_at_ms: origin.stored_at_ms,
            deferrals: origin.deferrals,
            correlation_id: None,
            payload: body,
        }
    }

    /// Reads the payload as a job. Does not check the job type.
    ///
    /// # Errors
    /// Returns an error if the payload does not have the form of `J`.
    pub fn decode<J: Job>(&self) -> Result<J, serde_json::Error> {
        let json = self.payload.get();
        // A caller may tell job types apart by whether they decode.
        parse(json).or_else(|error| without_absent_arguments(json).filter(|_| self.job_type == J::NAME).ok_or(error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn envelopes_of_all_versions_are_read() {
        let vectors: Vec<Value> = serde_json::from_str(include_str!("../../vectors/envelopes.json")).unwrap();
        for vector in vectors {
            let message = &vector["message"];
            let number = |name: &str| message[name].as_u64().unwrap();
            let origin = Origin {
                message_id: serde_json::from_value(message["id"].clone()).unwrap(),
                queue: "emails",
                stored_at_ms: number("stored_at_ms"),
                failures: number("failures") as u32,
                deferrals: number("deferrals") as u32,
            };
            let job = Envelope::parse(vector["body"].as_str().unwrap(), &origin);
            let read = job.map(|job| {
                json!({
                    "job_id": job.job_id, "job_type": job.job_type, "attempt": job.attempt, "deferrals": job.deferrals,
                    "enqueued_at_ms": job.enqueued_at_ms, "correlation_id": job.correlation_id, "payload": job.payload,
                })
            });
            assert_eq!(json!(read), vector["job"], "{}", vector["title"]);
        }
    }
}
