// Tests without a worker.

import { randomUUID } from "node:crypto";
import { Attempt, Control } from "./context.js";
import { type EnqueueOptions, recorders, type Store } from "./enqueue.js";
import type { FlowCounts } from "./flow-state.js";
import { count, isObject, knownOptions } from "./input.js";
import { type AnyJob, encodePayload, type Job } from "./job.js";
import { ALL_TYPES, type Envelope } from "./message.js";
import { type CapturedEvent, type Entry, isPending, Recorder } from "./recorder.js";
import { type JobResult, resultOf } from "./result.js";
import { returnedOf } from "./returned.js";
import { validate } from "./schema.js";
import type { Subscriber } from "./subscriber.js";
import { DEFAULT_PARTITION } from "./unique.js";

export type { CapturedEvent };

/** A job that `capture` has kept from the database. */
export interface Captured<Input = unknown> {
  readonly id: string;
  readonly name: string;
  readonly payload: Input;
  /** Its `headers` include those of the hooks. */
  readonly options: EnqueueOptions;
}

export interface CapturedJobs {
  /** Returns the jobs of a type that have neither run nor been cancelled. */
  of<Input, Output>(job: Job<Input, Output>): Captured<Input>[];
  /**
   * Runs each job once, in the order of `enqueue` and whatever its delay, including those that the functions enqueue.
   * The last job of a sealed flow runs after its members.
   * Throws what a function throws. Pass the results of `handle` for jobs that were enqueued without a function.
   */
  run(...handled: AnyJob[]): Promise<void>;
  /** Returns the result and the progress of a job. Times and errors are not recorded. */
  result<Input, Output, Result>(job: Job<Input, Output, Result>, id: string): JobResult<Result>;
}

/**
 * Records the jobs and `events` of the process while `action` runs, instead of storing them. A rollback does not remove
 * them. Tests that use it cannot run concurrently in one process.
 */
export async function capture(action: () => unknown): Promise<CapturedJobs & { events: readonly CapturedEvent[] }> {
  const store = new Recorder();
  await recording(store, action);
  return {
    events: store.events,
    of: <Input, Output>({ name, queue }: Job<Input, Output>) =>
      store.entries
        .filter((entry) => isPending(entry) && entry.job.name === name && entry.job.queue === queue)
        .map(({ id, payload, options }) => ({ id, name, payload: payload as Input, options })),
    run: (...handled) =>
      recording(store, async () => {
        for (const entry of store.ready()) await runEntry(entry, store.headersOf(entry), handled);
      }),
    result: (job, id) => resultOf(store.resultRow(job, id)),
  };
}

async function runEntry(entry: Entry, headers: Record<string, unknown>, handled: AnyJob[]): Promise<void> {
  const { id, payload, options, row } = entry;
  const job = handled.find(({ name }) => name === entry.job.name) ?? entry.job;
  const control = new Control();
  control.keepsResult = job.keepResult;
  control.onProgress = (json) => {
    row.progressJson = json;
  };
  entry.state = "running";
  try {
    const value = await call(job, { id, payload, attempt: 1, correlationId: options.correlationId, headers }, control);
    entry.state = "done";
    if (!job.keepResult) return;
    const returned = control.returned ?? returnedOf(value);
    if ("jobResult" in returned) row.valueJson = JSON.stringify(returned.jobResult);
    else row.resultError = returned.jobResultError;
  } catch (error) {
    entry.state = "waiting";
    throw error;
  }
}

/**
 * Calls the function of a job as a worker would, with a payload that has been JSON and has passed the schema. Returns or
 * throws what the function does. In its context, `complete` does nothing, and `firstTime` is true.
 */
export async function runJob<Input, Output, Result = unknown>(
  job: Job<Input, Output, Result>,
  payload: NoInfer<Input>,
  options: { attempt?: number; headers?: Record<string, unknown>; flowId?: string; flowCounts?: FlowCounts } = {},
): Promise<Result> {
  knownOptions("runJob", options, ["attempt", "headers", "flowId", "flowCounts"]);
  const { attempt = 1, headers, flowId, flowCounts } = options;
  return call(job, {
    id: randomUUID(),
    payload,
    attempt: count("attempt", attempt),
    correlationId: undefined,
    headers: {
      ...headers,
      ...(flowId && { "x-queen-flow": flowId }),
      ...(flowCounts && { "x-queen-flow-counts": flowCounts }),
    },
  }) as Promise<Result>;
}

/** Calls a subscriber's handler for an event, as `runJob` does. Returns false if the event is passed. */
export async function deliver(
  subscriber: Subscriber,
  event: object,
  options: { key?: string; headers?: Record<string, unknown> } = {},
): Promise<boolean> {
  knownOptions("deliver", options, ["key", "headers"]);
  const { jobs, declared } = subscriber;
  const { key = DEFAULT_PARTITION, headers = {} } = options;
  // These are the places where the broker looks.
  const at = (...path: string[]) => path.reduce<unknown>((one, name) => (isObject(one) ? one[name] : undefined), event);
  const usual = [headers["ce-type"], headers.ce_type, at("type"), at("job_type")];
  const places = declared.typeAt.length > 0 ? [at(...declared.typeAt)] : usual;
  const type = places.find((one): one is string => typeof one === "string" && one !== "");
  const job = jobs.get(type ?? ALL_TYPES) ?? jobs.get(ALL_TYPES);
  if (type && (!job || declared.ignore.includes(type))) return false;
  if (!job) throw new TypeError("the event has no type, so it would become a dead letter");
  const payload = declared.handlers.some(({ types, batch }) => batch && types.includes(job.name)) ? [event] : event;
  await call(job, {
    id: randomUUID(),
    name: type ?? ALL_TYPES,
    key,
    payload,
    attempt: 1,
    correlationId: undefined,
    headers,
  });
  return true;
}

async function call(
  job: AnyJob,
  given: Omit<Envelope, "name" | "deferrals" | "enqueuedAtMs"> & { name?: string },
  control = new Control(),
): Promise<unknown> {
  if (!job.handler) throw new TypeError(`the job \`${job.name}\` has no function; pass the result of its \`handle\``);
  const stored = JSON.parse(encodePayload(given.payload));
  const envelope = { name: job.name, ...given, deferrals: 0, enqueuedAtMs: Date.now() };
  const context = new Attempt(envelope, job.queue, job.retry.attempts, control);
  return job.handler(job.schema ? await validate(job.name, job.schema, stored) : stored, context);
}

async function recording(store: Store, action: () => unknown): Promise<void> {
  recorders.push(store);
  try {
    await action();
  } finally {
    recorders.splice(recorders.lastIndexOf(store), 1);
  }
}
