import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { context as contexts, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import { Deferred, job, publish, Subscriber } from "queen-jobs";
import { enableOpenTelemetry } from "queen-jobs/opentelemetry";
import { capture } from "queen-jobs/testing";
import { column, newQueue, pool, settled, subscribeUntil, withWorker } from "./support.js";

const exporter = new InMemorySpanExporter();
// No propagator is registered, because the headers must not depend on the program's.
contexts.setGlobalContextManager(new AsyncLocalStorageContextManager());
trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }));
enableOpenTelemetry();
const disable = enableOpenTelemetry();
beforeEach(() => exporter.reset());

const spans = (name: string) => exporter.getFinishedSpans().filter((span) => span.name === name);

test("the span of a batch has a link for each event, their count, and no parent", async () => {
  const queue = newQueue();
  for (let n = 0; n < 3; n++) await publish(pool, queue, { type: "Viewed" });
  const subscriber = new Subscriber({ queue, group: "search" }).onBatch({ type: "Viewed", size: 9 }, () => {});
  await subscribeUntil(subscriber, () => spans(`process ${queue}`).length);
  const [{ links, attributes, parentSpanContext } = assert.fail()] = spans(`process ${queue}`);
  assert.deepEqual(
    [links.map(({ context }) => context.spanId), attributes["messaging.batch.message_count"], parentSpanContext],
    [spans(`create ${queue}`).map((span) => span.spanContext().spanId), 3, undefined],
  );
});

test("the first attempt continues the trace of the request, and later ones link to it", async () => {
  const active: unknown[] = [];
  const options = { queue: newQueue(), name: "task", retry: { firstPause: "1ms" } } as const;
  const task = job(options, async (secret: string, { attempt, deferrals }) => {
    await new Promise(setImmediate);
    active.push(trace.getActiveSpan()?.spanContext().spanId);
    if (deferrals === 0) throw new Deferred("not yet", { delay: "1ms" });
    if (attempt === 1) throw new RangeError(secret);
  });
  const [request, id] = await trace
    .getTracer("test")
    .startActiveSpan("request", async (span) => [span.spanContext(), await task.enqueue(pool, "sesame")] as const);
  await withWorker({ jobs: [task] }, () => settled(task.queue));

  const [created = assert.fail(), ...others] = spans(`create ${task.queue}`);
  const common = { "messaging.system": "queen", "messaging.destination.name": task.queue, "queen.job.name": "task" };
  const operation = (name: string) => ({
    ...common,
    "messaging.operation.name": name,
    "messaging.operation.type": name,
  });
  assert.deepEqual(
    [created.kind, created.parentSpanContext?.spanId, created.attributes, others],
    [SpanKind.PRODUCER, request.spanId, { ...operation("create"), "messaging.message.id": id }, []],
  );
  const attempts = spans(`process ${task.queue}`);
  const producer = created.spanContext().spanId;
  assert.deepEqual(
    attempts.map((span) => [
      span.spanContext().traceId === request.traceId,
      span.parentSpanContext?.spanId,
      span.status,
    ]),
    [
      [true, producer, { code: SpanStatusCode.UNSET }],
      [false, undefined, { code: SpanStatusCode.ERROR }],
      [false, undefined, { code: SpanStatusCode.UNSET }],
    ],
  );
  for (const [index, span] of attempts.entries()) {
    const links = span.links.map(({ context }) => context.spanId);
    assert.deepEqual(
      [span.kind, span.spanContext().spanId, links, span.events],
      [SpanKind.CONSUMER, active[index], [producer], []],
    );
    assert.deepEqual(span.attributes, {
      ...operation("process"),
      ...{ "messaging.message.id": id, "messaging.consumer.group.name": "__QUEUE_MODE__" },
      "queen.job.attempt": index === 2 ? 2 : 1,
      ...(index === 1 && { "error.type": "RangeError" }),
    });
  }
});

test("the caller's traceparent stays, its state goes on, and a malformed one is ignored", async () => {
  const [traceId, spanId] = ["a".repeat(32), "b".repeat(16)];
  const valid = `00-${traceId}-${spanId}-01`;
  const next = job({ queue: newQueue(), name: "next" });
  const task = job({ queue: newQueue(), name: "task" }, () => next.enqueue(pool));
  const malformed = [
    7,
    "",
    `${valid}-more`,
    `ff${valid.slice(2)}`,
    `00-${"0".repeat(32)}-${spanId}-01`,
    valid.toUpperCase(),
  ];
  for (const traceparent of [valid, ...malformed]) {
    await task.enqueue(pool, undefined, { headers: { traceparent, tracestate: "shop=1" } });
  }
  await withWorker({ jobs: [task], concurrency: 1 }, () => settled(task.queue));
  assert.deepEqual(
    spans(`process ${task.queue}`).map((span) => [span.parentSpanContext?.spanId, span.links.length]),
    [[spanId, 1], ...malformed.map(() => [undefined, 0])],
  );
  const traceparent = `00-${traceId}-${spans(`create ${next.queue}`)[0]?.spanContext().spanId}-01`;
  assert.deepEqual(await column("SELECT headers FROM queen.pop($1, batch => 1)", next.queue), [
    { traceparent, tracestate: "shop=1" },
  ]);
});

test("once it is turned off, a job has no span and no header", async () => {
  disable();
  const task = job({ queue: newQueue(), name: "task" });
  await task.enqueue(pool);
  assert.deepEqual(
    [await column("SELECT headers FROM queen.pop($1)", task.queue), exporter.getFinishedSpans()],
    [[null], []],
  );
});

test("a job for later asks for a new trace, unless `linkDelayedJobs` is false", async () => {
  for (const linkDelayedJobs of [undefined, false]) {
    const turnOff = enableOpenTelemetry({ linkDelayedJobs });
    const task = job({ queue: newQueue(), name: "task" });
    const jobs = await capture(() => task.enqueue(pool, undefined, { delay: "1h" }));
    turnOff();
    assert.equal(jobs.of(task)[0]?.options.headers?.["x-new-trace"], linkDelayedJobs === false ? undefined : true);
  }
});
