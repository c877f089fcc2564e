// Tells the database that a worker is alive, for the console. Jobs do not depend on it.

import { hostname } from "node:os";
import { explain } from "./advice.js";
import type { Connection } from "./connection.js";
import type { Leases } from "./leases.js";
import type { Settings } from "./settings.js";
import { REPORT } from "./statements.js";
import { sleep } from "./waiting.js";

/** A test compares it with those of package.json and the workspace. Bundlers lose a package.json. */
export const VERSION = "0.3.0";

const REPORT_SECONDS = 10;

let workersOfProcess = 0;

/** Reports until the worker has ended, and then once more. */
export async function reportPresence(
  connection: Connection,
  { group, queues, concurrency, logger }: Settings,
  leases: Leases,
  ended: AbortSignal,
): Promise<void> {
  const name = `${hostname()} ${process.pid}${++workersOfProcess > 1 ? `/${workersOfProcess}` : ""}`;
  let hasWarned = false;
  const report = async (more: { stopped?: true }) => {
    const details = { library: `typescript ${VERSION}`, concurrency, leases: leases.ids(), ...more };
    await connection.fetch(REPORT, [name, group, queues, JSON.stringify(details)]).catch((error) => {
      if (!hasWarned && !ended.aborted) logger.warn(`cannot report this worker to the console: ${explain(error)}`);
      hasWarned = true;
    });
  };
  do await report({});
  while (await sleep(REPORT_SECONDS, ended));
  await report({ stopped: true });
}
