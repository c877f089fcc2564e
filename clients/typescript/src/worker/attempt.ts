// Runs one attempt of a job, decides its result, and tells the log and the hooks.

import { AsyncResource } from "node:async_hooks";
import { isObject } from "../common/input.js";
import type { Warnings } from "../common/log.js";
import { now, within } from "../common/waiting.js";
import { JobError } from "../errors.js";
import type { Call, Outages } from "../events/outages.js";
import { type AfterAttempt, callAround, hooks } from "../hooks.js";
import type { AnyJob } from "../job.js";
import type { FirstTimes } from "../once/first-time.js";
import { OnceRun } from "../once/run.js";
import { returnedOf } from "../values/returned.js";
import { PayloadError, type Schema, validateAtOnce } from "../values/schema.js";
import { Attempt } from "./attempt-context.js";
import type { Connection } from "./connection/connection.js";
import { retryOf, timeoutOf } from "./defaults.js";
import type { Held } from "./leases.js";
import { ALL_TYPES, type Envelope, isBatch, withoutJob } from "./message.js";
import { ProgressSender } from "./progress.js";
import type { Settings } from "./settings.js";
import type { Settlement } from "./settlement.js";
import {
  afterError,
  afterUndoneCompletion,
  COMMITTED,
  COMMITTED_EARLY,
  DONE,
  GIVEN_BACK,
  isExpected,
  MALFORMED,
  outcomeOf,
  splitBatch,
  summary,
  tracebackOf,
  unreadable,
} from "./settlement.js";
import type { UnknownJobs } from "./unknown-jobs.js";

/** The seconds that a function has to end after its `signal` has aborted. */
export const CLEANUP_TIME = 2;

/** A broker that halves deferred batches has made single events of the largest one by then. */
const DEFERRALS_BEFORE_WARNING = 20;

class Timeout extends JobError {
  override name = "TimeoutError";
}

/** What all attempts of a worker share. */
export interface WorkerParts {
  readonly connection: Connection;
  readonly unknownJobs: UnknownJobs;
  readonly outages: Outages;
  readonly warnings: Warnings;
  readonly firstTimes: FirstTimes;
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
  /** Missing until the function calls a handler of `once`. */
  #once: OnceRun | undefined;
  #endedAt: number | undefined;

  constructor(
    readonly held: Held,
    private readonly settings: Settings,
    private readonly parts: WorkerParts,
  ) {
    const { connection, firstTimes } = parts;
    const { envelope, message, control } = held;
    this.#job = envelope && (settings.jobs.get(envelope.name) ?? (message.event && settings.jobs.get(ALL_TYPES)));
    control.keepsResult = this.#job?.keepResult ?? false;
    control.onProgress = (json) => {
      this.progress ??= new ProgressSender(connection, message, settings.logger);
      control.beforeComplete ??= this.progress.finish.bind(this.progress);
      this.progress.set(json);
    };
    control.runOnce = (call) => {
      this.#once ??= new OnceRun(held, this.#context, connection, settings.logger);
      return this.#once.run(call);
    };
    held.retry = this.#job && retryOf(this.#job, settings.defaults);
    const attempts = held.retry?.attempts ?? 1;
    const delivery = { message, group: settings.group, firstTimes };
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
    if (!job) return this.#withoutCall(await this.parts.unknownJobs.ofUnknownType(envelope, message));
    // The function may fail to enqueue another payload, which says nothing about its own.
    let isDecoded = false;
    try {
      const decoding = job.schema && this.#decode(job.schema, envelope);
      const input = decoding ? await this.#limit(job, decoding) : envelope.payload;
      isDecoded = true;
      const value = await (hooks.around.length === 0 ? this.#call(job, input) : this.#callWithinHooks(job, input));
      if (this.#once?.outcome.state === "committed early") return this.#endCommittedEarly(new Error(COMMITTED_EARLY.error));
      // The function may have returned early because of its signal.
      return control.ending.reason && !control.isCompleted ? this.#end(GIVEN_BACK) : this.#succeed(job, value);
    } catch (error) {
      if (this.#once && (await this.#once.outcome.hasCommittedEarly())) return this.#endCommittedEarly(error);
      if (this.#once?.outcome.state) {
        this.settings.logger.warn(`job ${this.#context.id} is committed, and so done despite ${summary(error)}`);
        return this.#succeed(job, undefined);
      }
      if (isInterruption(error, this.held)) return this.#end(GIVEN_BACK, error);
      if (!isDecoded && error instanceof PayloadError) {
        return this.#withoutCall(await this.parts.unknownJobs.ofUnfitPayload(error.message, message), error);
      }
      const alone = afterError(error, envelope.attempt, retryOf(job, this.settings.defaults));
      const settlement = alone.status === "failed" ? this.#afterFailure(job, alone, error) : alone;
      this.#inScope(() => {
        if (alone.status === "failed") void this.#tell("onError", () => this.settings.onError?.(error, this.#context));
        this.#log(settlement, isExpected(error) ? undefined : alone.traceback);
        if (alone.status === "retry") this.#warnOfDeferredBatch();
      });
      return this.#end(settlement, error);
    }
  }

  /** Ends the attempt for the hooks, although its function still runs. */
  abandon(): void {
    const { isCompleted, ending } = this.held.control;
    if (isCompleted) this.#end(DONE);
    else this.#end(GIVEN_BACK, ending.reason);
  }

  #noteCall({ handler }: AnyJob, outcome: Call["outcome"]): number | undefined {
    const { attempt } = this.#context;
    return this.parts.outages.note(handler, { outcome, attempt, isBatch: isBatch(this.held.message) });
  }

