// Jobs that this worker's code does not fit. During a deployment, older or newer code may have enqueued them.

import { explain } from "./advice.js";
import type { Connection } from "./connection.js";
import { isObject, isStorable } from "./input.js";
import { type Envelope, isBatch, type Message } from "./message.js";
import { noEventHandler, noHandler, type Settlement, splitBatch, undecodable } from "./policy.js";
import type { Settings } from "./settings.js";
import { HAS_HANDLER } from "./statements.js";
import { now } from "./waiting.js";

/** The seconds before a waiting job is delivered again. */
const WAIT_PAUSE = 10;

/** The same if another worker knows its type. For so long, the worker also relies on that answer. */
const HANDOVER_PAUSE = 1;

/** Producers choose the names of arguments, so the worker remembers only so many, and so much of each. */
const MAX_DROPPED_NAMES = 1000;
const MAX_NAME_LENGTH = 100;

export class Mismatches {
  /** By queue and job type. It has the running questions, and those whose answer was true. */
  readonly #answers = new Map<string, { hasHandler: Promise<boolean>; validUntil: number }>();
  readonly #dropped = new Set<string>();

  constructor(
    private readonly connection: Connection,
    private readonly settings: Settings,
    private readonly worker: string,
  ) {}

  async ofUnknownType(envelope: Envelope, message: Message): Promise<Settlement> {
    const dead = (message.event ? noEventHandler : noHandler)(envelope.name);
    if (this.settings.unknownJobsWait === 0) return dead;
    try {
      if (!(await this.#hasHandler(message.queue, envelope.name))) return this.#waiting(dead, envelope, message);
      return { status: "release", error: "another worker has a handler for it", delay: HANDOVER_PAUSE };
    } catch (error) {
      this.settings.logger.warn(`cannot ask whether another worker has a handler: ${explain(error)}`);
      return { status: "release", error: "another worker may have a handler for it", delay: HANDOVER_PAUSE };
    }
  }

  ofUnfitPayload(problem: string, envelope: Envelope, message: Message): Settlement {
    if (isBatch(message)) return splitBatch(problem);
    return this.#waiting(undecodable(problem), envelope, message);
  }

  /** Warns of the members of a payload that its schema has left out. */
  warnOfDropped(job: string, names: string[], output: unknown): void {
    for (const name of names) {
      if (!isObject(output) || name in output || this.#dropped.size >= MAX_DROPPED_NAMES) continue;
      const warning = `the schema of the job \`${job}\` drops \`payload.${name.slice(0, MAX_NAME_LENGTH)}\``;
      if (!this.#dropped.has(warning)) this.settings.logger.warn(`${warning}; the job runs without it`);
      this.#dropped.add(warning);
    }
  }

  #waiting(dead: Settlement, { enqueuedAtMs }: Envelope, { poppedAtMs }: Message): Settlement {
    const left = (this.settings.unknownJobsWait ?? 0) - Math.max(0, poppedAtMs - enqueuedAtMs) / 1000;
    if (left <= 0) return dead;
    return { status: "release", error: `it waits for other code: ${dead.error}`, delay: Math.min(left, WAIT_PAUSE) };
  }

  async #hasHandler(queue: string, type: string): Promise<boolean> {
    // No worker can have such a type, and the statement would fail at each delivery.
    if (type === "" || !isStorable(type)) return false;
    const key = `${queue}\0${type}`;
    const known = this.#answers.get(key);
    if (known && now() < known.validUntil) return known.hasHandler;
    const asking = this.connection.fetch(HAS_HANDLER, [queue, this.settings.group, type, this.worker]);
    const answer = { hasHandler: asking.then(({ rows }) => rows[0]?.[0] === "t"), validUntil: Infinity };
    this.#answers.set(key, answer);
    if (await answer.hasHandler.catch(() => false)) answer.validUntil = now() + HANDOVER_PAUSE;
    else this.#answers.delete(key);
    return answer.hasHandler;
  }
}
