// Tells the database that a worker is alive, for the console and for workers with other code.

import { hostname } from "node:os";
import { shared } from "../common/shared.js";
import { now, sleep } from "../common/waiting.js";
import { explain } from "./connection/advice.js";
import type { Connection } from "./connection/connection.js";
import type { MainLoop } from "./main-loop.js";
import type { Settings } from "./settings.js";
import { REPORT } from "./statements.js";

/** A test compares it with those of package.json and the workspace. Bundlers lose a package.json. */
export const VERSION = "0.10.0";

const REPORT_SECONDS = 10;

const workers = shared("workers", () => ({ started: 0 }));

export function newWorkerName(): string {
  return `${hostname()} ${process.pid}${++workers.started > 1 ? `/${workers.started}` : ""}`;
}

/** Reports until the worker has ended, and then once more. */
export async function sendHeartbeats(
  connection: Connection,
  { group, queues, concurrency, jobs, events, logger }: Settings,
  name: string,
  loop: MainLoop,
  ended: AbortSignal,
): Promise<void> {
  const constant = { library: `typescript ${VERSION}`, concurrency, jobTypes: [...jobs.keys()], subscriber: events };
  let hasWarned = false;
  const report = async (more: { stopped?: true }) => {
    const state = { leases: loop.leases.ids(), stuck: loop.slots.countStuck(), stallReason: loop.stalls.reason };
    const details = { ...constant, ...state, ...more };
    try {
      await connection.fetch(REPORT, [name, group, queues, JSON.stringify(details)]);
      loop.slots.reportedAt = now();
      if (!ended.aborted) await loop.blockedKeys.logChanges(connection);
    } catch (error) {
      if (!hasWarned && !ended.aborted) logger.warn(`cannot report this worker to the console: ${explain(error)}`);
      hasWarned = true;
    }
  };
  do await report({});
  while (await sleep(REPORT_SECONDS, ended));
  await report({ stopped: true });
}
