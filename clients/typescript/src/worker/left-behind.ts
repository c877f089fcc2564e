// Writes to the log what a worker leaves behind that has run until its queues were empty.

import { explain } from "./connection/advice.js";
import type { Connection } from "./connection/connection.js";
import type { Settings } from "./settings.js";
import { BRIEF_LOCK_TIMEOUT, COUNT_SCHEDULED, COUNT_SCHEDULED_AS_SERVICE, COUNT_WAITING, MAY_COUNT } from "./statements.js";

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
    let uncounted: readonly unknown[] = queues;
    if (allowed.includes("job_counts") || allowed.includes("count_jobs")) {
      const statement = allowed.includes("job_counts") ? COUNT_SCHEDULED : COUNT_SCHEDULED_AS_SERVICE;
      const { rows } = await connection.fetch(statement, [queues, group], BRIEF_LOCK_TIMEOUT);
      uncounted = rows.filter(([, messages]) => messages === null).map(([queue]) => queue);
      for (const [queue, messages, isComplete] of rows.filter(([, messages]) => messages !== null)) {
        const count = isComplete === "true" ? messages : `at least ${messages}`;
        logger.warn(`the worker ends, but the queue \`${queue}\` has ${count} scheduled message(s)`);
      }
    }
    // This is no warning, because a worker with the recommended permissions gets it at each end.
    if (uncounted.length > 0) {
      logger.info(
        `the worker ends, and may leave scheduled messages in \`${uncounted.join("`, `")}\`, which its login may not count. ` +
          "As a queen_viewer, run: SELECT queue, count(*) FROM queen.timers GROUP BY queue;",
      );
    }
  } catch (error) {
    logger.info(`cannot count the messages that the worker leaves behind: ${explain(error)}`);
  }
}
