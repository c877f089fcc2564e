// Job types: their names, their payloads and their functions.

import type { Duration } from "./common/input.js";
import { isPlainFunction, knownOptions, oneOf, optional, seconds, text } from "./common/input.js";
import { type Limit, readLimits } from "./common/limits.js";
import { shareClass } from "./common/shared.js";
import type { Context, JobContext, RunningJob } from "./context.js";
import type { Database } from "./drivers/database.js";
import type { Batch, Cancelled, EnqueueOptions, Priority, Store } from "./producer/enqueue.js";
import { body, jobId, partitionOf, priority, pushArguments, storeOf, withHooks } from "./producer/enqueue.js";
import type { FlowOptions } from "./producer/flow.js";
import { type JobResult, type JobState, resultOf, untilEnded } from "./producer/result.js";
import { Retry, type RetryOptions } from "./retry.js";
import { checkPayload } from "./values/arguments.js";
import { encodePayload } from "./values/encode.js";
import { type Key, keyText } from "./values/keys.js";
import { type Schema, standardSchema } from "./values/schema.js";

const DEFAULT_TIMEOUT: Duration = "1h";

/** The function of a job. */
export type JobHandler<Payload, Result = unknown> = (
  payload: Payload,
  context: RunningJob,
) => Result | PromiseLike<Result>;

/** A `JobHandler` that needs only a `JobContext`. */
export type JobFunction<Payload, Result = unknown> = (
  payload: Payload,
  context: JobContext,
) => Result | PromiseLike<Result>;

/** A `JobFunction` that needs only a `Context`. */
export type Handler<Payload> = (payload: Payload, context: Context) => unknown;

export interface JobOptions {
  queue: string;
  /** It is stored with each job, so keep it while jobs with it may wait. */
  name: string;
  /** Default: 13 attempts in about an hour. */
  retry?: RetryOptions | undefined;
  /** After this time, the context's `signal` aborts, and the attempt has failed. `null` means no limit. Default: an hour. */
  timeout?: Duration | null | undefined;
  /** The default for `enqueue`. */
  priority?: Priority | undefined;
  /**
   * At most `limit` jobs of the whole queue start in any period `per`, over all workers of a group. A worker stores it
   * with the queue, where it stays until a `limit` of 0 removes it. That needs the permission `declare`, or `Worker.declare`.
   */
  rate?: { limit: number; per: Duration } | undefined;
  /** Like `rate`, for each key of the queue. Jobs without a key have no such limit. */
  keyRate?: { limit: number; per: Duration } | undefined;
  /**
   * At most so many jobs of each key run concurrently, over all workers. Those without a key share one such limit. It is
   * stored like `rate`. An ordered worker refuses it.
   */
  keyConcurrency?: number | undefined;
  /**
   * Stores what the function returns when the job is completed, for `result` and `wait`. If it is no plain JSON of at most
   * 65,536 bytes, the job is done all the same, and its reader gets the error.
   */
  keepResult?: boolean | undefined;
}

export interface CronOptions extends Pick<EnqueueOptions, "key" | "priority" | "headers"> {
  /** The name of the schedule in its queue. By default, that of the job. */
  name?: string | undefined;
  /** Skips the times at which the last run still waits or runs. */
  skipIfUnfinished?: boolean | undefined;
}

export interface GroupOption {
  /** The consumer group of the workers, if they have one. */
  group?: string | undefined;
}

export interface WaitOptions extends GroupOption {
  /** Default: 30 s. */
  timeout?: Duration | undefined;
  /** Ends the wait with its reason, before the next statement. */
  signal?: AbortSignal | undefined;
}

// biome-ignore lint/suspicious/noExplicitAny: a payload is both argument and result, so no other type covers all jobs.
export type AnyJob = Job<any, any, any>;

/** A job that runs at fixed times while a worker has it in `cron`. */
export class Schedule {
  constructor(
    readonly job: AnyJob,
    readonly name: string,
    readonly expression: string,
    /** @hidden */ readonly body: string,
    /** @hidden */ readonly partition: string,
    /** @hidden */ readonly headers: string | undefined,
  ) {}
}

type ManyOptions<Input> = Omit<EnqueueOptions, "key" | "uniquePerJob" | "uniqueUntil" | "transactionId"> & {
  key?: Key | ((payload: Input, index: number) => Key) | undefined;
};

