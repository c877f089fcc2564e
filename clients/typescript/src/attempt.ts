// Runs one attempt of a job, and decides its result.

import { Attempt, type Context } from "./context.js";
import { JobError } from "./errors.js";
import type { AnyJob } from "./job.js";
import type { Held } from "./leases.js";
import type { Envelope } from "./message.js";
import {
  afterError,
  COMPLETED_BY_FUNCTION,
  DONE,
  GIVEN_BACK,
  isExpected,
  MALFORMED,
  noHandler,
  type Settlement,
  summary,
  undecodable,
} from "./policy.js";
import { PayloadError, validate } from "./schema.js";
import type { Settings } from "./settings.js";
import { within } from "./waiting.js";

/** The seconds that a function has to end after its `signal` has aborted. */
export const CLEANUP_TIME = 2;

/** The seconds that a job of an unknown type waits before the next worker looks whether it knows the type. */
const UNKNOWN_JOB_PAUSE = 10;

/** The payload does not fit the job's own schema, unlike one that the function fails to enqueue. */
class Undecodable extends Error {}

export async function runAttempt(held: Held, settings: Settings): Promise<Settlement> {
  const { envelope, message, control } = held;
  if (!envelope) return logged(MALFORMED, held, settings);
  const job = settings.jobs.get(envelope.name);
  if (!job) return logged(withoutJob(envelope, message.poppedAtMs, settings), held, settings);
  const context = new Attempt(envelope, message.queue, job.retry.attempts, control, { message, group: settings.group });
  try {
    const running = call(job, envelope, context);
    await (job.timeoutSeconds === undefined ? running : limit(running, job.timeoutSeconds, held, settings));
    if (control.isCompleted) return COMPLETED_BY_FUNCTION;
    // The function may have returned early because of its signal.
    return control.ending.reason ? GIVEN_BACK : DONE;
  } catch (error) {
    if (isInterruption(error, held)) return GIVEN_BACK;
    if (error instanceof Undecodable) return logged(undecodable(error.message), held, settings);
    const settlement = afterError(error, envelope.attempt, job.retry);
    if (settlement.status === "failed") void tell(error, context, settings);
    return logged(settlement, held, settings, isExpected(error) ? undefined : settlement.traceback);
  }
}

async function call(job: AnyJob, { payload }: Envelope, context: Context): Promise<void> {
  const input = job.schema ? await validate(job.name, job.schema, payload).catch(asUndecodable) : payload;
  await job.handler?.(input, context);
}

function asUndecodable(error: unknown): never {
  throw error instanceof PayloadError ? new Undecodable(error.message) : error;
}

class Timeout extends JobError {
  override name = "TimeoutError";
}

/** Waits for a function. One that ignores its signal is left behind, because nothing can interrupt a promise. */
async function limit(running: Promise<void>, seconds: number, held: Held, { logger }: Settings): Promise<void> {
  if (await within(seconds, running)) return running;
  const timeout = new Timeout(`the attempt took longer than ${seconds}s`);
  held.control.end(timeout);
  if (!(await within(CLEANUP_TIME, running))) {
    logger.warn(`job ${held.envelope?.id} ignores its signal, and goes on after its timeout`);
  }
  throw held.control.ending.reason;
}

/** Returns whether an error comes from outside of the function, so that it is no failure of the job. */
function isInterruption(error: unknown, { control }: Held): boolean {
  if (control.ending.reason) return !(control.ending.reason instanceof Timeout);
  const { reason } = control.stopping;
  // The functions of Node.js wrap the reason in an AbortError.
  return reason !== undefined && (error === reason || (error instanceof Error && error.cause === reason));
}

function withoutJob(envelope: Envelope, nowMs: number, { unknownJobsWait }: Settings): Settlement {
  const left = unknownJobsWait - Math.max(0, nowMs - envelope.enqueuedAtMs) / 1000;
  if (left <= 0) return noHandler(envelope.name);
  return { status: "retry", error: "no handler yet", delay: Math.min(left, UNKNOWN_JOB_PAUSE) };
}

async function tell(error: unknown, context: Context, { onError, logger }: Settings): Promise<void> {
  try {
    await onError?.(error, context);
  } catch (failure) {
    logger.error(`onError has failed: ${summary(failure)}`);
  }
}

function logged(settlement: Settlement, { envelope, message }: Held, { logger }: Settings, stack?: string): Settlement {
  const name = `job ${envelope?.id ?? message.id} (${envelope?.name.slice(0, 255) ?? "no job"} in ${message.queue})`;
  const start = `${name}, attempt ${envelope?.attempt ?? 1}`;
  const error = stack ? `${settlement.error}\n${stack}` : settlement.error;
  const delay = settlement.delay?.toFixed(1);
  if (settlement.dead) logger.error(`${start}: dead letter: ${error}`);
  else if (settlement.status === "failed") logger.warn(`${start}: failed, next attempt in ${delay} s: ${error}`);
  else logger.info(`${start}: deferred for ${delay} s: ${error}`);
  return settlement;
}