  /** `alone` is what a single event gets. */
  #afterFailure(job: AnyJob, alone: Settlement, thrown: unknown): Settlement {
    const delay = this.#noteCall(job, alone.dead ? "dead" : "retry");
    if (!isBatch(this.held.message)) return alone;
    const error = summary(thrown);
    return delay === undefined ? splitBatch(error) : { status: "release", error, delay, repeatsBatch: true };
  }

  #warnOfDeferredBatch(): void {
    const { message } = this.held;
    if (!isBatch(message) || message.deferrals < DEFERRALS_BEFORE_WARNING) return;
    this.parts.warnings.once(
      `a batch of the group \`${this.settings.group}\` in \`${message.queue}\` keeps being deferred, and all its events ` +
        "wait. If one event is the cause, throw another error while the batch has several events: that splits it",
    );
  }

  #succeed(job: AnyJob, value: unknown): Settlement {
    this.#noteCall(job, "done");
    const { control } = this.held;
    const returned = control.keepsResult && (control.returned ?? returnedOf(value));
    if (returned && "jobResultError" in returned) {
      this.settings.logger.warn(`job ${this.#context.id} has no result: ${returned.jobResultError}`);
    }
    if (this.#once?.outcome.state === "committed") return this.#end(COMMITTED);
    if (control.isCompleted) return this.#verifyCompletion(job);
    return this.#end(returned ? { ...DONE, returned } : DONE);
  }

  /** Only the broker knows whether the function has committed its completion, so the hooks wait for its answer. */
  #verifyCompletion(job: AnyJob): Settlement {
    const { defaults } = this.settings;
    const fails = defaults.undoneCompletionFails === true && !isBatch(this.held.message);
    const settlement = afterUndoneCompletion(this.#context.attempt, retryOf(job, defaults), { fails });
    this.#endedAt = now();
    this.held.onRemoved = () => {
      if (this.held.isUndone) this.#fail(settlement, new JobError(settlement.error ?? ""));
      else this.#end(DONE);
    };
    return settlement;
  }

  #endCommittedEarly(error: unknown): Settlement {
    const deadIds = isBatch(this.held.message) ? this.#once?.newIds : undefined;
    return this.#fail({ ...COMMITTED_EARLY, traceback: tracebackOf(error), deadIds }, error);
  }

  #fail(settlement: Settlement, error: unknown): Settlement {
    const { status, traceback } = settlement;
    this.#inScope(() => {
      if (status === "failed") void this.#tell("onError", () => this.settings.onError?.(error, this.#context));
      this.#log(settlement, traceback);
    });
    return this.#end(settlement, error);
  }

  async #decode(schema: Schema, { name, payload }: Envelope): Promise<unknown> {
    // An event has members for other services.
    const members = isObject(payload) && !this.settings.events ? Object.keys(payload) : [];
    const output = await validateAtOnce(name, schema, payload);
    this.parts.unknownJobs.warnOfDropped(name, members, output);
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
    const end = now() + seconds;
    for (let left = seconds; left > 0; left = end + (this.#once?.waiting.seconds ?? 0) - now()) {
      // The timer of a function that was given back must not outlast its worker.
      if (await within(left, running, { keepsProcessAlive: false })) return running;
    }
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
      duration: (this.#endedAt ?? now()) - this.#startedAt,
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

  #log({ status, dead, delay, error, splitsBatch, repeatsBatch, ifUndone }: Settlement, stack?: string): void {
    const { logger } = this.settings;
    const { id, name, queue, attempt } = this.#context;
    const start = `job ${id} (${this.held.envelope ? name.slice(0, 255) : "no job"} in ${queue}), attempt ${attempt}`;
    const pause = `${delay?.toFixed(1)} s`;
    if (dead) logger.error(`${start}: dead letter: ${error}`, stack);
    else if (splitsBatch)
      logger.warn(`${start}: the batch has failed, and its events come again one by one: ${error}`, stack);
    else if (repeatsBatch)
      logger.warn(`${start}: this batch has failed too, and comes again in ${pause}: ${error}`, stack);
    else if (status === "failed") logger.warn(`${start}: failed, next attempt in ${pause}: ${error}`, stack);
    else if (ifUndone) logger.warn(`${start}: it is delivered again in ${pause}, because ${error}`);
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
