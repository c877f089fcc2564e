// What a function can learn and do about its job.

import type { Database } from "./drivers/database.js";
import type { FlowCounts } from "./producer/result.js";

/** An attempt to run a job. Programs build such objects in their tests, so it gets no more members. */
export interface Context {
  /** The same in all attempts, but not in a replay: see `idempotencyKey`. */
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
   * Aborts with `signal`, but also as soon as the worker begins to stop. If a function has taken it from its context, and
   * then returns or throws its reason, the job is given back without a failed attempt. A committed `complete` stays.
   */
  readonly stopping: AbortSignal;
  /**
   * Completes the job in your transaction, so that both are committed together. Without a commit, the job runs again.
   * Throws a `LeaseLostError` if another worker may run the job, or if it was cancelled, and an error after the `timeout`.
   */
  readonly complete: (transaction: Database) => Promise<void>;
  /**
   * Returns whether no committed transaction has called this for the job in this consumer group before. Returns false
   * also if a person replays a job that was done. Outside a transaction, it throws a `TypeError`.
   */
  readonly firstTime: (transaction: Database) => Promise<boolean>;
}

/** A `Context` with results, progress and flows. */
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

/** The `Context` of an event. `name` is the event's type. For a batch, it describes the first event. */
export interface EventContext extends Context {
  readonly key: string;
}

/** What every handler gets. Only the library builds this type and its subtypes, so they can get more members. */
export interface RunningAttempt extends Context {
  /** The id of the first message, for other systems. It is the same through retries, replays and repairs. */
  readonly idempotencyKey: string;
  /** The JSON of the payload, with all digits of its numbers. */
  readonly payloadText: string;
}

/** What the function of a job gets. */
export interface RunningJob extends JobContext, Omit<RunningAttempt, "complete"> {
  /** The time for which a cron schedule has planned this run, also in a replay. */
  readonly scheduledFor: Date | undefined;
}

/** What the handler of a subscriber gets. */
export interface RunningEvent extends EventContext, RunningAttempt {}

/** An event of a batch. */
export interface BatchEvent {
  readonly id: string;
  /** The same through retries, replays and repairs. */
  readonly idempotencyKey: string;
  readonly key: string;
  readonly type: string | undefined;
  readonly headers: Readonly<Record<string, unknown>>;
}

/** What the handler of batches gets. */
export interface RunningBatch extends RunningEvent {
  /** Describes each event that the handler has got, in the same order. */
  readonly batch: readonly BatchEvent[];
}
