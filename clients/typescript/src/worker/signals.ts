// Stops a worker at SIGINT or SIGTERM, and looks after the process whose signal it has taken.

import { constants } from "node:os";
import type { Logger } from "../common/log.js";
import { shared } from "../common/shared.js";
import { after, now } from "../common/waiting.js";

const STOP_SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** The seconds that a program has for its own cleanup after the stop. */
const EXIT_TIME = 3;

/** The same signal within so many seconds is no second one. A launcher such as npm passes on what its whole group has got. */
const ECHO_TIME = 1;

/** The workers of the process that wait for a signal, or stop after one. Only the last one warns. */
const listening = shared<{ workers: number; warning?: NodeJS.Timeout }>("signals", () => ({ workers: 0 }));

/** `serve` runs a worker until its signal aborts, and returns the number of functions that still run. */
export async function untilSignal(serve: (stop: AbortSignal) => Promise<number>, logger: Logger): Promise<void> {
  const stop = new AbortController();
  let firstAt: number | undefined;
  const onSignal = (name: (typeof STOP_SIGNALS)[number]) => {
    if (firstAt === undefined) {
      firstAt = now();
      stop.abort(name);
    } else if (name !== stop.signal.reason || now() > firstAt + ECHO_TIME) process.exit(128 + constants.signals[name]);
  };
  for (const name of STOP_SIGNALS) process.on(name, onSignal);
  clearTimeout(listening.warning);
  listening.workers++;
  try {
    if ((await serve(stop.signal)) > 0) {
      after(EXIT_TIME, () => process.exit()).unref();
    } else if (stop.signal.aborted && listening.workers === 1) {
      const warning =
        `the worker has taken ${stop.signal.reason} and stopped ${EXIT_TIME} s ago, but the process still runs. ` +
        "Close its pools and servers when `run` has returned";
      listening.warning = after(EXIT_TIME, () => logger.warn(warning)).unref();
    }
  } finally {
    listening.workers--;
    for (const name of STOP_SIGNALS) process.off(name, onSignal);
  }
}
