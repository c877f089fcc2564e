// Notices that the connection of a handler under `once` has gone silent. The worker would renew its lease for ever.
//
// A statement or a commit may take any time, so they have no deadline. The server is asked instead: once a commit is slow,
// or after the worker's own connection was silent.

import { setTimeout as delay } from "node:timers/promises";
import type { Logger } from "../common/log.js";
import { after, now } from "../common/waiting.js";
import { type Connection, isLasting } from "../worker/connection/connection.js";
import { summary } from "../worker/settlement.js";
import { END_SILENT_SESSION, SESSION_STATE } from "./statements.js";

/** All times are seconds. */
const CHECK_INTERVAL = 2;

/** The time for a step that waits for no lock. */
const ANSWER_TIMEOUT = 10;

/** For some time after a silence, an ORM may hang in its BEGIN on an old connection, so the wait for it has a limit. */
const POOL_SUSPECT_TIME = 600;
const POOL_TIMEOUT = 30;

/** What `once` waits for. `ending` is a commit or a rollback. */
export type Step = "connecting" | "beginning" | "working" | "ending" | "done";

/** Watches one transaction. */
export class Watchdog {
  /** The id of the transaction and that of its server, once it has begun. */
  names: [string, string] | undefined;
  /** Resolves with the step in which the connection is taken for dead. */
  readonly silence: Promise<Step>;
  #step: Step = "connecting";
  #heardAt = now();
  #timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly connection: Connection,
    private readonly logger: Logger,
  ) {
    this.silence = new Promise((resolve) => this.#checkLater(resolve));
  }

  enter(step: Step): void {
    if (this.#step === "done") return;
    this.#step = step;
    this.#heardAt = now();
    if (step === "done") clearTimeout(this.#timer);
  }

  /** Ends a session that a proxy keeps after its connection is closed, because the next attempt needs its locks. */
  async freeLocks(): Promise<void> {
    while (this.names && !this.connection.isClosedForGood) {
      const state = await this.#sessionState();
      if (state === "gone") return;
      try {
        if (state === "silent") await this.connection.fetch(END_SILENT_SESSION, this.names);
      } catch (error) {
        this.logger.warn(`cannot end the session of the abandoned transaction ${this.names[0]}: ${summary(error)}`);
        if (isLasting(error)) return;
      }
      await delay(CHECK_INTERVAL * 1000, undefined, { ref: false });
    }
  }

  #checkLater(onSilence: (step: Step) => void): void {
    this.#timer = after(CHECK_INTERVAL, async () => {
      // If a job has blocked the event loop, the answer may be there, but unread.
      await new Promise(setImmediate);
      if (this.#step === "done" || this.connection.isClosedForGood) return;
      if (await this.#isSilent()) onSilence(this.#step);
      else this.#checkLater(onSilence);
    }).unref();
  }

  async #isSilent(): Promise<boolean> {
    const { silentAt } = this.connection;
    const heardAt = this.#heardAt;
    if (this.#step === "connecting") return now() > heardAt + POOL_TIMEOUT && now() < silentAt + POOL_SUSPECT_TIME;
    const isSuspect = this.#step === "working" ? silentAt > heardAt : now() > heardAt + ANSWER_TIMEOUT;
    if (!isSuspect) return false;
    const state = await this.#sessionState();
    if (this.#heardAt !== heardAt) return false;
    if (state === "heard") this.#heardAt = now();
    return state === "silent" || state === "gone";
  }

  /** Returns nothing during an outage, which the renewals report. */
  async #sessionState(): Promise<string | undefined> {
    if (!this.names) return "gone";
    const answer = await this.connection.fetch(SESSION_STATE, this.names).catch(() => undefined);
    return answer && (answer.rows[0]?.[0] ?? "gone");
  }
}
