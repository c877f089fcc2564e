// Runs `firstTime` for a worker's functions, and warns of the uses that lose work.

import { type Logger, Warnings } from "../common/log.js";
import { fetchText } from "../drivers/database.js";
import type { Query } from "../drivers/driver.js";
import { JobError } from "../errors.js";
import { type Envelope, marksOf, type Message } from "../worker/message.js";
import { CURRENT_TRANSACTION } from "./statements.js";

const COUNT_NEW = `SELECT
  (count(*) FILTER (WHERE queen.process_once($1::text, id::uuid, consumer_group => $3::text)))::text AS result
  FROM unnest(string_to_array($2::text, ',')) id`;

/** Producers choose the types that a handler of `*` gets. */
const MAX_CHECKED_TYPES = 1000;

export class FirstTimes {
  /** The check for a transaction costs a statement, so each type gets it once. */
  readonly #checkedTypes = new Set<string>();
  readonly #asked = new WeakSet<Message>();
  readonly #warnings: Warnings;

  constructor(
    private readonly group: string,
    logger: Logger,
  ) {
    this.#warnings = new Warnings(logger);
  }

  async ask(query: Query, message: Message, envelope: Envelope): Promise<boolean> {
    const { consumer, ids } = marksOf(message, envelope);
    const count = Number(await fetchText(query, COUNT_NEW, [consumer, ids.join(), this.group]));
    const type = envelope.name.slice(0, 255);
    if (count > 0) await this.#checkTransaction(query, type);
    else if (message.failures > 0 && !this.#asked.has(message)) {
      this.#warnings.once(
        `\`firstTime\` is false in a retry of \`${type}\`. If the failed attempt has called it outside a transaction, ` +
          "or has committed early, the rest of its work is never done. Use `once`",
      );
    }
    this.#asked.add(message);
    // The events then come again one by one.
    if (count > 0 && count < ids.length) throw new JobError("some events of the batch were handled before");
    return count > 0;
  }

  async #checkTransaction(query: Query, type: string): Promise<void> {
    if (this.#checkedTypes.has(type) || this.#checkedTypes.size >= MAX_CHECKED_TYPES) return;
    this.#checkedTypes.add(type);
    // The mark may be committed, so a failed check must not keep the function from its work.
    if ((await fetchText(query, CURRENT_TRANSACTION, []).catch(() => undefined)) !== "none") return;
    this.#warnings.once(
      `\`${type}\` calls \`firstTime\` outside a transaction, so a retry would skip its work. Use \`once\``,
    );
  }
}
