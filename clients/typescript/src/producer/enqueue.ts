// Stores, cancels and finds jobs on a connection of the library's user.

import { type Duration, isObject, isUuid, knownOptions, oneOf, optional, seconds, text, time } from "../common/input.js";
import { shared } from "../common/shared.js";
import { type Database, fetchJson, fetchText, queryOf } from "../drivers/database.js";
import type { Query } from "../drivers/driver.js";
import { isPlainPool } from "../drivers/pg.js";
import { callBeforeEnqueue, hooks, type Sending, sendings } from "../hooks.js";
import { encode } from "../values/encode.js";
import { type Key, keyText, PARTITION_OF_PRIORITY } from "../values/keys.js";
import { pushGathered, pushItems } from "./gather.js";
import type { CancelledFlow, FlowRow, FlowSettings, JobState, MemberRow, ResultRow } from "./result.js";
import { READ_RESULT } from "./result.js";
import { isTransactionId, keyPerJob, timerKey } from "./unique.js";

export type Priority = "urgent" | "normal" | "low";
export type Cancelled = "cancelled" | "running" | "done" | "unknown";

export interface EnqueueOptions {
  /** Run the job after this time. */
  delay?: Duration | undefined;
  /** Run the job at this time. */
  at?: Date | undefined;
  /** The partition, for example that of a customer. Only an `ordered` worker runs its jobs one after the other. */
  key?: Key | undefined;
  /** Urgent jobs start before all others, and low ones only if no other can. Not with `key`. */
  priority?: Priority | undefined;
  /**
   * Store no job while one of this type with the same text, `key` and `priority` waits or runs, and return the id of that
   * one. With `delay` or `at`, replace the scheduled job instead.
   */
  uniquePerJob?: string | undefined;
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
  /** Makes the job a member of a flow that has not finished: an id from `openFlow`, or the `flowId` of a context. */
  flow?: string | undefined;
}

const OPTIONS = [
  ...(["delay", "at", "key", "priority", "uniquePerJob", "uniqueUntil"] as const),
  ...(["transactionId", "deadline", "correlationId", "headers", "flow"] as const),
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
  flowId?: string | undefined;
}

const OPEN_FLOW = `queen.open_flow($1::text, $2::text::jsonb, $3::text, nullif($4::text, '')::jsonb, $5::text,
  nullif($6::text, '')::uuid, nullif($7::text, ''))`;

const FLOW_MEMBERS = `SELECT 'json:' || coalesce(json_agg(json_strip_nulls(json_build_object(
    'id', message_id, 'queue', queue, 'state', state, 'outcome', outcome, 'valueJson', result_text,
    'resultError', result_error, 'error', error)) ORDER BY ordinality), '[]')::text AS result
  FROM queen.flow_members($1::text::uuid) WITH ORDINALITY`;

const CANCEL_FLOW = "SELECT 'json:' || queen.cancel_flow($1::text::uuid)::text AS result";

const SEAL_FLOW = "SELECT queen.seal_flow($1::text::uuid)::text AS result";

const FLOW_STATE = `SELECT 'json:' || coalesce((SELECT json_strip_nulls(json_build_object(
    'state', state, 'name', name, 'queue', queue, 'parentId', parent_id, 'unfinished', unfinished,
    'counts', json_build_object('total', total, 'completed', completed, 'dead', dead, 'cancelled', cancelled,
                                'skipped', skipped, 'expired', expired, 'settled', settled),
    'createdAt', created_at, 'sealedAt', sealed_at, 'endedAt', ended_at))::text
  FROM queen.flow_state($1::text::uuid)), 'null') AS result`;

/** What a producer needs to know of a `Job`. */
export interface JobType {
  readonly queue: string;
  readonly name: string;
  readonly priority: Priority;
}

/** What a call of `enqueue` or `enqueueMany` stores. The recorder of a test gets the whole `Job`, to run it. */
export interface Batch<Type extends JobType = JobType> {
  job: Type;
  bodies: string[];
  named: PushArguments;
  options: EnqueueOptions;
  /** The partition of each job, instead of the one in `named`. */
  ownKeys?: string[] | undefined;
  /** If there are hooks, each job has its own headers instead of those in `named`. */
  ownHeaders?: (string | undefined)[] | undefined;
}

