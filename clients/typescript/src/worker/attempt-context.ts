// The context that a handler gets, in a worker and in tests.

import { isObject, isUuid } from "../common/input.js";
import type { BatchEvent, RunningJob } from "../context.js";
import { type Database, fetchText, queryOf } from "../drivers/database.js";
import type { Query } from "../drivers/driver.js";
import { JobError, LeaseLostError } from "../errors.js";
import { isFirstTime } from "../once/first-time.js";
import { RUN_ONCE, type RunOnce } from "../once/handler.js";
import type { FlowCounts } from "../producer/result.js";
import { partsOf } from "../values/decode.js";
import { encodeWithinLimit, type Returned, returnedOf } from "../values/returned.js";
import { ALL_TYPES, DEFAULT_GROUP, type Envelope, marksOf, type Message, scheduledTimeOf } from "./message.js";

interface Delivery {
  message: Message;
  group: string;
}

const COMPLETE = `SELECT (success AND NOT noop)::text AS result
  FROM queen.ack($1::text::uuid, $2::text, lease_id => $3::text::uuid)`;

const COMPLETE_WITH_RESULT = "SELECT (success AND NOT noop)::text AS result FROM queen.ack_batch($1::text::json)";

const NOT_PASSED: Returned = {
  jobResultError: "the function has called `complete` without its second argument, the result",
};

const COMPLETE_EVENTS = "SELECT (queen.ack_lease($1::text::uuid) = $2::text::int)::text AS result";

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

/** Where an attempt stands. docs/internals/worker.md explains each state. */
export type State =
  | "running"
  | "timed_out"
  | "interrupted"
  | "completed"
  | "undone"
  | "unconfirmed"
  | "committed"
  | "committed_early";

export class Timeout extends JobError {
  override name = "TimeoutError";
}

/** What the worker and a function know of each other. */
export class Control {
  readonly ending = new LazyAbort();
  readonly stopping = new LazyAbort();
  state: State = "running";
  /** Whether the function has taken `stopping` from its context, and so can learn of a shutdown. */
  watchesStopping = false;
  /** Ends the attempt if its time is over. The timer cannot do that while a function blocks the event loop. */
  checkTimeLimit: (() => void) | undefined;
  isInsideOnce = false;
  runOnce: RunOnce | undefined;
  keepsResult = false;
  /** The result that `complete` has stored. */
  returned: Returned | undefined;
  onProgress: ((json: string) => void) | undefined;
  /** Sends the newest progress, which needs the lease. */
  beforeComplete: (() => Promise<void>) | undefined;

  /** `onComplete` learns that a transaction of the function holds the job. */
  constructor(readonly onComplete?: () => void) {}

  /** Whether the job may have left its lease through a transaction of its function. */
  get isCompleted(): boolean {
    return this.state === "completed" || this.state === "unconfirmed" || this.state === "committed";
  }

  /** Whether the transaction of `once` has committed in any way. */
  get hasCommitted(): boolean {
    return this.state === "unconfirmed" || this.state === "committed" || this.state === "committed_early";
  }

  /** Whether a return may mean that the function has stopped early for a shutdown. */
  get wasTold(): boolean {
    return this.watchesStopping && this.stopping.reason !== undefined;
  }

  complete(): void {
    if (!this.hasCommitted) this.state = "completed";
  }

  undoCompletion(): void {
    this.returned = undefined;
    if (this.state === "completed") this.state = stateAfter(this.ending.reason);
  }

  /** Tells the function to stop, in any state. */
  end(reason: Error): void {
    if (this.state === "running") this.state = stateAfter(reason);
    this.ending.abort(reason);
    this.stopping.abort(reason);
  }
}

function stateAfter(reason: Error | undefined): State {
  if (!reason) return "running";
  return reason instanceof Timeout ? "timed_out" : "interrupted";
}

export class Attempt implements RunningJob {
  id: string;
  idempotencyKey: string;
  name: string;
  readonly queue: string;
  readonly attempt: number;
  readonly maxAttempts: number;
  readonly isLastAttempt: boolean;
  readonly deferrals: number;
  readonly enqueuedAt: Date;
  readonly correlationId: string | undefined;
  headers: Record<string, unknown>;
  key: string | undefined;
  /** Missing outside a handler of batches. */
  batch: readonly BatchEvent[] | undefined;
  readonly [RUN_ONCE]: RunOnce | undefined;
  readonly #envelope: Envelope;
  readonly #control: Control;
  readonly #delivery: Delivery | undefined;
  /** Which events of a batch the handler gets, if not all. */
  #isNew: readonly boolean[] | undefined;

  /** In a test, there is no delivery. */
  constructor(envelope: Envelope, queue: string, maxAttempts: number, control: Control, delivery?: Delivery) {
    this.id = envelope.id;
    this.idempotencyKey = (delivery && marksOf(delivery.message, envelope).ids[0]) ?? envelope.id;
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
    this.batch = envelope.batch;
    this[RUN_ONCE] = control.runOnce;
    this.#envelope = envelope;
    this.#control = control;
    this.#delivery = delivery;
  }

  get signal(): AbortSignal {
    return this.#control.ending.signal;
  }

  get stopping(): AbortSignal {
    this.#control.watchesStopping = true;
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

  get scheduledFor(): Date | undefined {
    const message = this.#delivery?.message;
    return message ? scheduledTimeOf((message.original ?? message).transactionId) : this.#envelope.scheduledFor;
  }

  get payloadText(): string {
    if (!this.#delivery) return JSON.stringify(this.#envelope.payload);
    const { body, event } = this.#delivery.message;
    if (!event) return partsOf(body).get("payload") ?? body;
    return this.#isNew ? `[${this.#onlyNew([...partsOf(body).values()]).join()}]` : body;
  }

  /** Leaves out the events that were done before. */
  narrowBatch(isNew: readonly boolean[]): void {
    this.#isNew = isNew;
    this.batch = this.#onlyNew(this.#envelope.batch ?? []);
    const first = this.batch[0];
    if (!first) return;
    this.id = first.id;
    this.idempotencyKey = first.idempotencyKey;
    this.name = first.type ?? ALL_TYPES;
    this.key = first.key;
    this.headers = first.headers;
  }

  #onlyNew<T>(events: readonly T[]): T[] {
    return events.filter((_, index) => this.#isNew?.[index]);
  }

  readonly progress = (value: unknown): void => {
    const json = encodeWithinLimit("progress", value);
    this.#control.onProgress?.(json);
  };

  readonly complete = async (transaction: Database, ...result: unknown[]): Promise<void> => {
    if (this.#control.isInsideOnce) {
      if (this.#control.keepsResult && result.length > 0) this.#control.returned = returnedOf(result[0]);
      return;
    }
    const query = queryOf(transaction);
    this.#control.checkTimeLimit?.();
    if (this.#control.state === "timed_out") throw this.#control.ending.reason;
    let returned: Returned | undefined;
    if (this.#control.keepsResult) returned = result.length === 0 ? NOT_PASSED : returnedOf(result[0]);
    if (this.#control.beforeComplete) await this.#control.beforeComplete();
    if (this.#delivery) await acknowledge(query, this.#delivery.message, returned);
    this.#control.returned = returned;
    this.#control.complete();
    this.#control.onComplete?.();
  };

  readonly firstTime = async (transaction: Database): Promise<boolean> => {
    if (this.#control.isInsideOnce) return true;
    const query = queryOf(transaction);
    if (!this.#delivery) return true;
    return isFirstTime(query, marksOf(this.#delivery.message, this.#envelope), this.group);
  };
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
