// What a function can learn and do about its job.

import { type Database, fetchText, type Query, queryOf } from "./database.js";
import { JobError, LeaseLostError } from "./errors.js";
import type { FlowCounts } from "./flow-state.js";
import { isObject, isUuid } from "./input.js";
import { type Envelope, firstId, type Message } from "./message.js";
import { encodeWithinLimit, type Returned, returnedOf } from "./returned.js";

/** An attempt to run a job. Programs build such objects in their tests, so it gets no more members. */
export interface Context {
  /** The same in all attempts. */
  readonly id: string;
  readonly name: string;
  readonly queue: string;
  /** From 1. */
  readonly attempt: number;
  readonly maxAttempts: number;
  /** Whether the job becomes a dead letter if this attempt fails. */
  readonly isLastAttempt: boolean;
  /** How often the job was deferred. */
  readonly deferrals: number;
  readonly enqueuedAt: Date;
  readonly correlationId: string | undefined;
  readonly headers: Readonly<Record<string, unknown>>;
  /**
   * Aborts when the attempt is over: at its `timeout`, when the job is cancelled or its lease is lost, and at the end of
   * a stopping worker's `grace`. What the function returns afterwards does not complete the job.
   */
  readonly signal: AbortSignal;
  /**
   * Aborts with `signal`, but also as soon as the worker begins to stop. A function that then throws its reason gives
   * the job back without a failed attempt. One that returns has completed the job.
   */
  readonly stopping: AbortSignal;
  /**
   * Completes the job in your transaction, so that both are committed together. Without a commit, the job runs again.
   * Throws a `LeaseLostError` if another worker may run the job, or if it was cancelled.
   */
  readonly complete: (transaction: Database) => Promise<void>;
  /**
   * Returns whether no committed transaction has called this for the job in this consumer group before. Returns false
   * also if a person replays a job that was done.
   */
  readonly firstTime: (transaction: Database) => Promise<boolean>;
}

/** What the function of a job gets: a `Context` with results, progress and flows. */
export interface JobContext extends Context {
  /** The flow of which the job is a member. A replay has one only if the flow waits for it. */
  readonly flowId: string | undefined;
  /** How the members have ended, if this is the last job of a flow. */
  readonly flowCounts: FlowCounts | undefined;
  /**
   * Replaces the job's progress, which stays through retries. The worker sends the newest one in the background. Throws
   * a `TypeError` unless the value is JSON of at most 65,536 bytes.
   */
  readonly progress: (value: unknown) => void;
  /**
   * Completes the job in your transaction: see `Context`. With `keepResult`, the transaction also stores `result`,
   * instead of what the function returns.
   */
  readonly complete: (transaction: Database, result?: unknown) => Promise<void>;
}

/** What the handler of a subscriber gets. `name` is the event's type. For a batch, it describes the first event. */
export interface EventContext extends Context {
  readonly key: string;
}

export const DEFAULT_GROUP = "__QUEUE_MODE__";

const COMPLETE = `SELECT (success AND NOT noop)::text AS result
  FROM queen.ack($1::text::uuid, $2::text, lease_id => $3::text::uuid)`;

const COMPLETE_WITH_RESULT = "SELECT (success AND NOT noop)::text AS result FROM queen.ack_batch($1::text::json)";

const NOT_PASSED: Returned = {
  jobResultError: "the function has called `complete` without its second argument, the result",
};

const FIRST_TIME = "SELECT queen.process_once($1::text, $2::text::uuid, consumer_group => $3::text)::text AS result";

const COMPLETE_EVENTS = "SELECT (queen.ack_lease($1::text::uuid) = $2::text::int)::text AS result";

const COUNT_NEW = `SELECT (count(*) FILTER (WHERE queen.process_once('event', id::uuid, consumer_group => $2::text)))::text
  AS result FROM unnest(string_to_array($1::text, ',')) id`;

/** Creates its signal only on demand, because that costs more than a job that does nothing. */
export class LazyAbort {
  reason: Error | undefined;
  #controller: AbortController | undefined;

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.reason) this.#controller.abort(this.reason);
    return this.#controller.signal;
  }

  abort(reason: Error): void {
    this.reason ??= reason;
    this.#controller?.abort(this.reason);
  }
}