/** Where jobs go: a database, or the recorder of a test. */
export interface Store {
  push(batch: Batch): Promise<string[]>;
  publish(event: Batch): Promise<string>;
  cancel(job: JobType, id: string, group: string | undefined): Promise<Cancelled>;
  state(job: JobType, id: string, group: string | undefined): Promise<JobState>;
  result(job: JobType, id: string, group: string | undefined): Promise<ResultRow>;
  openFlow(last: Batch, settings: FlowSettings): Promise<string>;
  flowMembers(id: string): Promise<MemberRow[]>;
  cancelFlow(id: string): Promise<CancelledFlow>;
  sealFlow(id: string): Promise<boolean>;
  flowState(id: string): Promise<FlowRow | undefined>;
}

/** The running calls of `capture`. They apply to the whole process, because a test's requests reach it by a socket. */
export const recorders = shared<Store[]>("recorders", () => []);

export function storeOf(database: Database): Store {
  const query = queryOf(database);
  return recorders.at(-1) ?? new DatabaseStore(database, query);
}

class DatabaseStore implements Store {
  constructor(
    private readonly database: Database,
    private readonly query: Query,
  ) {}

  async push({ job, bodies, named, ownKeys, ownHeaders }: Batch): Promise<string[]> {
    const { headers, partition } = named;
    const common = commonFields(job, named);
    const items = bodies.map((message, index) => {
      const key = JSON.stringify(ownKeys?.[index] ?? partition);
      const json = ownHeaders ? ownHeaders[index] : headers;
      return `${common},"partition":${key}${json ? `,"headers":${json}` : ""},"payload":${message}}`;
    });
    if (items.length === 1 && isIndependent(named) && isPlainPool(this.database)) {
      return [await pushGathered(this.database, job.queue, ownKeys?.[0] ?? partition, items[0] as string)];
    }
    return pushItems(this.query, items);
  }

  async publish(event: Batch): Promise<string> {
    return (await this.push(event))[0] as string;
  }

  cancel(job: JobType, id: string, group: string | undefined): Promise<Cancelled> {
    return this.callWithId("cancel", job, id, group) as Promise<Cancelled>;
  }

  state(job: JobType, id: string, group: string | undefined): Promise<JobState> {
    return this.callWithId("job_state", job, id, group) as Promise<JobState>;
  }

  result(job: JobType, id: string, group: string | undefined): Promise<ResultRow> {
    return fetchJson(this.query, READ_RESULT, [job.queue, id, group ?? ""]);
  }

  openFlow({ job, bodies, named, ownHeaders }: Batch, settings: FlowSettings): Promise<string> {
    const { name, group, keepsMembers, stopsOnFailure } = settings;
    const headers = ownHeaders ? ownHeaders[0] : named.headers;
    const values = [job.queue, bodies[0], named.partition, headers, name, named.flowId, group];
    const texts = values.map((value) => value ?? "");
    const configured = `queen.configure_flow(${OPEN_FLOW}, ${keepsMembers}, ${stopsOnFailure ?? "NULL"})`;
    const call = keepsMembers || stopsOnFailure !== undefined ? configured : OPEN_FLOW;
    return fetchText(this.query, `SELECT ${call}::text AS result`, texts);
  }

  flowMembers(id: string): Promise<MemberRow[]> {
    return fetchJson(this.query, FLOW_MEMBERS, [id]);
  }

  cancelFlow(id: string): Promise<CancelledFlow> {
    return fetchJson(this.query, CANCEL_FLOW, [id]);
  }

  async sealFlow(id: string): Promise<boolean> {
    return (await fetchText(this.query, SEAL_FLOW, [id])) === "true";
  }

  async flowState(id: string): Promise<FlowRow | undefined> {
    return (await fetchJson<FlowRow | null>(this.query, FLOW_STATE, [id])) ?? undefined;
  }

  private callWithId(name: string, job: JobType, id: string, group: string | undefined): Promise<string> {
    const statement = `SELECT queen.${name}($1::text, $2::text::uuid, nullif($3::text, '')) AS result`;
    return fetchText(this.query, statement, [job.queue, id, group ?? ""]);
  }
}

/** Returns the start of an item's JSON. Most jobs have no options, and then `named` need not be copied. */
function commonFields({ queue }: JobType, named: PushArguments): string {
  // `pushArguments` sets the other fields only together with one that makes a job dependent.
  if (isIndependent(named)) return `{"queue":${JSON.stringify(queue)}`;
  const { headers, partition, ...others } = named;
  return JSON.stringify({ queue, ...others }).slice(0, -1);
}

