// Runs one attempt of a job, decides its result, and tells the log and the hooks.

import { AsyncResource } from "node:async_hooks";
import type { Connection } from "./connection.js";
import { Attempt } from "./context.js";
import { retryOf, timeoutOf } from "./defaults.js";
import { JobError } from "./errors.js";
import { type AfterAttempt, callAround, hooks } from "./hooks.js";
import { isObject } from "./input.js";
import type { AnyJob } from "./job.js";
import type { Held } from "./leases.js";
import { ALL_TYPES, type Envelope, isBatch, withoutJob } from "./message.js";
import type { Mismatches } from "./mismatch.js";
import {
  afterError,
  COMPLETED_BY_FUNCTION,
  DONE,
  GIVEN_BACK,
  isExpected,
  MALFORMED,
  outcomeOf,
  type Settlement,
  splitBatch,
  summary,
  unreadable,
} from "./policy.js";
import { ProgressSender } from "./progress.js";
import { returnedOf } from "./returned.js";
import { PayloadError, type Schema, validateAtOnce } from "./schema.js";
import type { Settings } from "./settings.js";
import { now, within } from "./waiting.js";

/** The seconds that a function has to end after its `signal` has aborted. */
export const CLEANUP_TIME = 2;

class Timeout extends JobError {
  override name = "TimeoutError";
}

export class Run {
  /** Missing until the function reports progress. */
  progress: ProgressSender | undefined;
  readonly #job: AnyJob | undefined;
  readonly #context: Attempt;
  readonly #startedAt = now();
  /** Empty once they have been called. */
  #afterHooks: readonly AfterAttempt[] = hooks.after;
  /** What the hooks around the function have set up, such as its span. Logs and later hooks belong there, too. */
  #scope: AsyncResource | undefined;

  constructor(
    readonly held: Held,
    private readonly settings: Settings,
    private readonly mismatches: Mismatches,
    connection: Connection,
  ) {
    const { envelope, message, control } = held;
    this.#job = envelope && (settings.jobs.get(envelope.name) ?? (message.event && settings.jobs.get(ALL_TYPES)));
    control.keepsResult = this.#job?.keepResult ?? false;
    control.onProgress = (json) => {
      this.progress ??= new ProgressSender(connection, message, settings.logger);
      control.beforeComplete ??= this.progress.finish.bind(this.progress);
      this.progress.set(json);
    };
    const attempts = this.#job ? retryOf(this.#job, settings.defaults).attempts : 1;
    const delivery = { message, group: settings.group };
    this.#context = new Attempt(envelope ?? withoutJob(message), message.queue, attempts, control, delivery);
  }

