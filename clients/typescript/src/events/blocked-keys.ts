// Writes to the log how many keys wait behind a dead letter. The worker asks the broker, because other processes and the
// broker itself also make dead letters.

import type { Logger } from "../common/log.js";
import { now } from "../common/waiting.js";
import { explain, mayNotCall } from "../worker/connection/advice.js";
import type { Connection } from "../worker/connection/connection.js";
import { COUNT_BLOCKED_KEYS } from "../worker/statements.js";

/** The seconds between two counts while keys are blocked. Only a count of 0 is cheap. */
const RECOUNT_INTERVAL = 60;

const ADVICE = "A key stays blocked until you replay, repair or discard its dead letters in queen.blocked_keys";

/** Watches the ordered queues of one worker. */
export class BlockedKeys {
  readonly #logged: Map<string, number>;
  #nextCount = -Infinity;
  #canCount = true;

  constructor(
    queues: Iterable<string>,
    private readonly group: string,
    private readonly logger: Logger,
  ) {
    this.#logged = new Map([...queues].map((queue) => [queue, 0]));
  }

  /** Logs each number that differs from the last one. */
  async logChanges(connection: Connection): Promise<void> {
    if (now() < this.#nextCount) return;
    for (const [queue, logged] of this.#logged) {
      const keys = await this.#count(connection, queue);
      if (keys === undefined || keys === logged) continue;
      this.#logged.set(queue, keys);
      if (keys > 0) this.logger.warn(`${this.#describe(queue, keys)}. ${ADVICE}`);
      else this.logger.info(this.#describe(queue, keys));
    }
    if ([...this.#logged.values()].some((keys) => keys > 0)) this.#nextCount = now() + RECOUNT_INTERVAL;
  }

  /** Says what a worker leaves behind that has run until its queues were empty. */
  async warnAtEnd(connection: Connection): Promise<void> {
    for (const queue of this.#logged.keys()) {
      const keys = await this.#count(connection, queue);
      if (keys) this.logger.warn(`the worker ends, but ${this.#describe(queue, keys)}. ${ADVICE}`);
    }
  }

  #describe(queue: string, keys: number): string {
    return `the group \`${this.group}\` has ${keys} blocked ${keys === 1 ? "key" : "keys"} in the queue \`${queue}\``;
  }

  async #count(connection: Connection, queue: string): Promise<number | undefined> {
    if (!this.#canCount) return undefined;
    try {
      return Number((await connection.fetch(COUNT_BLOCKED_KEYS, [queue, this.group])).rows[0]?.[0]);
    } catch (error) {
      if (mayNotCall(error)) this.#canCount = false;
      else this.logger.info(`cannot count the blocked keys of the queue \`${queue}\`: ${explain(error)}`);
      return undefined;
    }
  }
}