/** A job type. `enqueue` takes an `Input`, and the function gets the `Output` that the schema makes of it. */
export class Job<Input, Output = Input, Result = unknown> {
  readonly queue: string;
  readonly name: string;
  /** @hidden */ readonly retry: Retry;
  /** @hidden */ readonly timeoutSeconds: number | undefined;
  readonly priority: Priority;
  /** @hidden */ readonly limits: readonly Limit[];
  readonly schema: Schema<Input, Output> | undefined;
  readonly keepResult: boolean;
  readonly handler?: Handler<Output> | undefined;
  /** @internal A private member would keep the types of the two builds apart. */
  readonly options: JobOptions;

  constructor(
    options: JobOptions & { schema?: Schema<Input, Output> | undefined },
    handler?: JobHandler<Output, Result> | undefined,
  ) {
    const names = ["queue", "name", "schema", "retry", "timeout", "priority", "rate", "keyRate", "keyConcurrency", "keepResult"] as const;
    knownOptions("a job", options, names);
    this.handler = handler as Handler<Output> | undefined;
    this.keepResult = oneOf("keepResult", options.keepResult ?? false, [true, false]);
    this.options = { ...options };
    this.queue = text("queue", options.queue);
    this.name = text("name", options.name);
    this.retry = new Retry(options.retry ?? {});
    this.timeoutSeconds = options.timeout === null ? undefined : seconds("timeout", options.timeout ?? DEFAULT_TIMEOUT);
    if (this.timeoutSeconds === 0) throw new TypeError("`timeout` must be more than 0, or null for no limit");
    this.priority = optional("priority", options.priority, priority) ?? "normal";
    this.limits = readLimits(this.queue, options);
    this.schema = optional("schema", options.schema, standardSchema) as Schema<Input, Output> | undefined;
    if (handler !== undefined && !isPlainFunction(handler)) {
      throw new TypeError(`the job \`${this.name}\` needs a function that is no generator`);
    }
  }

  /** Returns the same job with a function. So producers can import a job without the code that runs it. */
  handle(handler: JobHandler<Output, Result>): Job<Input, Output, Result> {
    return new Job<Input, Output, Result>(this.options, handler);
  }

  /** Enqueues a job, and returns its id. In a transaction, the job exists only if that commits. */
  async enqueue(database: Database, payload: Input, options: EnqueueOptions = {}): Promise<string> {
    return (await submit(this, database, [payload], options, push))[0] as string;
  }

  /**
   * Enqueues a job for each payload with one statement, and returns their ids in the same order. A function as `key`
   * gives each job its own.
   */
  async enqueueMany(database: Database, payloads: readonly Input[], options: ManyOptions<Input> = {}): Promise<string[]> {
    if (!Array.isArray(payloads)) throw new TypeError("`enqueueMany` needs an array of payloads");
    const { uniquePerJob, transactionId }: Omit<EnqueueOptions, "key"> = options ?? {};
    if (uniquePerJob !== undefined || transactionId !== undefined) {
      throw new TypeError("with `uniquePerJob` or `transactionId`, only one of the jobs would be stored; use `enqueue`");
    }
    if (typeof options?.key !== "function") return submit(this, database, payloads, options as EnqueueOptions, push);
    const { key: keyOf, ...rest } = options;
    const keys = payloads.map((payload, index) => keyText("key", keyOf(payload, index)));
    const ownKeys = keys.map((key) => partitionOf(this, { key, priority: rest.priority }));
    return submit(this, database, payloads, rest, (store, batch) => store.push({ ...batch, ownKeys }));
  }

  /**
   * Cancels a job when the transaction commits. Returns `cancelled` if it was waiting or a dead letter, which no replay
   * then runs. If it is `running`, its `signal` aborts when the worker next renews the lease.
   */
  async cancel(database: Database, id: string, options: GroupOption = {}): Promise<Cancelled> {
    return storeOf(database).cancel(this, jobId(id), groupOf("cancel", options));
  }

  /** Returns the state of a job. Between two attempts, it is `waiting`. A cancelled job is `unknown`. */
  async state(database: Database, id: string, options: GroupOption = {}): Promise<JobState> {
    return storeOf(database).state(this, jobId(id), groupOf("state", options));
  }

  /** Returns the outcome, the result and the progress of a job, as they are now. The type of the value is not checked. */
  async result(database: Database, id: string, options: GroupOption = {}): Promise<JobResult<Result>> {
    return resultOf(await storeOf(database).result(this, jobId(id), groupOf("result", options)));
  }

