// Keeps a backlog of batches whole while their handler's target is down.
//
// A failed batch is split, to find its bad event. If more batches fail before any event has ended, an outage is the
// likelier cause, so they come again whole. Now and then another one is split, because the single events may have gone
// to other processes.
//
// Scattered bad events also fail several batches in a row. Then the single events succeed, and for the next minute that
// many failed batches, and some more, are all split. An outage during that minute shows in single events that all fail.

import { now } from "../common/waiting.js";

/** In seconds. */
const FIRST_PAUSE = 1;
const MAX_PAUSE = 60;
const SCATTERED_TIME = 60;

const PAUSES_BETWEEN_SPLITS = 4;
const SPARE_SPLITS = 32;
const FAILED_EVENTS_OF_OUTAGE = 10;

/** How a call has ended, or would have for a single event. */
export interface Call {
  readonly outcome: "done" | "retry" | "dead";
  readonly attempt: number;
  readonly isBatch: boolean;
}

class History {
  /** Zero if an event has ended since the last failed batch. */
  #pause = 0;
  #splitAt = 0;
  /** Since a single event has succeeded. */
  #failedBatches = 0;
  /** The same for single events in their first attempt. Later attempts of bad events say nothing about the target. */
  #failedEvents = 0;
  #allowedSplits = 0;
  #allowedUntil = 0;

  note({ outcome, attempt, isBatch }: Call, time: number): number | undefined {
    if (outcome !== "retry") this.#pause = 0;
    if (isBatch) return outcome === "retry" ? this.#noteFailedBatch(time) : undefined;
    if (outcome === "done") this.#noteSingleSuccess(time);
    else if (attempt === 1) this.#failedEvents++;
    return undefined;
  }

  #splitsInARow(time: number): number {
    return time < this.#allowedUntil && this.#failedEvents < FAILED_EVENTS_OF_OUTAGE ? this.#allowedSplits : 0;
  }

  #noteSingleSuccess(time: number): void {
    if (this.#failedBatches > 1 && this.#failedEvents < FAILED_EVENTS_OF_OUTAGE) {
      this.#allowedSplits = Math.max(this.#splitsInARow(time), this.#failedBatches + SPARE_SPLITS);
      this.#allowedUntil = time + SCATTERED_TIME;
    }
    this.#failedBatches = 0;
    this.#failedEvents = 0;
  }

  #noteFailedBatch(time: number): number | undefined {
    this.#failedBatches++;
    if (this.#failedBatches <= this.#splitsInARow(time)) return undefined;
    if (time < this.#splitAt + PAUSES_BETWEEN_SPLITS * this.#pause) return this.#pause;
    this.#pause = Math.min(Math.max(FIRST_PAUSE, 2 * this.#pause), MAX_PAUSE);
    this.#splitAt = time;
    return undefined;
  }
}

/** Knows how the last calls of a worker's handlers have ended. */
export class Outages {
  readonly #byHandler = new Map<unknown, History>();

  constructor(private readonly clock = now) {}

  /** For a failed batch that must stay whole, returns the pause after which it comes again. */
  note(handler: unknown, call: Call): number | undefined {
    if (call.isBatch && !this.#byHandler.has(handler)) this.#byHandler.set(handler, new History());
    return this.#byHandler.get(handler)?.note(call, this.clock());
  }
}