  async perform(): Promise<Settlement> {
    const { envelope, message, control } = this.held;
    const job = this.#job;
    if (!envelope && message.event) {
      const problem = message.event.problem ?? "JavaScript cannot parse the event";
      return this.#withoutCall(isBatch(message) ? splitBatch(problem) : unreadable(problem));
    }
    if (!envelope) return this.#withoutCall(MALFORMED);
    if (!job) return this.#withoutCall(await this.mismatches.ofUnknownType(envelope, message));
    // The function may fail to enqueue another payload, which says nothing about its own.
    let isDecoded = false;
    try {
      const decoding = job.schema && this.#decode(job.schema, envelope);
      const input = decoding ? await this.#limit(job, decoding) : envelope.payload;
      isDecoded = true;
      const value = await (hooks.around.length === 0 ? this.#call(job, input) : this.#callWithinHooks(job, input));
      // The function may have returned early because of its signal.
      return this.#end(control.ending.reason && !control.isCompleted ? GIVEN_BACK : this.#success(value));
    } catch (error) {
      if (isInterruption(error, this.held)) return this.#end(GIVEN_BACK, error);
      if (!isDecoded && error instanceof PayloadError) {
        return this.#withoutCall(await this.mismatches.ofUnfitPayload(error.message, message), error);
      }
      const alone = afterError(error, envelope.attempt, retryOf(job, this.settings.defaults));
      const settlement = alone.status === "failed" && isBatch(message) ? splitBatch(summary(error)) : alone;
      this.#inScope(() => {
        if (alone.status === "failed") void this.#tell("onError", () => this.settings.onError?.(error, this.#context));
        this.#log(settlement, isExpected(error) ? undefined : alone.traceback);
      });
      return this.#end(settlement, error);
    }
  }

  /** Ends the attempt for the hooks, although its function still runs. */
  abandon(): void {
    const { isCompleted, ending } = this.held.control;
    if (isCompleted) this.#end(COMPLETED_BY_FUNCTION);
    else this.#end(GIVEN_BACK, ending.reason);
  }

  #success(value: unknown): Settlement {
    const { control } = this.held;
    const returned = control.keepsResult && (control.returned ?? returnedOf(value));
    if (returned && "jobResultError" in returned) {
      this.settings.logger.warn(`job ${this.#context.id} has no result: ${returned.jobResultError}`);
    }
    if (control.isCompleted) return COMPLETED_BY_FUNCTION;
    return returned ? { ...DONE, returned } : DONE;
  }

  async #decode(schema: Schema, { name, payload }: Envelope): Promise<unknown> {
    // An event has members for other services.
    const members = isObject(payload) && !this.settings.events ? Object.keys(payload) : [];
    const output = await validateAtOnce(name, schema, payload);
    this.mismatches.warnOfDropped(name, members, output);
    return output;
  }

  #call(job: AnyJob, input: unknown): Promise<unknown> {
    return this.#limit(job, Promise.resolve(job.handler?.(input, this.#context)));
  }

  async #callWithinHooks(job: AnyJob, input: unknown): Promise<unknown> {
    let value: unknown;
    await callAround(hooks.around, this.#context, async () => {
      this.#scope = new AsyncResource("queen-jobs");
      value = await this.#call(job, input);
    });
    return value;
  }

  #limit(job: AnyJob, running: Promise<unknown>): Promise<unknown> {
    const seconds = timeoutOf(job, this.settings.defaults);
    return seconds === undefined ? running : this.#waitAtMost(seconds, running);
  }

  /** A function that ignores its signal is left behind, because nothing can interrupt a promise. */
  async #waitAtMost(seconds: number, running: Promise<unknown>): Promise<unknown> {
    // The timer of a function that was given back must not outlast its worker.
    if (await within(seconds, running, { keepsProcessAlive: false })) return running;
    const { control } = this.held;
    control.end(new Timeout(`the attempt took longer than ${seconds}s`));
    if (!(await within(CLEANUP_TIME, running))) {
      this.settings.logger.warn(`job ${this.#context.id} ignores its signal, and goes on after its timeout`);
    }
    throw control.ending.reason;
  }

  #withoutCall(settlement: Settlement, error = new Error(settlement.error)): Settlement {
    this.#log(settlement);
    return this.#end(settlement, error);
  }

  #end(settlement: Settlement, error?: unknown): Settlement {
    const waiting = this.#afterHooks;
    if (waiting.length === 0) return settlement;
    this.#afterHooks = [];
    const { poppedAtMs, storedAtMs } = this.held.message;
    const attempt = {
      context: this.#context,
      outcome: outcomeOf(settlement),
      duration: now() - this.#startedAt,
      waited: Math.max(0, poppedAtMs - storedAtMs) / 1000,
      error,
    };
    this.#inScope(() => {
      for (const hook of waiting) void this.#tell("a hook of `afterAttempt`", () => hook(attempt));
    });
    return settlement;
  }

  #inScope(action: () => void): void {
    if (this.#scope) this.#scope.runInAsyncScope(action);
    else action();
  }

  async #tell(who: string, call: () => unknown): Promise<void> {
    try {
      await call();
    } catch (failure) {
      this.settings.logger.error(`${who} has failed: ${summary(failure)}`);
    }
  }

  #log({ status, dead, delay, error, splitsBatch }: Settlement, stack?: string): void {
    const { logger } = this.settings;
    const { id, name, queue, attempt } = this.#context;
    const start = `job ${id} (${this.held.envelope ? name.slice(0, 255) : "no job"} in ${queue}), attempt ${attempt}`;
    const pause = `${delay?.toFixed(1)} s`;
    if (dead) logger.error(`${start}: dead letter: ${error}`, stack);
    else if (splitsBatch)
      logger.warn(`${start}: the batch has failed, and its events come again one by one: ${error}`, stack);
    else if (status === "failed") logger.warn(`${start}: failed, next attempt in ${pause}: ${error}`, stack);
    else logger.info(`${start}: ${status === "release" ? "given back" : "deferred"} for ${pause}: ${error}`);
  }
}

/** Returns whether an error comes from outside of the function, so that it is no failure of the job. */
function isInterruption(error: unknown, { control }: Held): boolean {
  if (control.ending.reason) return !(control.ending.reason instanceof Timeout);
  const { reason } = control.stopping;
  // The functions of Node.js wrap the reason in an AbortError.
  return reason !== undefined && (error === reason || (error instanceof Error && error.cause === reason));
}
