// Sends the progress of one job. Renewals of leases share the connection, so a job has at most one statement under way.

import type { Logger } from "../common/log.js";
import { now, sleep } from "../common/waiting.js";
import { explain } from "./connection/advice.js";
import type { Connection } from "./connection/connection.js";
import type { Message } from "./message.js";
import { SET_PROGRESS } from "./statements.js";

/** The shortest time between two statements for a running job, in seconds. */
const SEND_INTERVAL = 0.1;

export class ProgressSender {
  #sent: Promise<void> = Promise.resolve();
  #nextAt = 0;
  readonly #finished = new AbortController();
  #unsent: string | undefined;

  constructor(
    private readonly connection: Connection,
    private readonly message: Message,
    private readonly logger: Logger,
  ) {}

  set(json: string): void {
    if (this.#unsent === undefined) this.#sent = this.#sent.then(() => this.#send());
    this.#unsent = json;
  }

  /** Sends the newest progress at once. It never rejects. */
  finish(): Promise<void> {
    this.#finished.abort();
    return this.#sent;
  }

  async #send(): Promise<void> {
    if (now() < this.#nextAt) await sleep(this.#nextAt - now(), this.#finished.signal);
    this.#nextAt = now() + SEND_INTERVAL;
    const { id, leaseId, transactionId } = this.message;
    const values = [leaseId, transactionId, this.#unsent ?? null];
    this.#unsent = undefined;
    await this.connection.fetch(SET_PROGRESS, values).catch((error) => {
      this.logger.warn(`cannot store the progress of job ${id}: ${explain(error)}`);
    });
  }
}
