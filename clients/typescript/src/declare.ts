// Sets up the queues and schedules of a worker.

import { type Connection, sqlState, UnavailableError } from "./connection.js";
import { summary } from "./policy.js";
import { declareSchedules } from "./schedules.js";
import { validate } from "./schema.js";
import type { Settings } from "./settings.js";
import { CONFIGURE, DECLARE } from "./statements.js";
import { RETRY_PAUSE, sleep } from "./waiting.js";

/** How long new queues keep finished jobs: a week. */
const KEEP_SECONDS = 604_800;

const INSUFFICIENT_PRIVILEGE = "42501";

/**
 * After these errors, a starting worker tries again: read-only, serialization failure, deadlock, lock timeout, statement
 * timeout, and a server that starts. Others, such as a wrong password, are its caller's.
 */
const PASSING_AT_START = ["25006", "40001", "40P01", "55P03", "57014", "57P03"];

const ADVICE: Record<string, string> = {
  "3F000": "Add queen to this database: CREATE EXTENSION queen",
  "42883": "This library needs a newer queen: ALTER EXTENSION queen UPDATE",
};

export interface Declared {
  /** False if the login may not declare queues, so that any partition may be ordered. */
  isChecked: boolean;
  orderedQueues: ReadonlySet<string>;
}

export async function declareQueues(connection: Connection, settings: Settings): Promise<Declared> {
  const { group, ordered, logger } = settings;
  const attempts = Math.max(...[...settings.jobs.values()].map((job) => job.retry.attempts));
  const wishes = { attempts, ordered, copies: false, keepSeconds: KEEP_SECONDS, setKeepSeconds: settings.keepFinished };
  const orderedQueues = new Set(ordered ? settings.queues : []);
  for (const queue of settings.queues) {
    const { rows } = await connection.fetch(DECLARE, [queue, group, JSON.stringify(wishes)]).catch(withAdvice);
    const { mode, notes }: { mode: string; notes: string[] } = JSON.parse(rows[0]?.[0] ?? "");
    if (mode === "refused") throw new Error(notes[0]);
    if (mode === "ordered") orderedQueues.add(queue);
    for (const note of notes) logger.warn(note);
    const rate = settings.rates.get(queue);
    if (rate) {
      await connection.fetch(CONFIGURE, [
        queue,
        JSON.stringify({ rateLimit: rate.limit, ratePeriodSeconds: rate.seconds }),
      ]);
    }
  }
  return { isChecked: true, orderedQueues };
}

/** Also returns the seconds until the schedules are due again. Returns `undefined` if the worker is stopped first. */
export async function declareAtStart(
  connection: Connection,
  settings: Settings,
  stop: AbortSignal,
): Promise<(Declared & { schedulePause: number }) | undefined> {
  for (const { job, body } of settings.schedules) {
    if (job.schema) await validate(job.name, job.schema, JSON.parse(body).payload);
  }
  do {
    try {
      const declared = await declareQueues(connection, settings).catch((error) => unchecked(error, settings));
      return { ...declared, schedulePause: await declareSchedules(connection, settings).catch(withAdvice) };
    } catch (error) {
      if (!(error instanceof UnavailableError || PASSING_AT_START.includes(sqlState(error) ?? ""))) throw error;
      settings.logger.warn(`cannot set up the queues, trying again: ${summary(error)}`);
    }
  } while (await sleep(RETRY_PAUSE, stop));
  return undefined;
}

function unchecked(error: unknown, { queues, ordered, logger }: Settings): Declared {
  if (sqlState(error) !== INSUFFICIENT_PRIVILEGE) throw error;
  logger.warn(
    `without the role queen_admin, the worker cannot set up or check its queues (${queues.join(", ")}). It takes each ` +
      "job with a lease of its own, so ordered partitions keep their order. Rates, deadlines and the limit of " +
      "deliveries apply only if `worker.declare` has set up the queues",
  );
  return { isChecked: false, orderedQueues: new Set(ordered ? queues : []) };
}

function withAdvice(error: unknown): never {
  const advice = ADVICE[sqlState(error) ?? ""];
  throw advice ? new Error(`${(error as Error).message}. ${advice}`, { cause: error }) : error;
}
