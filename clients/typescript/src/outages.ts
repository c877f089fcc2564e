// Keeps a backlog of batches whole while their handler's target is down.
//
// A failed batch is split, to find its bad event. If more batches fail before any event has ended, an outage is the
// likelier cause, so they come again whole. Now and then another one is split, because the single events may have gone
// to other processes.

import type { AnyJob } from "./job.js";
import { type Settlement, splitBatch } from "./policy.js";
import { now } from "./waiting.js";

/** In seconds. */
const FIRST_PAUSE = 1;
const MAX_PAUSE = 60;
const PAUSES_BETWEEN_SPLITS = 4;

/** Knows the handlers of a worker that have ended no event since their last failed batch. */
export class Outages {
  readonly #byHandler = new Map<unknown, { pause: number; splitAt: number }>();

  /** Notes that a call has succeeded, or has failed for good. */
  end({ handler }: AnyJob): void {
    this.#byHandler.delete(handler);
  }

  /** Returns what becomes of a batch after a failure that a retry may fix. */
  afterFailedBatch({ handler }: AnyJob, error: string): Settlement {
    const outage = this.#byHandler.get(handler);
    if (outage && now() < outage.splitAt + PAUSES_BETWEEN_SPLITS * outage.pause) {
      return { status: "release", error, delay: outage.pause, repeatsBatch: true };
    }
    const pause = outage ? Math.min(2 * outage.pause, MAX_PAUSE) : FIRST_PAUSE;
    this.#byHandler.set(handler, { pause, splitAt: now() });
    return splitBatch(error);
  }
}
