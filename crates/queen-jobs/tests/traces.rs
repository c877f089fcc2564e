//! The traces of producers go on in their jobs.

#![cfg(feature = "opentelemetry")]
#![allow(clippy::unwrap_used)]

use opentelemetry::trace::{
    SpanContext, SpanId, SpanKind, Status, TraceContextExt, TraceFlags, TraceId, TracerProvider,
};
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider, SpanData};
use queen_jobs::testing::Harness;
use queen_jobs::{
    Context, Job, JobError, Options, PublishOptions, Subscriber, Worker, enqueue, enqueue_with, publish_with,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tracing::Instrument;
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::layer::SubscriberExt;

#[derive(Serialize, Deserialize)]
struct Greet {}

impl Job for Greet {
    const NAME: &'static str = "greet";
    const QUEUE: &'static str = "greetings";
}

async fn fail_once(_: Greet, context: Context) -> Result<(), JobError> {
    if context.attempt() == 1 { Err(JobError::retryable("once")) } else { Ok(()) }
}

#[tokio::test(start_paused = true)]
async fn the_first_attempt_continues_the_trace_and_later_ones_link_to_it() {
    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
    let _guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));

    let h = Harness::start(Worker::new().handle(fail_once));
    let state = "rojo=00f067aa0ba902b7,congo=t61rcWkgMzE";
    let caller = SpanContext::new(TraceId::from(1), SpanId::from(2), TraceFlags::SAMPLED, true, state.parse().unwrap());
    let request = tracing::info_span!("request");
    request.set_parent(opentelemetry::Context::new().with_remote_span_context(caller)).unwrap();
    let id = enqueue(&h.backend, &Greet {}).instrument(request).await.unwrap();
    h.wait_for("the job", || h.backend.acked("greetings").len() == 1).await;

    let spans = exporter.get_finished_spans().unwrap();
    let ids = |span: &SpanData| (span.span_context.trace_id(), span.span_context.span_id());
    let named = |name: &str| spans.iter().filter(|span| span.name == name).collect::<Vec<_>>();
    let ([request], [create], [first, second]) =
        (&*named("request"), &*named("create greetings"), &*named("process greetings"))
    else {
        panic!("{spans:?}")
    };
    assert_eq!((create.span_context.trace_id(), create.parent_span_id), ids(request));
    assert_eq!((first.span_context.trace_id(), first.parent_span_id), ids(create));
    assert_eq!(second.parent_span_id, SpanId::INVALID);
    assert_ne!(second.span_context.trace_id(), request.span_context.trace_id());
    for attempt in [first, second] {
        let links = attempt.links.iter().map(|link| (link.span_context.trace_id(), link.span_context.span_id()));
        assert_eq!(Vec::from_iter(links), [ids(create)]);
    }
    assert_eq!(first.span_context.trace_state().header(), state);
    assert_eq!(second.links[0].span_context.trace_state().header(), state);

    let attribute = |span: &SpanData, name: &str| {
        span.attributes.iter().find(|one| one.key.as_str() == name).map(|one| one.value.to_string()).unwrap_or_default()
    };
    for (span, kind, operation) in [(create, SpanKind::Producer, "create"), (second, SpanKind::Consumer, "process")] {
        let names = ["system", "destination.name", "operation.name", "operation.type", "message.id"];
        let values = names.map(|name| attribute(span, &format!("messaging.{name}")));
        assert_eq!(values, ["queen", "greetings", operation, operation, &id.to_string()]);
        assert_eq!(
            (&span.span_kind, &span.status, &*attribute(span, "queen.job.name")),
            (&kind, &Status::Unset, "greet")
        );
    }
    let names = ["messaging.consumer.group.name", "queen.job.attempt", "error.type"];
    assert_eq!(names.map(|name| attribute(first, name)), ["__QUEUE_MODE__", "1", "retryable"]);
    assert!(matches!(first.status, Status::Error { .. }));
}

#[tokio::test(start_paused = true)]
async fn a_batch_links_to_each_event_and_has_no_parent() {
    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
    let _guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));

    let h = Harness::start(Subscriber::new("shop", "g").on_batch("*", 9, async |_: Vec<Greet>| Ok(())).worker());
    let traces = [1, 2, 3].map(TraceId::from);
    for trace in traces {
        let options = PublishOptions::default().header("traceparent", format!("00-{trace}-{}-01", SpanId::from(9)));
        publish_with(&h.backend, "shop", &Greet {}, options).await.unwrap();
    }
    h.wait_for("the batch", || h.backend.acked("shop").len() == 3).await;

    let batch = exporter.get_finished_spans().unwrap().into_iter().find(|span| span.name == "process shop").unwrap();
    assert_eq!(batch.parent_span_id, SpanId::INVALID);
    assert_eq!(Vec::from_iter(batch.links.iter().map(|link| link.span_context.trace_id())), traces);
    assert!(batch.attributes.contains(&opentelemetry::KeyValue::new("messaging.batch.message_count", 3)));
}

#[tokio::test(start_paused = true)]
async fn a_job_for_later_begins_a_new_trace_also_with_the_stored_header_by_defaults() {
    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
    let _guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));

    let h = Harness::start(Worker::new().handle(async |_: Greet| Ok(())));
    let later = Options::default().after(Duration::from_secs(1));
    for options in [later, Options::default().header("x-new-trace", "by-defaults")] {
        enqueue_with(&h.backend, &Greet {}, options).await.unwrap();
    }
    h.wait_for("the jobs", || h.backend.acked("greetings").len() == 2).await;

    let spans = exporter.get_finished_spans().unwrap();
    let attempts = spans.iter().filter(|span| span.name == "process greetings");
    assert_eq!(Vec::from_iter(attempts.map(|span| (span.parent_span_id, span.links.len()))), [(SpanId::INVALID, 1); 2]);
}

#[test]
fn a_statement_for_another_driver_carries_the_trace() {
    let layer = tracing_opentelemetry::layer().with_tracer(SdkTracerProvider::builder().build().tracer("test"));
    let _guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));
    let request = tracing::info_span!("request").entered();
    let statement = queen_jobs::PushStatement::job(&Greet {}, Default::default()).unwrap();
    let trace = request.context().span().span_context().trace_id();
    assert!(statement.parameter.contains(&format!(r#""traceparent":"00-{trace}-"#)), "{statement:?}");
}