  /**
   * Waits until a job has ended or is unknown, so commit the job first. Throws a `WaitTimeoutError`. With a pool, it holds
   * no connection between its statements, which are at most 250 ms apart.
   */
  async wait(database: Database, id: string, options: WaitOptions = {}): Promise<JobResult<Result>> {
    knownOptions("wait", options, ["timeout", "signal", "group"]);
    const { timeout = "30s", signal, ...rest } = options;
    const store = storeOf(database);
    const read = () => store.result(this, jobId(id), groupOf("wait", rest));
    return resultOf(await untilEnded(read, seconds("timeout", timeout), signal));
  }

  /**
   * Opens a flow with this job as its last one, and returns the id of both. The job is enqueued once, when `sealFlow` has
   * been called and all members are completed. While one is a dead letter, the flow waits for its replay.
   */
  async openFlow(database: Database, payload: Input, options: FlowOptions = {}): Promise<string> {
    knownOptions("openFlow", options, [
      "name",
      "group",
      "keepMembers",
      "stopOnFailure",
      "flow",
      "key",
      "priority",
      "deadline",
      "correlationId",
      "headers",
    ]);
    const { name = this.name, group, keepMembers = false, stopOnFailure, ...rest } = options;
    const stopsOnFailure =
      stopOnFailure === undefined ? undefined : oneOf("stopOnFailure", stopOnFailure, [true, false]);
    const keepsMembers = oneOf("keepMembers", keepMembers, [true, false]) || stopsOnFailure === true;
    const open = (store: Store, last: Batch) =>
      store.openFlow(last, {
        name: text("name", name),
        group: optional("group", group, text),
        keepsMembers,
        stopsOnFailure,
      });
    return submit(this, database, [payload], rest, open);
  }

  /** Returns a schedule for a worker's `cron`. `expression` is like `"30 2 * * * Europe/Berlin"` or `"@daily"` (UTC). */
  cron(expression: string, payload: Input, options: CronOptions = {}): Schedule {
    knownOptions("cron", options, ["name", "key", "priority", "headers", "skipIfUnfinished"]);
    const { name = this.name, skipIfUnfinished = false, ...rest } = options;
    const { partition, headers: own } = pushArguments(this, rest);
    const skips = oneOf("skipIfUnfinished", skipIfUnfinished, [true, false]);
    const headers = skips ? JSON.stringify({ ...rest.headers, "x-skip-if-unfinished": true }) : own;
    const message = body(this, encodePayload(payload), {});
    return new Schedule(this, text("name", name), text("expression", expression), message, partition, headers);
  }
}

shareClass("Job", Job);
shareClass("Schedule", Schedule);

const push = (store: Store, batch: Batch) => store.push(batch);

/** Checks jobs, calls their hooks, and sends them. */
async function submit<Sent extends string | string[]>(
  job: AnyJob,
  database: Database,
  payloads: readonly unknown[],
  options: EnqueueOptions,
  send: (store: Store, batch: Batch) => Promise<Sent>,
): Promise<Sent> {
  const store = storeOf(database);
  const named = pushArguments(job, options);
  const given = [...payloads];
  const texts = given.map(encodePayload);
  if (job.schema) {
    for (const [index, json] of texts.entries()) {
      const output = checkPayload(job.name, job.schema, given[index], json);
      // If the caller does not await this call, any pause lets the transaction end before the statement is sent.
      if (output instanceof Promise) await output;
    }
  }
  const bodies = texts.map((json) => body(job, json, options));
  return withHooks({ job, bodies, named, options }, (batch) => send(store, batch));
}

function groupOf(what: string, options: GroupOption): string | undefined {
  knownOptions(what, options, ["group"]);
  return optional("group", options.group, text);
}

/** Defines a job type with a schema, whose results are stored. */
export function job<Input, Output, Result>(
  options: JobOptions & { schema: Schema<Input, Output>; keepResult: true },
  handler?: JobHandler<NoInfer<Output>, Result>,
): Job<Input, Output, Result>;
/** Defines a job type whose results are stored. */
export function job<Payload = void, Result = unknown>(
  options: JobOptions & { keepResult: true },
  handler?: JobHandler<Payload, Result>,
): Job<Payload, Payload, Result>;
/** Defines a job type. Its payloads are checked by the schema, both in `enqueue` and before the function runs. */
export function job<Input, Output>(
  options: JobOptions & { schema: Schema<Input, Output> },
  handler?: JobHandler<NoInfer<Output>>,
): Job<Input, Output>;
/** Defines a job type. Without a function, it can only be enqueued: see `handle`. */
export function job<Payload = void>(options: JobOptions, handler?: JobHandler<Payload>): Job<Payload>;
export function job(options: JobOptions, handler?: JobHandler<unknown>): Job<unknown> {
  return new Job(options, handler);
}
