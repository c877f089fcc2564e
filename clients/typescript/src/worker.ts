// Starts and stops a worker. The module `main-loop` takes its jobs.

import { knownOptions } from "./common/input.js";
import { aborted, within } from "./common/waiting.js";
import { claimEvents } from "./events/duplicate-subscribers.js";
import { Connection } from "./worker/connection/connection.js";
import { Servers } from "./worker/connection/servers.js";
import { newWorkerName, sendHeartbeats } from "./worker/heartbeat.js";
import { MainLoop } from "./worker/main-loop.js";
import { prepareProbe } from "./worker/probe.js";
import { SchedulesAndRates } from "./worker/schedules-and-rates.js";
import { type ConnectionOptions, readSettings, type Settings, type WorkerOptions } from "./worker/settings.js";
import { declareAtStart, declareOnce } from "./worker/setup.js";
import { untilSignal } from "./worker/signals.js";

/** The seconds that a stopped worker waits for a database that hangs: for the errors of its start, or its last report. */
const LAST_STATEMENT_TIME = 2;

/** Takes jobs from queues, and runs their functions. It opens three connections. */
export class Worker {
  readonly #settings: Settings;

  constructor(options: WorkerOptions);
  /** @internal The worker of a subscriber. */
  constructor(options: WorkerOptions, events: object);
  constructor(options: WorkerOptions, events?: object) {
    this.#settings = readSettings(options, events);
  }

  /**
   * Runs jobs until `signal` aborts. The worker then waits for the running jobs, at most for the time `grace`, and gives
   * the others back. It throws only if it cannot start: later, it connects again for as long as it takes.
   *
   * Without a `signal`, it stops at SIGINT or SIGTERM. It then ends the process at a second signal, or soon after the
   * stop if functions still run. Otherwise the program must close whatever keeps the process alive.
   */
  async run(database: ConnectionOptions, options: { signal?: AbortSignal | undefined } = {}): Promise<void> {
    if (options instanceof AbortSignal) throw new TypeError("pass the signal as an option: `{ signal }`");
    knownOptions("run", options, ["signal"]);
    const { logger } = this.#settings;
    const servers = new Servers(database, logger);
    if (options.signal === undefined) return untilSignal((signal) => this.#serve(servers, signal), logger);
    if (!(options.signal instanceof AbortSignal)) throw new TypeError("`signal` must be an AbortSignal");
    await this.#serve(servers, options.signal);
  }

  /**
   * Creates the queues and schedules, and sets their options. A worker does this when it starts. If its login may not
   * declare them, it uses the queues as they are, so call this when you deploy.
   */
  async declare(database: ConnectionOptions): Promise<void> {
    const servers = new Servers(database, this.#settings.logger);
    servers.warnOfIgnoredOptions();
    const connection = new Connection(servers, this.#settings.lease);
    await declareOnce(connection, this.#settings).finally(() => connection.close());
  }

  /** Returns the number of functions that still run after the stop. */
  async #serve(servers: Servers, signal: AbortSignal): Promise<number> {
    const settings = this.#settings;
    const { queues, group, concurrency, jobs, logger } = settings;
    const names = [...jobs.keys()].join(", ");
    logger.info(
      `the worker serves the queues ${queues.join(", ")} for the group ${group}, ${concurrency} jobs at once: ${names}`,
    );
    servers.warnOfIgnoredOptions();
    let loop: MainLoop | undefined;
    const probe = prepareProbe(settings);
    // The loop aborts it, too, if the queues are empty.
    const stop = new AbortController();
    const onSignal = () => stop.abort();
    void aborted(stop.signal).then(() => {
      logger.info(`the worker stops, and waits up to ${settings.grace} s for ${loop?.slots.running.size ?? 0} jobs`);
    });
    if (signal.aborted) onSignal();
    signal.addEventListener("abort", onSignal);
    // Reports and schedules have a connection of their own, so that they delay no job.
    const connection = new Connection(servers, settings.lease);
    const name = newWorkerName();
    const schedulesAndRates = new SchedulesAndRates(connection, settings, name);
    let forgetSubscriber: (() => void) | undefined;
    try {
      forgetSubscriber = settings.events && claimEvents(settings, servers.identity);
      // Its successor may start while it ends its last events.
      if (forgetSubscriber) void aborted(stop.signal).then(forgetSubscriber);
      const starting = declareAtStart(connection, settings, schedulesAndRates, stop.signal);
      const givingUp = aborted(stop.signal).then(async () =>
        (await within(LAST_STATEMENT_TIME, starting)) ? starting : undefined,
      );
      const declared = await Promise.race([starting, givingUp]);
      // A worker that is stopped by now may have declared a schedule, which its last report frees.
      if (declared) {
        loop = new MainLoop(settings, declared, servers, name, stop, probe);
        const ending = new AbortController();
        const reports = sendHeartbeats(connection, settings, name, loop, ending.signal);
        void schedulesAndRates.run(ending.signal);
        await loop.run();
        ending.abort();
        await within(LAST_STATEMENT_TIME, reports);
      }
    } finally {
      forgetSubscriber?.();
      signal.removeEventListener("abort", onSignal);
      await connection.close();
      probe.end();
    }
    const left = loop?.slots.running.size ?? 0;
    if (left > 0) logger.warn(`${left} jobs ignore their signal, and were given back`);
    logger.info("the worker has stopped");
    return left;
  }
}
