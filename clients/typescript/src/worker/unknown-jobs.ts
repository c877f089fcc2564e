// Jobs that this worker's code does not fit. During a deployment, older or newer code may have enqueued them.

import { isObject, isStorable } from "../common/input.js";
import { Warnings } from "../common/log.js";
import { RETRY_PAUSE } from "../common/waiting.js";
import { explain } from "./connection/advice.js";
import type { Connection } from "./connection/connection.js";
import { type Envelope, isBatch, type Message } from "./message.js";
import type { Settings } from "./settings.js";
import { noEventHandler, noHandler, type Settlement, splitBatch, undecodable } from "./settlement.js";
import { REFUSE } from "./statements.js";

/** Producers choose the names of arguments. */
const MAX_NAME_LENGTH = 100;

export class UnknownJobs {
  readonly #warnings: Warnings;

  constructor(
    private readonly connection: Connection,
    private readonly settings: Settings,
    private readonly worker: string,
  ) {
    this.#warnings = new Warnings(settings.logger);
  }

  async ofUnknownType(envelope: Envelope, message: Message): Promise<Settlement> {
    const dead = (message.event ? noEventHandler : noHandler)(envelope.name);
    // No worker can have a type that the database cannot store.
    return this.#refuse(dead, message, isStorable(envelope.name) ? envelope.name : null);
  }

  async ofUnfitPayload(problem: string, message: Message): Promise<Settlement> {
    if (isBatch(message)) return splitBatch(problem);
    return this.#refuse(undecodable(problem), message, null);
  }

  /** Warns of the members of a payload that its schema has left out. */
  warnOfDropped(job: string, names: string[], output: unknown): void {
    for (const name of names) {
      if (!isObject(output) || name in output) continue;
      const warning = `the schema of the job \`${job}\` drops \`payload.${name.slice(0, MAX_NAME_LENGTH)}\``;
      this.#warnings.once(`${warning}; the job runs without it`);
    }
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
