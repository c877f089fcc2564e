// Jobs that this worker's code does not fit. During a deployment, older or newer code may have enqueued them.

import { isStorable } from "../common/input.js";
import { RETRY_PAUSE } from "../common/waiting.js";
import { explain } from "./connection/advice.js";
import type { Connection } from "./connection/connection.js";
import { type Envelope, isBatch, type Message } from "./message.js";
import type { Settings } from "./settings.js";
import { noEventHandler, noHandler, type Settlement, splitBatch, undecodable } from "./settlement.js";
import { REFUSE } from "./statements.js";

export class UnknownJobs {
  constructor(
    private readonly connection: Connection,
    private readonly settings: Settings,
    private readonly worker: string,
  ) {}

  async ofUnknownType(envelope: Envelope, message: Message): Promise<Settlement> {
    const dead = (message.event ? noEventHandler : noHandler)(envelope.name);
    // No worker can have a type that the database cannot store.
    return this.#refuse(dead, message, isStorable(envelope.name) ? envelope.name : null);
  }

  async ofUnfitPayload(problem: string, message: Message): Promise<Settlement> {
    if (isBatch(message)) return splitBatch(problem);
    return this.#refuse(undecodable(problem), message, null);
  }

  /** Lets the broker decide whether the job waits. */
  async #refuse(dead: Settlement, { leaseId, transactionId }: Message, type: string | null): Promise<Settlement> {
    let delay = RETRY_PAUSE;
    try {
      const { rows } = await this.connection.fetch(REFUSE, [
        leaseId,
        transactionId,
        this.worker,
        type,
        this.settings.unknownJobsWait ?? null,
      ]);
      if (rows[0]?.[0] === null) return dead;
      delay = Number(rows[0]?.[0]);
    } catch (error) {
      this.settings.logger.warn(`cannot ask whether a job waits for other code: ${explain(error)}`);
    }
    return { status: "release", error: `it waits for other code: ${dead.error}`, delay };
  }
}
