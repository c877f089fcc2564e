// Writes to the log what a worker leaves behind that has run until its queues were empty.

import { explain } from "./connection/advice.js";
import type { Connection } from "./connection/connection.js";
import type { Settings } from "./settings.js";
import { BRIEF_LOCK_TIMEOUT, COUNT_SCHEDULED, COUNT_WAITING, MAY_COUNT } from "./statements.js";

/** `queen.job_counts` stops there. */
const MAX_COUNTED = 10_000;

/** Counts only what the login may count, because PostgreSQL would log a refusal. */
export async function warnOfLeftMessages(connection: Connection, { queues, group, logger }: Settings): Promise<void> {
  try {
    const allowed = (await connection.fetch(MAY_COUNT, [])).rows.map(([name]) => name);
    if (allowed.includes("backlog")) {
      for (const [queue, messages] of (await connection.fetch(COUNT_WAITING, [queues, group], BRIEF_LOCK_TIMEOUT)).rows) {
        logger.warn(
          `the worker ends, but ${messages} message(s) of the queue \`${queue}\` wait for the group \`${group}\`, ` +
            "which may be paused or have blocked keys",
        );
      }
    }
    if (allowed.includes("job_counts")) {
      for (const [queue, messages] of (await connection.fetch(COUNT_SCHEDULED, [queues, group], BRIEF_LOCK_TIMEOUT)).rows) {
        const count = Number(messages) < MAX_COUNTED ? messages : `at least ${messages}`;
        logger.warn(`the worker ends, but the queue \`${queue}\` has ${count} scheduled message(s)`);
      }
    } else {
      logger.info("the worker ends, and may leave scheduled messages: only a queen_viewer can count them");
    }
  } catch (error) {
    logger.info(`cannot count the messages that the worker leaves behind: ${explain(error)}`);
  }
}
