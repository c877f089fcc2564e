// Keeps the schedules of a worker alive. The database runs them, and ends those that no worker declares any more.

import { explain } from "./advice.js";
import type { Connection } from "./connection.js";
import type { Settings } from "./settings.js";
import { SCHEDULE } from "./statements.js";
import { now, sleep } from "./waiting.js";

/** The longest pause between two declarations, in seconds. */
const MAX_PAUSE = 3600;

/** The seconds after a failed declaration, or while a run is overdue. */
const FAILURE_PAUSE = 10;

/** The seconds between a run and the next declaration. */
const MARGIN = 1;

/** Returns the seconds until the schedules must be declared again. */
export async function declareSchedules(connection: Connection, { schedules }: Settings): Promise<number> {
  let next = now() + MAX_PAUSE;
  for (const { job, name, expression, body, partition, headers } of schedules) {
    const { rows } = await connection.fetch(SCHEDULE, [job.queue, name, expression, body, partition, headers ?? null]);
    const untilRun = Number(rows[0]?.[0] ?? MAX_PAUSE);
    next = Math.min(next, now() + (untilRun < 0 ? FAILURE_PAUSE : untilRun + MARGIN));
  }
  return next - now();
}

export async function keepSchedules(
  connection: Connection,
  settings: Settings,
  firstPause: number,
  stop: AbortSignal,
): Promise<void> {
  let pause = firstPause;
  while (await sleep(pause, stop)) {
    pause = await declareSchedules(connection, settings).catch((error) => {
      if (!stop.aborted)
        settings.logger.warn(`cannot declare the schedules, trying again: ${explain(error, "queen_producer")}`);
      return FAILURE_PAUSE;
    });
  }
}
