//! Connects the traces of producers with those of their jobs (feature `opentelemetry`). The headers are those of the
//! W3C recommendation Trace Context: `traceparent` is `00-<trace id>-<span id>-<flags>`, and `tracestate` has what vendors add.
//! The spans follow OpenTelemetry's conventions for messaging.

use crate::backend::delivery::Delivered;
use crate::backend::settlement::Settlement;
use crate::backend::statement::Push;
use crate::errors::Error;
use crate::values::envelope::Envelope;
use crate::values::headers::Headers;
use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, SpanId, Status, TraceContextExt, TraceFlags, TraceId, TraceState};
use tracing::{Span, info_span};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use uuid::Uuid;

const LOG_TARGET: &str = "queen_jobs::trace_context";

const PARENT: &str = "traceparent";
const STATE: &str = "tracestate";
const NEW_TRACE: &str = "x-new-trace";
/// Stored jobs can have this value in place of `true`.
const BY_DEFAULTS: &str = "by-defaults";

/// Has no effect, because each job for later begins a new trace (feature `opentelemetry`).
pub fn link_delayed_jobs() {}

/// Begins the span of an enqueue, and adds it to the headers of the job, unless the caller has set `traceparent`.
pub(crate) fn begin_enqueue(job_type: &str, push: &mut Push) -> Span {
    let Push { queue, headers, delay, deliver_at, .. } = push;
    let span = create_span(job_type, queue, headers);
    if delay.or(*deliver_at).is_some_and(|time| time > 0.0) && headers.contains_key(PARENT) {
        headers.entry(NEW_TRACE.to_owned()).or_insert(true.into());
    }
    span
}

fn create_span(job_type: &str, queue: &str, headers: &mut Headers) -> Span {
    let span = info_span!(target: LOG_TARGET, "enqueue", otel.name = format!("create {queue}"), otel.kind = "producer");
    let own = span.context().span().span_context().clone();
    if !own.is_valid() {
        // The program records no spans of `tracing`, or not this one.
        add_to(headers, Context::current().span().span_context());
        return Span::none();
    }
    describe(&span, "create", job_type, queue);
    add_to(headers, &own);
    span
}

pub(crate) fn end_enqueue(span: &Span, result: Result<&Uuid, &Error>) {
    match result {
        _ if span.is_none() => {}
        Ok(id) => span.set_attribute("messaging.message.id", id.to_string()),
        Err(error) => fail(span, error.refusal().unwrap_or_else(|| "_OTHER".to_owned())),
    }
}

/// Lets the span of an attempt continue the producer's trace. Later attempts only link to it, so that a job that is
/// retried tomorrow does not extend the trace of today's request. A batch links to the trace of each event.
pub(crate) fn begin_attempt(span: &Span, job: &Envelope, group: &str, message: &Delivered) {
    let batch = message.key.batch();
    let headers = message.headers.as_ref().filter(|_| batch.is_empty());
    let producer = headers.and_then(parse);
    let is_new =
        headers.and_then(|headers| headers.get(NEW_TRACE)).is_some_and(|wish| *wish == true || *wish == BY_DEFAULTS);
    let parent = producer.clone().filter(|_| !is_new && job.attempt == 1 && job.deferrals == 0);
    // Fails if the program does not record traces.
    if span.set_parent(parent.map_or_else(Context::new, |one| Context::new().with_remote_span_context(one))).is_err() {
        return;
    }
    for producer in producer.into_iter().chain(batch.iter().filter_map(|event| parse(&event.headers))) {
        span.add_link(producer);
    }
    describe(span, "process", &job.job_type, &job.queue);
    span.set_attribute("messaging.message.id", job.job_id.to_string());
    if !batch.is_empty() {
        span.set_attribute("messaging.batch.message_count", batch.len() as i64);
    }
    span.set_attribute("messaging.consumer.group.name", group.to_owned());
    span.set_attribute("queen.job.attempt", i64::from(job.attempt));
}

pub(crate) fn end_attempt(span: &Span, settlement: &Settlement) {
    match settlement {
        Settlement::Retried { .. } | Settlement::Split { .. } | Settlement::BatchRepeated { .. } => {
            fail(span, "retryable".to_owned())
        }
        Settlement::Dead(death) => fail(span, death.code.to_owned()),
        _ => {}
    }
}

pub(crate) fn is_span_recorded() -> bool {
    Span::current().context().span().is_recording()
}

fn describe(span: &Span, operation: &'static str, job_type: &str, queue: &str) {
    span.set_attribute("messaging.system", "queen");
    span.set_attribute("messaging.destination.name", queue.to_owned());
    span.set_attribute("messaging.operation.name", operation);
    span.set_attribute("messaging.operation.type", operation);
    span.set_attribute("queen.job.name", job_type.to_owned());
}

fn fail(span: &Span, kind: String) {
    span.set_attribute("error.type", kind);
    span.set_status(Status::error(""));
}

fn add_to(headers: &mut Headers, span: &SpanContext) {
    if span.is_valid() && !headers.contains_key(PARENT) {
        let value = format!("00-{}-{}-{:02x}", span.trace_id(), span.span_id(), span.trace_flags().to_u8());
        headers.insert(PARENT.to_owned(), value.into());
        let state = span.trace_state().header();
        if !state.is_empty() {
            headers.entry(STATE.to_owned()).or_insert(state.into());
        }
    }
}

fn parse(headers: &Headers) -> Option<SpanContext> {
    let parent = headers.get(PARENT)?.as_str()?;
    if !parent.split('-').take(4).map(str::len).eq([2, 32, 16, 2]) {
        return None;
    }
    let mut parts = parent.split('-').skip(1);
    let trace = TraceId::from_hex(parts.next()?).ok()?;
    let span = SpanId::from_hex(parts.next()?).ok()?;
    let flags = TraceFlags::new(u8::from_str_radix(parts.next()?, 16).ok()?);
    // An invalid state does not end the trace.
    let state = headers.get(STATE).and_then(|state| state.as_str()?.parse().ok()).unwrap_or(TraceState::NONE);
    Some(SpanContext::new(trace, span, flags, true, state)).filter(SpanContext::is_valid)
}
