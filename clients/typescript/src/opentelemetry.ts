// Carries a trace from `enqueue` to the job, by OpenTelemetry's conventions for messaging. The headers are those of W3C
// Trace Context, whatever propagator the program has, because workers in other languages read them.

import {
  type Attributes,
  context as contexts,
  createContextKey,
  createTraceState,
  isSpanContextValid,
  type Span,
  type SpanContext,
  SpanKind,
  SpanStatusCode,
  trace,
} from "@opentelemetry/api";
import type { RunningBatch } from "./context.js";
import type { AttemptContext, EndedAttempt, NewJob, Sending } from "./hooks.js";
import { afterAttempt, aroundAttempt, beforeEnqueue, integrate, ownStatements, sendings } from "./hooks.js";

/** Later versions may have more fields. */
const TRACEPARENT = /^(?!ff|00.{53}-)[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})(?:-|$)/;

const NEW_TRACE_HEADER = "x-new-trace";
/** The values of that header that ask for a new trace. Stored jobs of the libraries up to 0.8.0 have the second. */
const NEW_TRACE_VALUES: readonly unknown[] = [true, "by-defaults"];

/** The key of the SDK's `suppressTracing`. */
const SUPPRESS_TRACING = createContextKey("OpenTelemetry SDK Context Key SUPPRESS_TRACING");

export interface OpenTelemetryOptions {
  /** A job that this process enqueues for later begins a new trace, which links to its producer. Default: true. */
  linkDelayedJobs?: boolean | undefined;
}

const spans = new WeakMap<AttemptContext, Span>();
const tracer = () => trace.getTracer("queen-jobs");

/**
 * Records a span for each job that the process enqueues, and for each attempt. The program sets up the SDK. Returns a
 * function that turns this off.
 */
export function enableOpenTelemetry(options: OpenTelemetryOptions = {}): () => void {
  const wrap = <T>(run: () => T) => contexts.with(contexts.active().setValue(SUPPRESS_TRACING, true), run);
  ownStatements.wrap = wrap;
  return integrate("opentelemetry", [
    () => {
      if (ownStatements.wrap === wrap) ownStatements.wrap = undefined;
    },
    beforeEnqueue((job) => recordCreation(job, options)),
    aroundAttempt((context, run) => contexts.with(trace.setSpan(contexts.active(), startAttempt(context)), run)),
    afterAttempt((attempt) => endAttempt(attempt)),
  ]);
}

function attributesOf(operation: string, { queue, name }: NewJob | AttemptContext): Attributes {
  return {
    "messaging.system": "queen",
    "messaging.destination.name": queue,
    "messaging.operation.name": operation,
    "messaging.operation.type": operation,
    "queen.job.name": name,
  };
}

function recordCreation(job: NewJob, { linkDelayedJobs = true }: OpenTelemetryOptions): void {
  const options = { kind: SpanKind.PRODUCER, attributes: attributesOf("create", job) };
  const span = tracer().startSpan(`create ${job.queue}`, options);
  const sending = sendings.get(job) as Sending;
  sending.onEnd = (id, error) => {
    if (id) span.setAttribute("messaging.message.id", id);
    else fail(span, error);
    span.end();
  };
  addContext(job, span.spanContext());
  if (sending.isDelayed && linkDelayedJobs && job.headers.traceparent) job.headers[NEW_TRACE_HEADER] ??= true;
}

function addContext(job: NewJob, created: SpanContext): void {
  if (job.headers.traceparent !== undefined || !isSpanContextValid(created)) return;
  job.headers.traceparent = `00-${created.traceId}-${created.spanId}-${created.traceFlags.toString(16).padStart(2, "0")}`;
  const state = created.traceState?.serialize();
  if (state) job.headers.tracestate ??= state;
}

function producerOf({ traceparent, tracestate }: AttemptContext["headers"]): SpanContext | undefined {
  const [, traceId = "", spanId = "", flags = ""] =
    (typeof traceparent === "string" && TRACEPARENT.exec(traceparent)) || [];
  const producer: SpanContext = { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true };
  if (typeof tracestate === "string") producer.traceState = createTraceState(tracestate);
  return isSpanContextValid(producer) ? producer : undefined;
}

/** Later attempts only link to the producer, so that a retry tomorrow does not extend the trace of today's request. */
function startAttempt(context: AttemptContext): Span {
  const { batch }: Partial<RunningBatch> = context;
  const producers = (batch ?? [context]).flatMap(({ headers }) => producerOf(headers) ?? []);
  const isNew = NEW_TRACE_VALUES.includes(context.headers[NEW_TRACE_HEADER]);
  // A batch belongs to no single trace.
  const parent = context.attempt === 1 && context.deferrals === 0 && !isNew && !batch ? producers[0] : undefined;
  const attributes = {
    ...attributesOf("process", context),
    ...(batch ? { "messaging.batch.message_count": batch.length } : { "messaging.message.id": context.id }),
    "messaging.consumer.group.name": context.group,
    "queen.job.attempt": context.attempt,
  };
  const span = tracer().startSpan(
    `process ${context.queue}`,
    { kind: SpanKind.CONSUMER, attributes, links: producers.map((one) => ({ context: one })), root: !parent },
    parent ? trace.setSpanContext(contexts.active(), parent) : contexts.active(),
  );
  spans.set(context, span);
  return span;
}

/** The text of an error can quote the payload, so the span gets only its type. */
function fail(span: Span, error: unknown): void {
  span.setAttribute("error.type", error instanceof Error ? error.name : "_OTHER");
  span.setStatus({ code: SpanStatusCode.ERROR });
}

function endAttempt({ context, outcome, error }: EndedAttempt): void {
  const span = spans.get(context);
  if (!span) return;
  if (outcome === "retry" || outcome === "dead") fail(span, error);
  span.end();
}
