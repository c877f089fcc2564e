// A subscriber's pops, which also complete the events that are done: see docs/internals/subscriber-loop.md.

import { after, now } from "../common/waiting.js";
import { type Connection, type Row, sqlState, type Value } from "../worker/connection/connection.js";
import type { Held, Leases } from "../worker/leases.js";
import { COMMITTED, DONE, type Settlement } from "../worker/settlement.js";
import type { Settler } from "../worker/settler.js";
import {
  BRIEF_LOCK_TIMEOUT,
  COMPLETE_AND_TAKE_EVENTS,
  isMessage,
  partitionOf,
  TAKE_EVENTS,
} from "../worker/statements.js";
import type { Pace } from "./pace.js";

/** How long a completion waits for the next pop while the one before it hangs, in seconds. */
const MAX_KEEP_TIME = 0.1;

/** After so many full pops in a row, completions go separately, so that no pop waits for the disk. */
const BACKLOG_POPS = 2;

type Answer = { rows: Row[]; sentAt: number };

/** Keeps completions from the settler while a pop is about to be sent. */
export class EventPops {
  readonly #kept: Held[] = [];
  #timer: NodeJS.Timeout | undefined;
  #isPopNear = false;
  #fullPops = 0;
  /** The events of a failed statement. Until they are settled, the next one would probably fail, too. */
  #failed: Held[] = [];

  constructor(
    private readonly connection: Connection,
    private readonly leases: Leases,
    private readonly settler: Settler,
    private readonly pace: Pace,
  ) {}

  /** Notes the end of a handler, and returns whether the next pop settles its events. */
  offer(held: Held, settlement: Settlement): boolean {
    const isKept = settlement === DONE && this.#mayKeep();
    if (isKept) {
      this.#kept.push(held);
      this.#timer ??= after(MAX_KEEP_TIME, () => this.#handOver());
    }
    if (held.message.event?.more) this.pace.endPause(isKept || settlement === COMMITTED ? "pop" : "wait");
    return isKept;
  }

  /** Leaves all completions to the settler, because no pop comes soon. */
  release(): void {
    this.#isPopNear = false;
    this.#handOver();
  }

  /** Takes the values of `TAKE_EVENTS`, and returns its rows. */
  async pop(values: Value[], places: number): Promise<Answer> {
    this.pace.beginPop();
    this.#isPopNear = true;
    this.#failed = this.#failed.filter((held) => this.leases.has(held));
    const done = this.#takeKept();
    const answer = await (done.length > 0 ? this.#completeAndPop(done, values) : this.#popAlone(values));
    // The next event of a key must wait for the completion's commit anyway.
    const freed = new Set(done.filter(({ message }) => message.event?.more).map(({ message }) => message.partitionId));
    const isFull = answer.rows.length >= places && answer.rows.some((row) => !freed.has(partitionOf(row)));
    this.#fullPops = isFull ? this.#fullPops + 1 : 0;
    return answer;
  }

  #mayKeep(): boolean {
    return this.#isPopNear && this.settler.canAckLeases && this.#failed.length === 0 && this.#fullPops < BACKLOG_POPS;
  }

  #takeKept(): Held[] {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    return this.#kept.splice(0);
  }

  #handOver(): void {
    this.settler.complete(this.#takeKept());
  }

  #popAlone(values: Value[]): Promise<Answer> {
    return this.connection.fetch(TAKE_EVENTS, values);
  }

  async #completeAndPop(done: Held[], values: Value[]): Promise<Answer> {
    const ids = this.leases.ids(done);
    let answer: Answer;
    try {
      answer = await this.connection.fetch(COMPLETE_AND_TAKE_EVENTS, [...values, ids], BRIEF_LOCK_TIMEOUT);
    } catch (error) {
      const isRefused = sqlState(error) !== undefined;
      this.#failed = done;
      this.settler.complete(done, { mayBeSettled: !isRefused });
      this.#handOver();
      if (!isRefused) throw error;
      // The worker may have begun to stop.
      return this.#isPopNear ? this.#popAlone(values) : { rows: [], sentAt: now() };
    }
    const ended = new Set(answer.rows.filter((row) => !isMessage(row)).map(([id]) => id));
    for (const held of done) {
      if (ended.has(held.message.leaseId)) this.settler.complete([held]);
      else this.leases.remove(held);
    }
    return { ...answer, rows: answer.rows.filter(isMessage) };
  }
}