/** Returns whether a job can be no duplicate, and locks nothing but its partition: neither a timer nor a flow. */
function isIndependent({ transactionId, delaySeconds, deliverAt, flowId }: PushArguments): boolean {
  return transactionId === undefined && delaySeconds === undefined && deliverAt === undefined && flowId === undefined;
}

export function jobId(value: unknown): string {
  if (isUuid(value)) return value;
  throw new TypeError("`id` must be the UUID that `enqueue` has returned");
}

export function flowId(name: string, value: unknown): string {
  if (isUuid(value)) return value;
  throw new TypeError(`\`${name}\` must be the UUID that \`openFlow\` has returned`);
}

export function priority(name: string, value: unknown): Priority {
  return oneOf(name, value, ["urgent", "normal", "low"]);
}

/** Returns the message of a job, whose payload is JSON already. */
export function body(job: JobType, payload: string, { correlationId }: EnqueueOptions): string {
  const id = optional("correlationId", correlationId, text);
  const correlation = id === undefined ? "" : `,"correlation_id":${JSON.stringify(id)}`;
  return `{"job_type":${JSON.stringify(job.name)},"payload":${payload}${correlation}}`;
}

export function pushArguments(job: JobType, options: EnqueueOptions): PushArguments {
  knownOptions("enqueue", options, OPTIONS);
  const named: PushArguments = {
    partition: partitionOf(job, options),
    transactionId: optional("transactionId", options.transactionId, text),
    headers: headersOf(options),
    delaySeconds: optional("delay", options.delay, seconds),
    deliverAt: optional("at", options.at, time),
    flowId: optional("flow", options.flow, flowId),
  };
  const hasDelay = named.delaySeconds !== undefined;
  if (hasDelay && named.deliverAt) throw new TypeError("a job can have only one of `delay` and `at`");
  const unique = options.uniquePerJob === undefined ? undefined : keyPerJob(job.name, options.uniquePerJob);
  const until = oneOf("uniqueUntil", options.uniqueUntil ?? "settled", ["settled", "started"]);
  if (unique === undefined) {
    if (options.uniqueUntil) throw new TypeError("`uniqueUntil` needs `uniquePerJob`");
    return named;
  }
  if (hasDelay || named.deliverAt) {
    named.timerKey = timerKey(named.partition, unique);
    // Once it is due, the job holds its key as a transaction id. A timer accepts more keys than that.
    if (named.transactionId || !isTransactionId(unique)) return named;
  } else if (named.transactionId) {
    throw new TypeError("`uniquePerJob` and `transactionId` can be combined only with `delay` or `at`");
  }
  return { ...named, transactionId: unique, uniqueUntil: until };
}

/** Shows each job to the hooks, sends the jobs with the headers that these have left, and tells how that has ended. */
export function withHooks<Ids extends string | string[]>(
  batch: Omit<Batch, "ownHeaders">,
  send: (batch: Batch) => Promise<Ids>,
): Promise<Ids> {
  return hooks.before.length === 0 ? send(batch) : announce(batch, send);
}

async function announce<Ids extends string | string[]>(
  batch: Omit<Batch, "ownHeaders">,
  send: (batch: Batch) => Promise<Ids>,
): Promise<Ids> {
  const { job, named } = batch;
  const isDelayed = Boolean(named.delaySeconds || named.deliverAt);
  const watched: Sending[] = [];
  try {
    const ownHeaders = batch.bodies.map(() => {
      const one = Object.freeze({ name: job.name, queue: job.queue, headers: JSON.parse(named.headers ?? "{}") });
      const sending = { isDelayed };
      sendings.set(one, sending);
      watched.push(sending);
      callBeforeEnqueue(one);
      const json = encode("headers", one.headers);
      return json === "{}" ? undefined : json;
    });
    const ids = await send({ ...batch, ownHeaders });
    for (const [n, sending] of watched.entries()) sending.onEnd?.(typeof ids === "string" ? ids : ids[n]);
    return ids;
  } catch (error) {
    for (const sending of watched) sending.onEnd?.(undefined, error);
    throw error;
  }
}

export function partitionOf(job: JobType, options: EnqueueOptions): string {
  const chosen = optional("priority", options.priority, priority) ?? job.priority;
  const key = optional("key", options.key, keyText);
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
