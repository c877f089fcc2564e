// Stores, cancels and finds jobs on a connection of the library's user.

import { createHash } from "node:crypto";
import { type Database, fetchText, fetchTexts, type Query, queryOf } from "./database.js";
import { type Duration, isObject, isUuid, knownOptions, oneOf, optional, seconds, text, time } from "./input.js";
import type { AnyJob } from "./job.js";
import { encode } from "./json.js";

export type Priority = "urgent" | "normal" | "low";
export type JobState = "scheduled" | "waiting" | "running" | "done" | "dead" | "unknown";
export type Cancelled = "cancelled" | "running" | "done" | "unknown";

export interface EnqueueOptions {
  /** Run the job after this time. */
  delay?: Duration | undefined;
  /** Run the job at this time. */
  at?: Date | undefined;
  /** The partition, for example that of a customer. An ordered worker runs its jobs one after the other. */
  key?: string | undefined;
  /** Urgent jobs start before all others, and low ones only if no other can. Not with `key`. */
  priority?: Priority | undefined;
  /**
   * Store no job while one with the same text, `key` and `priority` waits or runs, and return the id of that one. With
   * `delay` or `at`, replace the scheduled job instead.
   */
  unique?: string | undefined;
  /** With `"started"`, another job can wait while a unique one runs. */
  uniqueUntil?: "settled" | "started" | undefined;
  /**
   * Store the job only if the queue has had none with this id and `key` in the last hour (queue option
   * `dedupWindowSeconds`). So a program can enqueue again after a lost connection.
   */
  transactionId?: string | undefined;
  /** After this time, the job becomes a dead letter instead of starting. */
  deadline?: Date | undefined;
  /** An id that connects the job with other work. The library does not interpret it. */
  correlationId?: string | undefined;
  /** A JSON object that the function finds in its context. */
  headers?: Record<string, unknown> | undefined;
}

const OPTIONS = [
  ...(["delay", "at", "key", "priority", "unique", "uniqueUntil"] as const),
  ...(["transactionId", "deadline", "correlationId", "headers"] as const),
];

/** The keys of an item of `queen.push_items`, without its queue and payload. */
export interface PushArguments {
  partition: string;
  transactionId?: string | undefined;
  /** This is JSON already. */
  headers?: string | undefined;
  delaySeconds?: number | undefined;
  deliverAt?: string | undefined;
  timerKey?: string | undefined;
  uniqueUntil?: string | undefined;
}

const PUSH = "SELECT message_id::text AS result FROM queen.push_items($1::text)";

const DEFAULT_PARTITION = "Default";
const PARTITION_OF_PRIORITY = { urgent: "__URGENT__", normal: DEFAULT_PARTITION, low: "__LOW__" };
const MAX_TIMER_KEY_BYTES = 512;

/** Where jobs go: a database, or the recorder of a test. */
export interface Store {
  push(job: AnyJob, bodies: string[], named: PushArguments, options: EnqueueOptions): Promise<string[]>;
  cancel(job: AnyJob, id: string, group: string | undefined): Promise<Cancelled>;
  state(job: AnyJob, id: string, group: string | undefined): Promise<JobState>;
}

/** The running calls of `capture`. They apply to the whole process, because a test's requests reach it by a socket. */
export const recorders: Store[] = [];

export function storeOf(database: Database): Store {
  const query = queryOf(database);
  return recorders.at(-1) ?? new DatabaseStore(query);
}

class DatabaseStore implements Store {
  constructor(private readonly query: Query) {}

  push(job: AnyJob, bodies: string[], { headers, ...named }: PushArguments): Promise<string[]> {
    const shared = JSON.stringify({ queue: job.queue, ...named }).slice(0, -1) + (headers ? `,"headers":${headers}` : "");
    const items = bodies.map((message) => `${shared},"payload":${message}}`);
    return fetchTexts(this.query, PUSH, [`[${items.join()}]`], bodies.length);
  }

  cancel(job: AnyJob, id: string, group: string | undefined): Promise<Cancelled> {
    return this.callWithId("cancel", job, id, group) as Promise<Cancelled>;
  }

  state(job: AnyJob, id: string, group: string | undefined): Promise<JobState> {
    return this.callWithId("job_state", job, id, group) as Promise<JobState>;
  }

  private callWithId(name: string, job: AnyJob, id: string, group: string | undefined): Promise<string> {
    const statement = `SELECT queen.${name}($1::text, $2::text::uuid, nullif($3::text, '')) AS result`;
    return fetchText(this.query, statement, [job.queue, id, group ?? ""]);
  }
}

export function jobId(value: unknown): string {
  if (isUuid(value)) return value;
  throw new TypeError("`id` must be the UUID that `enqueue` has returned");
}

export function priority(name: string, value: unknown): Priority {
  return oneOf(name, value, ["urgent", "normal", "low"]);
}

/** Returns the name of a scheduled unique job. Timers are unique in a queue, but jobs in a partition. */
export function timerKey(partition: string, unique: string): string {
  if (partition === DEFAULT_PARTITION) return unique;
  const key = JSON.stringify([partition, unique]);
  return Buffer.byteLength(key) <= MAX_TIMER_KEY_BYTES
    ? key
    : `sha256:${createHash("sha256").update(key).digest("hex")}`;
}

/** Returns the message of a job, whose payload is JSON already. */
export function body(job: AnyJob, payload: string, { correlationId }: EnqueueOptions): string {
  const id = optional("correlationId", correlationId, text);
  const correlation = id === undefined ? "" : `,"correlation_id":${JSON.stringify(id)}`;
  return `{"job_type":${JSON.stringify(job.name)},"payload":${payload}${correlation}}`;
}

export function pushArguments(job: AnyJob, options: EnqueueOptions): PushArguments {
  knownOptions("enqueue", options, OPTIONS);
  const named: PushArguments = {
    partition: partitionOf(job, options),
    transactionId: optional("transactionId", options.transactionId, text),
    headers: headersOf(options),
    delaySeconds: optional("delay", options.delay, seconds),
    deliverAt: optional("at", options.at, time),
  };
  const hasDelay = named.delaySeconds !== undefined;
  if (hasDelay && named.deliverAt) throw new TypeError("a job can have only one of `delay` and `at`");
  const unique = optional("unique", options.unique, text);
  const until = oneOf("uniqueUntil", options.uniqueUntil ?? "settled", ["settled", "started"]);
  if (unique === undefined) {
    if (options.uniqueUntil) throw new TypeError("`uniqueUntil` needs `unique`");
    return named;
  }
  if (hasDelay || named.deliverAt) return { ...named, timerKey: timerKey(named.partition, unique) };
  if (named.transactionId)
    throw new TypeError("`unique` and `transactionId` can be combined only with `delay` or `at`");
  return { ...named, transactionId: unique, uniqueUntil: until };
}

function partitionOf(job: AnyJob, options: EnqueueOptions): string {
  const chosen = optional("priority", options.priority, priority) ?? job.priority;
  const key = optional("key", options.key, text);
  if (key !== undefined && chosen !== "normal") {
    throw new TypeError(`a job with a \`key\` cannot have the priority "${chosen}", only "normal"`);
  }
  return key ?? PARTITION_OF_PRIORITY[chosen];
}

function headersOf({ headers, deadline }: EnqueueOptions): string | undefined {
  if (headers !== undefined && !isObject(headers)) throw new TypeError("`headers` must be an object");
  const own = optional("headers", headers, encode);
  return deadline === undefined ? own : JSON.stringify({ ...headers, "x-deadline": time("deadline", deadline) });
}
