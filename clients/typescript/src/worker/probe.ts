// The probe of a worker: a file that stays fresh for as long as the worker could start a job.

import { accessSync, constants, rmSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import type { Settings } from "./settings.js";
import { summary } from "./settlement.js";

const TOUCH_INTERVAL_MS = 1000;

export interface Probe {
  /** Creates the file, and touches it every second, unless all worker slots are stuck, or the worker is stalled. */
  start(stuckSlots: () => number, isStalled: () => boolean): void;
  /** The queues for which the login lacks a role or a grant. While there is one, the file is gone. */
  readonly forbidden: ReadonlySet<string>;
  forbid(queue: string): void;
  allow(queue: string): void;
  /** Removes the file. */
  end(): void;
}

/** Throws if the file cannot be written. */
export function prepareProbe({ healthFile, concurrency, logger }: Settings): Probe {
  // The program may change its working directory.
  const file = healthFile === undefined ? undefined : resolve(healthFile);
  try {
    if (file) accessSync(exists(file) ? file : dirname(file), constants.W_OK);
  } catch (error) {
    throw new Error(`cannot write \`healthFile\`: ${summary(error)}`, { cause: error });
  }
  let [wasStuck, hasWarned] = [false, false];
  const withFile = (action: (file: string) => void) => {
    try {
      if (file) action(file);
    } catch (error) {
      if (!hasWarned) logger.warn(`cannot write \`healthFile\`: ${summary(error)}`);
      hasWarned = true;
    }
  };
  const remove = () => withFile((file) => rmSync(file, { force: true }));
  // That of a killed process must not pass for this one's.
  remove();
  const forbidden = new Set<string>();
  const check = (stuckSlots: () => number, isStalled: () => boolean) => {
    const isStuck = stuckSlots() >= concurrency;
    if (!isStuck && !isStalled() && forbidden.size === 0) withFile(touch);
    if (isStuck && !wasStuck) {
      logger.error(
        `all ${concurrency} places are stuck: the jobs in all worker slots have timed out, were cancelled or have lost their ` +
          "leases, but the functions ignore their signal. The worker starts no job until one returns, so restart it",
      );
    }
    wasStuck = isStuck;
  };
  let timer: NodeJS.Timeout | undefined;
  return {
    start(stuckSlots, isStalled) {
      check(stuckSlots, isStalled);
      timer = setInterval(check, TOUCH_INTERVAL_MS, stuckSlots, isStalled);
    },
    forbidden,
    forbid(queue) {
      forbidden.add(queue);
      remove();
    },
    allow(queue) {
      forbidden.delete(queue);
    },
    end() {
      clearInterval(timer);
      remove();
    },
  };
}

function exists(file: string): boolean {
  const found = statSync(file, { throwIfNoEntry: false });
  if (found && !found.isFile()) throw new Error(`${file} is not a regular file`);
  return found !== undefined;
}

/** Synchronous, because jobs can keep the thread pool busy while the worker is fine. */
function touch(file: string): void {
  if (exists(file)) utimesSync(file, new Date(), new Date());
  else writeFileSync(file, "");
}
