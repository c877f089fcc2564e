// Starts and stops a worker. The module `loop` takes its jobs.

import { constants } from "node:os";
import { Connection } from "./connection.js";
import { declareAtStart, declareOnce } from "./declare.js";
import { knownOptions } from "./input.js";
import { Loop } from "./loop.js";
import { reportPresence } from "./presence.js";
import { keepSchedules } from "./schedules.js";
import { type ConnectionOptions, Servers } from "./servers.js";
import { readSettings, type Settings, type WorkerOptions } from "./settings.js";
import { aborted, after, within } from "./waiting.js";

const STOP_SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** The seconds that a stopped worker waits for a database that hangs: for the errors of its start, or its last report. */
const LAST_STATEMENT_TIME = 2;

/** The seconds that a program has for its own cleanup, if functions that ignore their signal keep it alive. */
const EXIT_TIME = 3;

/** Takes jobs from queues, and runs their functions. It opens three connections. */
export class Worker {
  readonly #settings: Settings;

  constructor(options: WorkerOptions) {
    this.#settings = readSettings(options);
  }

  /**
   * Runs jobs until `signal` aborts. The worker then waits for the running jobs, at most for the time `grace`, and gives
   * the others back. It throws only if it cannot start: later, it connects again for as long as it takes.
   *
   * Without a `signal`, it stops at SIGINT or SIGTERM. It then ends the process at a second signal, or soon after the
   * stop if functions still run.
   */
  async run(database: ConnectionOptions, options: { signal?: AbortSignal | undefined } = {}): Promise<void> {
    if (options instanceof AbortSignal) throw new TypeError("pass the signal as an option: `{ signal }`");
    knownOptions("run", options, ["signal"]);
    const servers = new Servers(database);
    if (options.signal !== undefined) {
      if (!(options.signal instanceof AbortSignal)) throw new TypeError("`signal` must be an AbortSignal");
      await this.#serve(servers, options.signal);
      return;
    }
    const stop = new AbortController();
    const onSignal = (name: (typeof STOP_SIGNALS)[number]) =>
      stop.signal.aborted ? process.exit(128 + constants.signals[name]) : stop.abort();
    for (const name of STOP_SIGNALS) process.on(name, onSignal);
    try {
      if ((await this.#serve(servers, stop.signal)) > 0) after(EXIT_TIME, () => process.exit()).unref();
    } finally {
      for (const name of STOP_SIGNALS) process.off(name, onSignal);
    }
  }

  /**
   * Creates the queues and schedules, and sets their options. A worker does this when it starts. If its login lacks the
   * role `queen_admin`, it logs a warning and uses the queues as they are, so call this when you deploy.
   */
  async declare(database: ConnectionOptions): Promise<void> {
    const connection = new Connection(new Servers(database), this.#settings.lease);
    await declareOnce(connection, this.#settings).finally(() => connection.close());
  }

  /** Returns the number of functions that still run after the stop. */
  async #serve(servers: Servers, stop: AbortSignal): Promise<number> {
    const settings = this.#settings;
    const { queues, group, concurrency, jobs, logger } = settings;
    const names = [...jobs.keys()].join(", ");
    logger.info(
      `the worker serves the queues ${queues.join(", ")} for the group ${group}, ${concurrency} jobs at once: ${names}`,
    );
    // Reports and schedules have a connection of their own, so that they delay no job.
    const connection = new Connection(servers, settings.lease);
    try {
      const starting = declareAtStart(connection, settings, stop);
      const givingUp = aborted(stop).then(async () =>
        (await within(LAST_STATEMENT_TIME, starting)) ? starting : undefined,
      );
      const declared = await Promise.race([starting, givingUp]);
      if (!declared || stop.aborted) return 0;
      const loop = new Loop(settings, declared, servers, stop);
      const ending = new AbortController();
      const reports = reportPresence(connection, settings, loop.leases, ending.signal);
      void keepSchedules(connection, settings, declared.schedulePause, stop);
      await loop.run();
      ending.abort();
      await within(LAST_STATEMENT_TIME, reports);
      if (loop.running.size > 0) logger.warn(`${loop.running.size} jobs ignore their signal, and were given back`);
      return loop.running.size;
    } finally {
      await connection.close();
    }
  }
}