/** What the worker and a function know of each other. */
export class Control {
  readonly ending = new LazyAbort();
  readonly stopping = new LazyAbort();
  /** Whether the function has called `complete`. */
  isCompleted = false;
  keepsResult = false;
  /** The result that `complete` has stored. */
  returned: Returned | undefined;
  onProgress: ((json: string) => void) | undefined;
  /** Sends the newest progress, which needs the lease. */
  beforeComplete: (() => Promise<void>) | undefined;

  /** `onComplete` learns that a transaction of the function holds the job. */
  constructor(readonly onComplete?: () => void) {}

  end(reason: Error): void {
    this.ending.abort(reason);
    this.stopping.abort(reason);
  }
}

export class Attempt implements JobContext {
  readonly id: string;
  readonly name: string;
  readonly queue: string;
  readonly attempt: number;
  readonly maxAttempts: number;
  readonly isLastAttempt: boolean;
  readonly deferrals: number;
  readonly enqueuedAt: Date;
  readonly correlationId: string | undefined;
  readonly headers: Record<string, unknown>;
  readonly key: string | undefined;
  readonly #control: Control;
  readonly #delivery: { message: Message; group: string } | undefined;

  /** In a test, there is no delivery. */
  constructor(
    envelope: Envelope,
    queue: string,
    maxAttempts: number,
    control: Control,
    delivery?: { message: Message; group: string },
  ) {
    this.id = envelope.id;
    this.name = envelope.name;
    this.queue = queue;
    this.attempt = envelope.attempt;
    this.maxAttempts = maxAttempts;
    this.isLastAttempt = envelope.attempt >= maxAttempts;
    this.deferrals = envelope.deferrals;
    this.enqueuedAt = new Date(envelope.enqueuedAtMs);
    this.correlationId = envelope.correlationId;
    this.headers = envelope.headers;
    this.key = envelope.key;
    this.#control = control;
    this.#delivery = delivery;
  }

  get signal(): AbortSignal {
    return this.#control.ending.signal;
  }

  get stopping(): AbortSignal {
    return this.#control.stopping.signal;
  }

  get group(): string {
    return this.#delivery?.group ?? DEFAULT_GROUP;
  }

  get flowId(): string | undefined {
    const id = this.headers["x-queen-flow"];
    return isUuid(id) ? id : undefined;
  }

  get flowCounts(): FlowCounts | undefined {
    const counts = this.headers["x-queen-flow-counts"];
    return isObject(counts) ? (counts as FlowCounts) : undefined;
  }

  readonly progress = (value: unknown): void => {
    const json = encodeWithinLimit("progress", value);
    this.#control.onProgress?.(json);
  };

  readonly complete = async (transaction: Database, ...result: unknown[]): Promise<void> => {
    const query = queryOf(transaction);
    let returned: Returned | undefined;
    if (this.#control.keepsResult) returned = result.length === 0 ? NOT_PASSED : returnedOf(result[0]);
    if (this.#control.beforeComplete) await this.#control.beforeComplete();
    if (this.#delivery) await acknowledge(query, this.#delivery.message, returned);
    this.#control.returned = returned;
    this.#control.isCompleted = true;
    this.#control.onComplete?.();
  };

  readonly firstTime = async (transaction: Database): Promise<boolean> => {
    const query = queryOf(transaction);
    if (!this.#delivery) return true;
    const { message, group } = this.#delivery;
    if (message.event) return areAllNew(query, message.event.ids, group);

    return (await fetchText(query, FIRST_TIME, [this.name, firstId(message, this.headers), group])) === "true";
  };
}

async function areAllNew(query: Query, ids: string[], group: string): Promise<boolean> {
  const count = Number(await fetchText(query, COUNT_NEW, [ids.join(), group]));
  // The events then come again one by one.
  if (count > 0 && count < ids.length) throw new JobError("some events of the batch were handled before");
  return count > 0;
}

async function acknowledge(query: Query, message: Message, returned: Returned | undefined): Promise<void> {
  const { partitionId, transactionId, leaseId, event } = message;
  const answer = event
    ? fetchText(query, COMPLETE_EVENTS, [leaseId, String(1 + event.others.length)])
    : returned
      ? fetchText(query, COMPLETE_WITH_RESULT, [JSON.stringify([{ partitionId, transactionId, leaseId, ...returned }])])
      : fetchText(query, COMPLETE, [partitionId, transactionId, leaseId]);
  if ((await answer) !== "true") {
    throw new LeaseLostError("the lease of the job has ended, so another worker may run it; roll back");
  }
}
